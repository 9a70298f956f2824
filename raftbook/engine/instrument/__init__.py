# Compiled with mypyc.
"""The description of an instrument: its units, assets and fees, its contract, and its calendar."""
