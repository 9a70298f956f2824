"""What trades and transfers do to balances. Pure.

movements.py   what one event moves
sums.py        what many of them move together
"""
