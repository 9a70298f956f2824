"""What trades and transfers do to balances. Pure.

terms.py       what the history must know of an instrument
movements.py   what one event moves
sums.py        what many of them move together
"""
