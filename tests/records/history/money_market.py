"""A seeded flow with lists, used client order ids, orders for an amount, transfers, all fees, and contracts."""

from functools import cache
from random import Random

from raftbook.engine import CorrectPayment, CorrectSettlement, CorrectTrade, Number, PayDividend, with_trade
from tests.engine.script_commands import parse_command
from tests.records.history.played import Played

TRADERS = ("alice", "bob", "carol")
ACCOUNTS = (*TRADERS, "fees", "venue")
ASSETS = {"USD": 4, "COIN": 6, "ACME": 0}
_UNITS = "price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1"
_INSTRUMENTS = {
    "ACME": "base=ACME quote=USD maker=-0.05 taker=0.13",
    "COIN": "base=COIN quote=USD maker=0.07 taker=0.21 fee_asset=received fee_account=venue",
    "CROSS": "base=ACME quote=COIN taker=0.3 fee_account=alice",
    "FREE": "base=ACME quote=USD",
    "LATE": "",
    "POWER": "quote=USD floor=-5 cap=20 maker=-0.05 taker=0.13 fee_account=venue",
    "INDEX": "quote=USD floor=9 cap=11",
}
"""LATE gets its assets after it has traded for a while, and POWER is settled then."""
_LATE_AFTER = 300
_LATE_COMMANDS = (
    *(f"{account} cancel_all LATE" for account in TRADERS),
    "status LATE closed",
    f"instrument LATE {_UNITS} base=COIN quote=USD taker=0.1",
    "status LATE trading",
    "status POWER halted",
    "settle POWER -1.50",
)


class MoneyFlow:
    def __init__(self, seed: int) -> None:
        self._random = Random(seed)
        self._count = 0

    def instruments(self) -> list:
        lines = [
            *(f"asset {asset} decimals={decimals}" for asset, decimals in ASSETS.items()),
            *(f"instrument {symbol} {_UNITS} {terms}" for symbol, terms in _INSTRUMENTS.items()),
            *(f"{account} deposits 2000 {asset} ref={asset}" for account in TRADERS[:2] for asset in ASSETS),
            *(f"credit carol 2000 {asset}" for asset in ASSETS),
        ]
        return [*map(parse_command, lines)]

    def __next__(self):
        self._count += 1
        step = self._count - _LATE_AFTER
        return parse_command(_LATE_COMMANDS[step] if 0 <= step < len(_LATE_COMMANDS) else self._line())

    def _line(self) -> str:
        choice, number = self._random.choice, self._random.randint
        account, symbol, name, size = choice(TRADERS), choice([*_INSTRUMENTS]), f"o{self._count}", number(1, 9)
        side, other = choice((("buy", "sell"), ("sell", "buy")))
        price, stop, money = f"10.0{number(0, 9)}", f"stop=10.0{number(0, 9)}", f"{number(1, 30)} {choice([*ASSETS])}"
        reference = f"ref=r{self._count - choice((0, 0, 0, 1))}"
        return choice(
            (
                *[f"{account} {side} {size} {symbol} @ {price} id={name}"] * 7,
                f"{account} {side} {size} {symbol} @ {price} id=again generation={self._count}",
                f"{account} {side} {symbol} {'spend' if side == 'buy' else 'proceeds'}={number(20, 200)} id={name}",
                f"{account} oco {symbol} id={name} [{side} {size} @ {price}, {side} {size} {stop}]",
                f"{account} oto {symbol} id={name} [{side} {size} @ {price}, {other} @ 10.05]",
                f"{account} otoco {symbol} id={name} [{side} {size} @ {price}, {other} @ 10.05, {other} {stop}]",
                f"{account} cancel #{number(1, self._count)}",
                f"{choice(ACCOUNTS)} {choice(('deposits', 'withdraws'))} {money} {reference}",
                f"{choice(ACCOUNTS)} transfers {money} to {choice(ACCOUNTS)} {reference}",
            )
        )


@cache
def money_market(seed: int = 1, entries: int = 160) -> Played:
    return Played(seed, entries, flow=MoneyFlow(seed))


class _AdjustedFlow(MoneyFlow):
    """After the settlement, every third command is an adjustment."""

    played: Played

    def __next__(self):
        if self._count < _LATE_AFTER + len(_LATE_COMMANDS) or self._random.random() < 2 / 3:
            return super().__next__()
        choice, reference = self._random.choice, f"d{self._random.random()}"
        trade = choice(self.played.trades)
        taken_back = with_trade(
            CorrectTrade(trade.trade_id, "typo"), trade, self.played.exchange.instruments[trade.symbol]
        )
        dividend = PayDividend("ACME", Number(3, 3), choice(("USD", "COIN")), choice(TRADERS), reference)
        payment = CorrectPayment(
            "USD", Number(7, 0), choice(TRADERS), choice(TRADERS), reference, "typo", allow_debt=True
        )
        return choice(
            (*[taken_back] * 4, dividend, payment, CorrectSettlement("POWER", Number(choice((1, 2, 3)), 0), "typo"))
        )


@cache
def adjusted_market(seed: int = 1) -> Played:
    """As `money_market`, with corrections and dividends from about entry 100 on."""
    flow = _AdjustedFlow(seed)
    played = flow.played = Played(seed, 0, flow=flow)
    played.play(160)
    return played
