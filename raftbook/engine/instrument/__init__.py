# Compiled with mypyc.
"""What an instrument is: its units, assets and fees, its contract, and its calendar."""
