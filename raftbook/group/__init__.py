"""A group of people who trade against each other, such as a class.

roster.py    reads the list of people, and names their accounts and deposits
reader.py    the same in a process of its own, for nodes
keys.py      their keys, which follow from the administrator's
cards.py     the sheet with a link and a QR code for each person
ranking.py   what each account is worth, and what it has gained
"""
