# Compiled with mypyc.
"""Queries about the venue as a whole. This file is compiled, since every order of a Binance client uses it."""

from collections import deque
from collections.abc import Collection, Mapping
from typing import NamedTuple

from raftbook.engine.admin.nodes import keys_of_voters, voters_version
from raftbook.queries import State
from raftbook.vocabulary.records import AccountLimits, AssetRecord, Instrument, KeyRecord
from raftbook.vocabulary.snapshot_rows import IdempotencyRecord


class Progress(NamedTuple):
    """The exchange's running totals. `time` is the log time of its last entry. Ids count from 1, without gaps."""

    time: int
    submissions: int
    last_order_id: int
    last_trade_id: int


def progress_of(state: State) -> Progress:
    exchange = state.exchange
    submissions = sum(exchange.watermarks.values())
    return Progress(exchange.time, submissions, exchange.registry.last_order_id, exchange.writer.last_trade_id)


def venue_limits_of(state: State) -> AccountLimits:
    return state.exchange.venue_limits


def feature_level_of(state: State) -> int:
    return state.exchange.feature_level


def instruments_of(state: State) -> Mapping[str, Instrument]:
    """All instruments by symbol, including ended ones, oldest first. As with assets and keys, this is not a copy."""
    return state.exchange.instruments


def fee_accounts_of(state: State) -> Collection[str]:
    """The accounts that get the fees of an instrument, or once did."""
    return state.exchange.catalog.fee_accounts.keys()


def quote_assets_of(state: State) -> Collection[str]:
    """The assets in which an instrument is quoted, or once was."""
    return state.exchange.catalog.quote_assets.keys()


def last_move_of(state: State) -> object:
    """Returns an object that is replaced by each deposit, withdrawal or transfer, and when a snapshot is loaded."""
    return state.exchange.references.last_move


def transfers_of(state: State) -> deque[IdempotencyRecord] | None:
    """The remembered deposits, withdrawals and transfers, even refused ones, oldest first. None below feature level 4.

    This is not a copy. Loading a snapshot replaces it.
    """
    return state.exchange.references.queue


def assets_of(state: State) -> dict[str, AssetRecord]:
    """The assets by name, oldest first."""
    return state.exchange.assets


def api_keys_of(state: State) -> dict[str, KeyRecord]:
    """The API keys by id, oldest first, including revoked ones."""
    return state.exchange.api_keys.records


def voters_of(state: State) -> tuple[int, dict[str, str | None]]:
    """The version of the list of voters, and each voter's signing key, which is None until it has registered one."""
    nodes = state.exchange.nodes.values()
    return voters_version(nodes), keys_of_voters(nodes)
