"""`make figures` measures this machine, and writes the figures of the manual and the README.

| module | holds |
|---|---|
| measuring | what is measured, and what a run needs |
| reads | measures long reads and files |
| pages | the tables, from stored results; and how a second run compares with them |
"""
