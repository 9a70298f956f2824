"""Supports a group of people who trade against each other, such as a class.

people.py      the types of a roster, and its checks against the exchange
roster.py      reads the list of people, and names their accounts and deposits
naming.py      chooses between names and pseudonyms
columns.py     finds the columns of the list that identify a person
gradebooks.py  finds the rows of the list that are not people
reader.py      reads a roster in a child process, for nodes
owners.py      checks whether an account belongs to somebody else
pseudonyms.py  account names that reveal nothing about their owners
keys.py        derives each person's key from the administrator's key
cards.py       the sheet with a link and a QR code for each person
endpoint.py    `POST /v1/roster`
"""
