# Compiled with mypyc.
"""The latest trades of a book that were not busted. After a bust, they give the new last price.

Unlike `OrderBook.trades`, they are stored in `Exchange.to_snapshot`, and are also recorded for library calls such as
`Exchange.limit`.
"""

from struct import Struct
from typing import TYPE_CHECKING, Final, final

from librt.strings import BytesWriter, write_i64_le

from raftbook.vocabulary.codes import ENDED

if TYPE_CHECKING:
    from mypy_extensions import i64

PricedTrade = tuple[int, int]
"""The id of a trade, and its price."""

_TRADE: Final = Struct("<qq")
_TRADE_BYTES: Final = 16
_KEPT_BYTES: Final = 1_000 * _TRADE_BYTES
_KEPT_AFTER_END_BYTES: Final = 10 * _TRADE_BYTES


@final
class StandingTrades:
    """Stores (id, price) of the latest unbusted trades, packed and oldest first. `last_id` is the newest id, or 0."""

    __slots__ = ("_out", "last_id")

    def __init__(self) -> None:
        self._out = BytesWriter()
        self.last_id: i64 = 0

    def add(self, trade_id: i64, price: i64) -> None:
        """Append a trade, and drop old ones now and then. O(1), amortized."""
        out = self._out
        write_i64_le(out, trade_id)
        write_i64_le(out, price)
        self.last_id = trade_id
        if len(out) >= 2 * _KEPT_BYTES:
            self.restore(out.getvalue()[-_KEPT_BYTES:])

    def packed(self, phase: i64) -> bytes:
        """The bytes of the last 1,000 trades.

        For an ended book, it returns only the last 10 trades, since an archived book stores no more than that.
        """
        return self._out.getvalue()[-(_KEPT_AFTER_END_BYTES if phase == ENDED else _KEPT_BYTES) :]

    def restore(self, packed: bytes) -> None:
        """Replace the trades with bytes from `packed`. Raises ValueError if they are truncated."""
        if len(packed) % _TRADE_BYTES:
            raise ValueError("snapshot: the standing trades of a book are cut off")
        self._out.truncate(0)
        self._out.write(packed)
        self.last_id = _TRADE.unpack(packed[-_TRADE_BYTES:])[0] if packed else 0

    def prices(self, phase: i64) -> dict[int, int]:
        """The prices of the trades in `packed`, by trade id."""
        return dict(_TRADE.iter_unpack(self.packed(phase)))

    def remove(self, trade_id: int, phase: i64) -> None:
        packed, prices = self.packed(phase), self.prices(phase)
        if trade_id in prices:
            at = list(prices).index(trade_id) * _TRADE_BYTES
            self.restore(packed[:at] + packed[at + _TRADE_BYTES :])
