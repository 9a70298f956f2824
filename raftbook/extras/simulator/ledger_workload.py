"""Generates payments, lists of transfers and holds.

A client often repeats one of its old commands, as an app does that has lost an answer. In a run with these commands,
the exchange keeps so few references that most repeats are known only to the histories.
"""

from itertools import count
from random import Random
from typing import Any, Final, cast

from raftbook.extras.simulator.workload import MONEY, MONEY_DECIMALS
from raftbook.vocabulary import commands
from raftbook.vocabulary.commands import Command
from raftbook.vocabulary.records import Leg
from raftbook.vocabulary.types import ESCROW_LEVEL, NEWEST_LEVEL, SECOND_NS, LegType, Number

REPEAT_SHARE: Final = 0.25


def _meeting_a_limit(account: str) -> list[Command]:
    return [
        commands.SetAccountLimits(account, max_open_orders=1),
        commands.Deposit(account, MONEY, Number(2, 0), "in"),
        *(commands.Hold(account, MONEY, Number(1, 0), reference) for reference in ("held", "too-many")),
    ]


class LedgerFlow:
    """Generates the money commands of `account`. It needs feature level 9.

    With `is_tiny`, another account first meets a tiny limit of open holds, which random commands rarely reach.
    """

    def __init__(self, draw: Random, account: str, *, is_tiny: bool = False) -> None:
        self._draw, self._account, self._other = draw, account, f"{account}-2"
        self._references = (f"pay-{number}" for number in count(1))
        self._sent: list[Any] = []
        self._holds = ["no-hold"]
        self._has_all_legs = True
        self._first = _meeting_a_limit(f"{account}-3") if is_tiny else []

    def command(self, now: int, level: int = NEWEST_LEVEL) -> Command:
        draw = self._draw
        self._has_all_legs = level >= ESCROW_LEVEL
        if not self._sent:
            self._sent.append(commands.Deposit(self._account, MONEY, Number(1_000, 0), next(self._references)))
            return commands.AddAsset(MONEY, MONEY_DECIMALS)
        if self._first:
            return self._first.pop(0)
        if draw.random() < REPEAT_SHARE:
            again = draw.choice(self._sent)
            is_changed = draw.random() < 0.1 and "amount" in again._fields
            return cast("Command", again._replace(amount=self._amount()) if is_changed else again)
        if draw.random() < 0.002:
            return commands.WaiveReferences()
        self._sent.append(command := self._new(now))
        return command

    def _new(self, now: int) -> Command:
        draw, account, reference = self._draw, self._account, next(self._references)
        held = draw.choice(self._holds[-5:] if draw.random() < 0.8 else self._holds)
        expire_time = draw.choice((None, now + draw.randint(0, 5) * SECOND_NS))
        kinds: dict[Command, int] = {
            commands.Deposit(account, MONEY, self._amount(), reference): 6,
            commands.Withdraw(account, MONEY, self._amount(), reference): 1,
            commands.Transfer(account, MONEY, self._amount(), reference, self._other): 1,
            commands.TransferList(account, reference, tuple(self._leg(now) for _ in range(draw.randint(1, 4)))): 3,
            commands.TransferList(account, reference, (self._leg_on_hold(now),)): 3 * self._has_all_legs,
            commands.Hold(account, MONEY, self._amount(), reference, draw.choice((None, self._other)), expire_time): 4,
            commands.Capture(account, held, draw.choice((None, None, self._amount()))): 3,
            commands.Release(account, held): 1,
        }
        command = draw.choices(list(kinds), list(kinds.values()))[0]
        if isinstance(command, commands.Hold):
            self._holds.append(reference)
        return command

    def _leg(self, now: int) -> Leg:
        draw = self._draw
        if self._has_all_legs and draw.random() < 0.25:
            return self._leg_on_hold(now)
        op = draw.choice((LegType.DEPOSIT, LegType.WITHDRAW, LegType.TRANSFER))
        account, other = draw.sample((self._account, self._other), 2)
        amount = Number(0, 0) if self._has_all_legs and draw.random() < 0.15 else self._amount()
        return Leg(op, account, MONEY, amount, other if op is LegType.TRANSFER else None)

    def _leg_on_hold(self, now: int) -> Leg:
        draw = self._draw
        leg = Leg(LegType.CAPTURE, self._account, hold=draw.choice(self._holds[-2:]))
        kinds = {
            leg: 1,
            leg._replace(amount=self._amount()): 1,
            leg._replace(amount=self._amount(), keep_rest=True): 2,
            leg._replace(amount=Number(5, 1), keep_rest=True): 2,
            leg._replace(op=LegType.RELEASE): 1,
            leg._replace(op=LegType.EXTEND, expire_time=now + draw.randint(0, 8) * SECOND_NS): 3,
        }
        return draw.choices(list(kinds), list(kinds.values()))[0]

    def _amount(self) -> Number:
        return Number(self._draw.choice((1, 1, 2, 5, 10, 10**9)), 0)
