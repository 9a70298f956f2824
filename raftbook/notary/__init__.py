"""What voters sign, and how anybody checks it: signed notes, the list of voters, receipts and checkpoints. Pure.

All texts are frozen, because nodes of different releases must sign the same bytes.
"""
