# Compiled with mypyc.
"""The life of an instrument: its status, its schedule, its settlement and its end."""
