"""`raftbook history follow`: keeps a copy of the history in PostgreSQL or SQLite.

tables.py    the tables, and the rows that a stretch of the log adds to them
database.py  what both databases do: makes the tables, and writes rows and position in one transaction
drivers.py   what differs between PostgreSQL and SQLite
copier.py    asks the nodes, and goes on after failures
lag.py       tells people and Prometheus how far behind the copy is
"""
