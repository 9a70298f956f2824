"""The public names for reading orders from files. The code is in extras/files/orders/."""

from raftbook.extras.files.orders import Line, OrderFileReader, with_decided_numbers

__all__ = ["Line", "OrderFileReader", "with_decided_numbers"]
