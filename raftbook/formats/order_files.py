"""The public names for reading orders from files. The code is in extras/files/orders/."""

from raftbook.extras.files.orders.lines import Line, with_decided_numbers
from raftbook.extras.files.orders.reader import OrderFileReader

__all__ = ["Line", "OrderFileReader", "with_decided_numbers"]
