"""Computes the balance changes that trades and transfers cause. Pure.

terms.py       an instrument's assets, decimals and fee account
movements.py   the balance changes of one event
sums.py        the net changes of many events
"""
