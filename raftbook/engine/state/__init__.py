# Compiled with mypyc.
"""What the exchange keeps: books, orders and accounts; and the command and the events of the moment."""
