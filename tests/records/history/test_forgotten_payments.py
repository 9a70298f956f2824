"""Every kind of payment is a duplicate after the table has forgotten it: through the real index, late or in time."""

import asyncio
from contextlib import closing

from hypothesis import given, settings
from hypothesis import strategies as st

from raftbook.extras.sandbox.memory.service import MemoryService
from raftbook.serving.service.reference_search import to_search, with_searches
from raftbook.vocabulary import RawRun, encode_command
from raftbook.vocabulary.commands import AddAsset, Capture, Deposit, Hold, Release, Transfer, TransferList, Withdraw
from raftbook.vocabulary.records import Leg
from raftbook.vocabulary.types import DAY_NS, SECOND_NS, LegType, Number, TransferType
from tests.support.memory_node import make_config

START = 20_000 * DAY_NS
NAMES = ("ann", "bob", "cat")
ACCOUNTS, AMOUNTS = st.sampled_from(NAMES), st.integers(1, 9).map(lambda units: Number(units, 0))


@st.composite
def legs(draw):
    op, (account, other, _) = draw(st.sampled_from(TransferType)), draw(st.permutations(NAMES))
    return Leg(LegType(op), account, "USD", draw(AMOUNTS), other if op is TransferType.TRANSFER else None)


SOME_LEGS = st.lists(legs(), max_size=3)


@st.composite
def lists(draw):
    """Draws a sequence of lists of every kind, and the holds that they need. A plain list has no special leg."""
    found, holds = [], []
    for at, kind in enumerate(
        draw(st.permutations(("zero", "capture", "keep", "release", "extend", "plain", "plain")))
    ):
        owner, account, name = draw(ACCOUNTS), draw(ACCOUNTS), f"hold-{at}"
        special = {
            "zero": Leg(LegType.DEPOSIT, account, "USD", Number(0, 0)),
            "capture": Leg(LegType.CAPTURE, account, hold=name),
            "keep": Leg(LegType.CAPTURE, account, amount=Number(1, 0), hold=name, keep_rest=True),
            "release": Leg(LegType.RELEASE, account, hold=name),
            "extend": Leg(LegType.EXTEND, account, hold=name, expire_time=START + 2 * DAY_NS),
        }.get(kind) or draw(legs().filter(lambda leg, owner=owner: leg.account != owner))
        holds.append(Hold(account, "USD", Number(5, 0), name, expire_time=START + DAY_NS))
        found.append(TransferList(owner, f"list-{at}", (*draw(st.permutations([special, *draw(SOME_LEGS)])),)))
    return holds, found


@st.composite
def every_kind(draw):
    """Draws one payment of each other kind."""
    (account, other, _), amount = draw(st.permutations(NAMES)), draw(AMOUNTS)
    payee = draw(st.sampled_from((None, other)))
    return [
        Deposit(account, "USD", amount, "deposit"),
        Withdraw(account, "USD", amount, "withdrawal"),
        Transfer(account, "USD", amount, "transfer", other),
        Hold(account, "USD", amount, "captured", payee),
        Capture(account, "captured", draw(st.sampled_from((None, Number(1, 0))))),
        Hold(account, "USD", amount, "released", payee),
        Release(account, "released"),
    ]


async def execute(service, commands, valid_for_ns=SECOND_NS):
    """Searches as a node does, and returns the first event of each command."""
    commands = [*commands]
    places = to_search(service, commands)
    for at, searched in zip(places, await with_searches(service, [commands[at] for at in places]), strict=True):
        commands[at] = searched
    raw = tuple(encode_command(one, service.log_time_now + valid_for_ns) for one in commands)
    executions = [*service._apply([RawRun("test", service._last_sequence("test") + 1, raw)])]
    assert all(one.accepted for one in executions), executions
    return [one.events[0] for one in executions]


async def repeat_forgotten(holds, payments):
    with closing(MemoryService(make_config(), START)) as service:
        exchange = service.state.exchange
        exchange.registry.closed.kept = 1
        await execute(service, [AddAsset("USD", 0), *(Deposit(one, "USD", Number(999, 0), "start") for one in NAMES)])
        await execute(service, [*holds, *payments])
        for turn in range(10):
            await execute(service, [Deposit("dan", "USD", Number(1, 0), f"{turn}-{at}") for at in range(5)])
        assert not any(exchange.references.known(one.account, one.reference) for one in payments)
        for valid_for_ns in (SECOND_NS, -SECOND_NS):
            repeats = await execute(service, payments, valid_for_ns)
            assert [event.duplicate for event in repeats] == [True] * len(payments)


@settings(max_examples=15)
@given(lists(), every_kind())
def test_a_forgotten_payment_is_a_duplicate_also_if_its_repeat_is_late(of_lists, others):
    holds, payments = of_lists
    asyncio.run(repeat_forgotten(holds, [*payments, *others]))
