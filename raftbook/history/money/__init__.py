"""What trades and transfers do to balances. Pure.

movements.py   what one event moves
"""
