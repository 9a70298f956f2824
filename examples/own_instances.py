"""Alice and Bob trade, each through their own instance, and their live books agree.

python own_instances.py        # with the cluster of the quick start, or give the URL of a node
"""

import sys

from raftbook import Instance

venue = sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.1:8101"
# At a real venue, give each instance its owner's api_key, the venue's ca_file, and a data_dir.
with Instance(venue, account="alice") as alice, Instance(venue, account="bob") as bob:
    with alice.local_book("ACME") as hers, bob.local_book("ACME") as his, bob.feed("trades", "ACME") as trades:
        next(trades)  # A feed begins with a snapshot.
        offer = bob.sell("ACME", 10, price=101)
        bought_at = alice.buy("ACME", 4, price=101)["log_index"] or 0
        print("bob sees a trade: {quantity} at {price}".format(**next(trades)))
        for book in (hers, his):
            book.wait_until(lambda book: book.log_index >= bought_at)
        assert hers.depth() == his.depth()
        print("both books have the asks", hers.asks)
    bob.cancel(offer)
