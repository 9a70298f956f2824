"""Reads the latest trades of an archived instrument from the history, since its book no longer keeps them."""

from raftbook.records.history.lookups import Find, Page
from raftbook.serving.service.reads import History
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import Trade


async def latest_trades(history: History, symbol: str, limit: int, timeout_s: float) -> tuple[list[Trade], int]:
    """The latest trades, oldest first, and the log index from which the history is complete. Raises NotReadyError."""
    page = await history.ask(Find("trades", limit, symbol=symbol, newest_first=True), Page, timeout_s=timeout_s)
    return [decode_trade(found.item) for found in reversed(page.answers)], page.complete_from
