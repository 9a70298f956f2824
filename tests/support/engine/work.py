"""Counts the lines that the engine executes, and builds the longest list."""

import sys
from pathlib import Path

import sortedcontainers

import raftbook.engine
from raftbook.engine import ListType, NewList, Number
from raftbook.vocabulary.commands import NO_QUANTITY
from raftbook.vocabulary.types import MAX_INTEGER
from tests.engine.script_commands import parse_command
from tests.support.sample_orders import a_whole_tail

COUNTED_FOLDERS = tuple(str(Path(package.__file__).parent) for package in (raftbook.engine, sortedcontainers))


def lines_executed(work) -> int:
    """How many lines `work` executes in the counted folders; a loop's line counts each time."""
    count = 0

    def trace(frame, event, _argument):
        nonlocal count
        if not frame.f_code.co_filename.startswith(COUNTED_FOLDERS):
            return None
        if event == "line":
            count += 1
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        work()
    finally:
        sys.settrace(before)
    return count


LIST = parse_command("a oto A id=l [buy 2 @ 1, sell trailing_percent=5]")


def longest_list() -> NewList:
    """Of those that JSON can say, whether their fields go together or not."""
    number = Number(MAX_INTEGER, 18)
    order = LIST.orders[0]._replace(symbol="s" * 24, account="a" * 36, client_order_id="c" * 64, **a_whole_tail())
    order = order._replace(
        **dict.fromkeys(("price", "stop_price", "display_quantity", "trailing_percent", "proceeds"), number)
    )
    order = order._replace(quantity=NO_QUANTITY, expire_time=MAX_INTEGER, label="l" * 64)
    return NewList(order.symbol, order.account, "l" * 62, ListType.OTOCO, (order,) * 3, MAX_INTEGER)
