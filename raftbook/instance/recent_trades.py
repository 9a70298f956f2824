"""The latest trades of the tape, packed, so that own fills can be compared with them. Pure."""

from struct import Struct
from typing import Final, NamedTuple

from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.records import Instrument

_ROW: Final = Struct("<7Q")


class KeptTrade(NamedTuple):
    """A trade as RecentTrades keeps it.

    `found` has a bit for each account whose fill in this trade was counted. An instance watches fewer than 64 accounts.
    """

    instrument: Instrument
    price: int
    quantity: int
    maker_order_id: int
    taker_order_id: int
    log_index: int
    block: int
    found: int


class RecentTrades:
    """A ring of the last `size` trades after the trade `last_id`. It grows until it is full."""

    def __init__(self, last_id: int, size: int) -> None:
        self._first_id, self._last_id, self._size = last_id + 1, last_id, size
        self._rows = bytearray()
        self._instruments: list[Instrument] = []
        self._bits: dict[str, int] = {}

    def add(self, trade: Trade, instrument: Instrument, block: int) -> None:
        self._last_id += 1
        assert trade.trade_id == self._last_id, "the mirror accepts only the next trade id"
        terms = trade.price, trade.quantity, trade.maker_order_id, trade.taker_order_id, trade.log_index
        self._put(trade.trade_id, instrument, *terms, block, 0)

    def _put(self, trade_id: int, instrument: Instrument, *row: int) -> None:
        place = (trade_id - self._first_id) % self._size
        self._rows[place * _ROW.size : (place + 1) * _ROW.size] = _ROW.pack(*row)
        self._instruments[place : place + 1] = [instrument]

    def has_forgotten(self, trade_id: int) -> bool:
        return len(self._instruments) == self._size and trade_id <= self._last_id - self._size

    def get(self, trade_id: int) -> KeptTrade | None:
        if not self._last_id - len(self._instruments) < trade_id <= self._last_id:
            return None
        place = (trade_id - self._first_id) % self._size
        return KeptTrade(self._instruments[place], *_ROW.unpack_from(self._rows, place * _ROW.size))

    def mark(self, trade_id: int, trade: KeptTrade, account: str) -> bool:
        """Notes that the account's fill in this trade was counted. Returns False if it was counted before."""
        bit = self._bits.setdefault(account, 1 << len(self._bits))
        self._put(trade_id, *trade._replace(found=trade.found | bit))
        return not trade.found & bit
