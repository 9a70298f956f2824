"""The process that keeps the history of a node, and answers its questions.

confirmation.py  how much of a file belongs to this node's log
mending.py       fills a gap, in a copy of the file
aside.py         keeps what is damaged until it is restored
limits.py        keeps the files within their limits
spool.py         messages that wait on the disk
messages.py      what a node and its process say to each other
process.py       the process
"""
