"""What a schedule causes has the time of its step, and not that of its entry."""

from contextlib import closing

from msgspec.structs import replace

from raftbook.records.history.lookups import Find, FindCandles
from raftbook.records.history.store import Store
from raftbook.records.history.worker.messages import Evidence, FileEnd
from raftbook.records.history.worker.unconfirmed_tail import UnconfirmedTail
from raftbook.vocabulary.event_bytes import decode_trade
from tests.engine.script_commands import parse_command
from tests.records.history.played import Played
from tests.records.history.process_ends import told_of
from tests.support.direct_history import answered

HOUR_NS = 3_600 * 10**9


class Batches:
    """Two orders cross, and trade at the next full hour. The same entry then has the `deposit`."""

    def __init__(self, deposit: str) -> None:
        self._deposit = deposit

    def instruments(self) -> list:
        lines = (
            "asset USD decimals=2",
            "instrument ACME price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1",
            "schedule ACME 00:00=auction/3600",
            "alice buy 1 ACME @ 10 id=a",
            "bob sell 1 ACME @ 10 id=b",
        )
        return [*map(parse_command, lines)]

    def __next__(self):
        return parse_command(f"alice deposits {self._deposit} USD ref=r")


def played_with(deposit: str) -> Played:
    return Played(0, 1, step_ns=HOUR_NS + 1, flow=Batches(deposit))


def test_a_scheduled_auction_trade_is_found_at_its_scheduled_time(tmp_path):
    played = played_with("1")
    hour = played.time - played.time % HOUR_NS
    with closing(Store(tmp_path / "history.sqlite", is_durable=False)) as store:
        store.add(played.index, played.items())
        (found,) = answered(store, Find("trades", 9, from_time=hour, to_time=hour + 1)).answers
        (candle,) = answered(store, FindCandles("ACME", "1m", 9)).candles
    assert decode_trade(found.item).timestamp == candle.start == hour < played.time


def test_a_matching_scheduled_event_does_not_prove_that_a_history_file_belongs_to_the_log():
    written = played_with("1")

    def kept_up_to(log: Played) -> object:
        with closing(Store(":memory:", is_durable=False)) as store:
            store.add(written.index, written.items())
            store.mark(1, b"backup")
            tail = UnconfirmedTail(FileEnd(written.index, b"", written.time))
            tail.told(store, replace(told_of(log, 1, 2), has_changes=True))
            tail.weigh(store, Evidence(tail.found, [(1, b"backup")], [], is_final=True, may_have_steps=True))
            return tail.verdict(store, is_awaited=True)

    assert (kept_up_to(written), kept_up_to(played_with("2"))) == (2, 1)
