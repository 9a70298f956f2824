"""Three participants trade, each through their own instance, and all their books agree.

python own_instances.py        # with the cluster of the quick start, or give the URL of a node
"""

import sys
from contextlib import ExitStack

import raftbook

venue = sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.1:8101"
with ExitStack() as stack:
    # At a real venue, also give each instance its owner's api_key, the venue's ca_file, and a data_dir.
    instances = {name: stack.enter_context(raftbook.Instance(venue)) for name in ("alice", "bob", "carol")}
    clients = {name: instance.connect() for name, instance in instances.items()}
    books = {name: stack.enter_context(client.local_book("ACME")) for name, client in clients.items()}
    trades = stack.enter_context(clients["carol"].feed("trades", "ACME"))
    next(trades)  # A feed begins with a snapshot.

    clients["alice"].sell("ACME", 10, price=101, account="alice")
    clients["carol"].buy("ACME", 5, price=99, account="carol")
    report = clients["bob"].buy("ACME", 4, price=101, account="bob")

    trade = next(trades)
    print("carol sees a trade:", trade["quantity"], "at", trade["price"])
    for name, book in books.items():
        book.wait_until(lambda book: book.log_index >= report["log_index"])
        print(name, "has the asks", book.asks)
    assert books["alice"].depth() == books["bob"].depth() == books["carol"].depth()
    print("all books agree")
