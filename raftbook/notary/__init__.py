"""What voters sign, and how anybody checks it: signed notes, lists of voters, handovers, receipts, checkpoints. Pure.

All texts are frozen, because nodes of different releases must sign the same bytes.
"""
