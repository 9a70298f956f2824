"""`raftbook history follow`: keeps a copy of the history in PostgreSQL or SQLite.

tables.py    the schema, and the rows to insert for a range of log entries
database.py  creates the tables, and writes new rows together with the log index reached
drivers.py   what differs between PostgreSQL and SQLite
copier.py    fetches rows from the nodes, and retries after failures
lag.py       tells people and Prometheus how far behind the copy is
"""
