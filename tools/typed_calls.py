"""Calls that mypy and Pyright must accept or refuse. Both fail on an ignored line that has no error. Nothing runs."""

# pyright: reportUnnecessaryTypeIgnoreComment=true
from datetime import datetime
from decimal import Decimal
from typing import assert_type

import raftbook
from raftbook.client import Report


def blocking_calls(url: str, end: datetime) -> None:
    raftbook.SyncClient(url, account="alice")
    raftbook.SyncClient(url, acount="alice")  # type: ignore[call-arg]
    raftbook.connect(url, acount="alice")  # type: ignore[call-arg]
    with raftbook.connect(url, account="alice") as client:
        assert_type(client, raftbook.SyncClient)
        assert_type(client.buy("ACME", 1, price=1, post_only=True, label=None), Report)
        client.sell("ACME", 1, stop_price=Decimal(1), time_in_force="GTD", expire_time=end)
        client.buy("ACME", 1, post_onyl=True)  # type: ignore[call-arg]
        client.sell("ACME", 1, post_onyl=True)  # type: ignore[call-arg]


async def asynchronous_calls(client: raftbook.RaftbookClient) -> None:
    try:
        await client.buy("ACME", spend="100", valid_for_s=2)
    except raftbook.RaftbookError:
        await client.buy("ACME", 1, post_onyl=True)  # type: ignore[call-arg]
