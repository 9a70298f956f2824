"""Answers questions about the state of the exchange, with one file for each subject. Pure.

Doors call these functions and format the result. The pages ask a door, and keep no rules of their own.
"""
