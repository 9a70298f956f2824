"""A session without a client around it."""

import asyncio
from functools import partial

from raftbook.client.sending.own_account import OwnAccount
from raftbook.client.sending.pending import PendingCommands
from raftbook.client.sending.session import Session
from raftbook.client.transport.leader import LeaderPreference


def bare_session(streams, **options) -> Session:
    nothing = partial(asyncio.sleep, 0)
    parts = {"leader": LeaderPreference(streams.http, streams.nodes), "pending": PendingCommands(streams.http)}
    return Session(streams, own=OwnAccount(), choose_node=nothing, learn_account=nothing, **parts | options)
