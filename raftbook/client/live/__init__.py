"""Views that keep themselves current: feeds, books and accounts.

feed.py                 a feed that survives the failure of its node
local_book.py           an order book built from a feed
account_state.py        PURE: an account's open orders, fills and busts
shared_connection.py    one WebSocket for many feeds
feed_streams.py         chooses the node and the connection of a feed
"""
