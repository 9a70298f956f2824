"""A group of people who trade against each other, such as a class.

people.py      the types of a roster, and its checks against the exchange
roster.py      reads the list of people, and names their accounts and deposits
columns.py     which of its columns say who a person is
gradebooks.py  the rows of such a list that are not people
reader.py      reads a roster in a process of its own, for nodes
owners.py      whether an account is somebody else's
pseudonyms.py  accounts that tell nothing about their owners
keys.py        the keys of the people, which follow from the administrator's
cards.py       the sheet with a link and a QR code for each person
ranking.py     the accounts in the order of what they have gained
"""
