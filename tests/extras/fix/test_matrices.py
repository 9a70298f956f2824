"""The order state matrices of FIX 4.4, volume 4, and further cases of the same kinds, in a real session.

A row has what happens, and the messages that the client then gets. raftbook has no pending states, and no corrections
of trades (J) or halts of single orders (K). An order that has ended stays so, which is the reject in C.1.c.
In A.1.b, the order is expired where FIX has done for day, since it never trades again.
"""

from inspect import isawaitable

import pytest

from raftbook.extras.fix.protocol import reports
from raftbook.vocabulary.commands import CancelOrder, ReplaceOrder
from raftbook.vocabulary.types import DAY_NS, Number
from tests.support.fix_text import has
from tests.support.fix_venue import Market

COLUMNS = ("11", "41", "150", "39", "38", "14", "151", "32")
WORDS = {
    "150": {"new": "0", "canceled": "4", "replaced": "5", "rejected": "8", "expired": "C", "restated": "D"},
    "39": {"new": "0", "partly": "1", "filled": "2", "canceled": "4", "rejected": "8", "expired": "C"},
}
WORDS["150"] |= {"trade": "F", "status": "I"}


def new(name="X", quantity=100, more=""):
    return f"35=D|11={name}|55=COIN|54=1|40=2|44=10|38={quantity}{more}"


def replace(name, original, quantity, price="10"):
    return f"35=G|11={name}|41={original}|55=COIN|54=1|40=2|44={price}|38={quantity}"


def cancel(name, original):
    return f"35=F|11={name}|41={original}|55=COIN|54=1"


def other(quantity, price=10, side=2):
    """An order of another account."""
    return lambda market: market.of_other(f"55=COIN|54={side}|40=2|44={price}|38={quantity}")


def execute(command):
    return lambda market: market.node.execute(command)


def next_day(market):
    market.node.cluster_nodes.passed_ns += DAY_NS
    market.node.execute(CancelOrder("nobody", 1, None))


OFF_TICK = "10.001"
# An ExecutionReport has the COLUMNS, with - for a missing field. An OrderCancelReject has 11, 41, `reject`, 39 and 102.
START = (new(), "X - new new 100 0 100 -")
TEN = (other(10), "X - trade partly 100 10 90 10")
TO_80 = (replace("Y", "X", 80), "Y X replaced partly 80 10 70 -")
TO_60 = (replace("Z", "Y", 60), "Z Y replaced partly 60 10 50 -")
SEVENTY = (other(70), "X - trade partly 100 70 30 70")
ALL = (other(100), "X - trade filled 100 100 0 100")
FOR_1000 = "35=D|11=X|55=COIN|40=1|152=1000|54="
MATRICES = {
    "A.1.a filled": [START, TEN, (other(90), "X - trade filled 100 100 0 90")],
    "A.1.a rejected by the engine": [(new(more="|59=6"), "X - rejected rejected 100 0 0 -")],
    "A.1.a rejected by the node": [(new(more="|59=2"), "X - rejected rejected 100 0 0 -")],
    "A.1.b the day ends": [START, TEN, (next_day, "X - expired expired 100 10 0 -")],
    "B.1.a cancel": [START, (cancel("Y", "X"), "Y X canceled canceled 100 0 0 -")],
    "B.1.b cancel after a trade": [START, TEN, (cancel("Y", "X"), "Y X canceled canceled 100 10 0 -")],
    "B.1.c filled before the cancel": [START, ALL, (cancel("Y", "X"), "Y X reject filled 0")],
    "B.1.d cancel before the first report": [
        ([new(), cancel("Y", "X")], START[1], "Y X canceled canceled 100 0 0 -"),
    ],
    "B.1.f an unknown order, whose name stays free": [(cancel("Y", "X"), "Y X reject rejected 1 37=NONE"), START],
    "C.1.a more": [
        START,
        (replace("Y", "X", 110), "Y X replaced new 110 0 110 -"),
        (other(10), "Y - trade partly 110 10 100 10"),
    ],
    "C.1.b more after a trade": [
        START,
        TEN,
        (replace("Y", "X", 120), "Y X replaced partly 120 10 110 -"),
        (other(110), "Y - trade filled 120 120 0 110"),
    ],
    "C.1.c more when filled": [START, ALL, (replace("Y", "X", 120), "Y X reject filled 0")],
    "C.2.a another price when filled": [START, ALL, (replace("Y", "X", 100, "11"), "Y X reject filled 0")],
    "C.3.a less": [START, TEN, TO_80, (other(70), "Y - trade filled 80 80 0 70")],
    **{
        name: [
            START,
            SEVENTY,
            (replace("Y", "X", quantity), "Y X replaced filled 70 70 0 -"),
            ("35=H|11=Y", "Y - status filled 70 70 0 -"),
            (cancel("Z", "Y"), "Z Y reject filled 0"),
            (replace("Z", "Y", -1), "Z Y reject filled 99"),
            (Market.log_on_again,),
            (new(), "Y X status filled 70 70 0 -"),
            (new("Y"), "Y - rejected filled 70 70 0 -"),
        ]
        for name, quantity in (("C.3.b down to what has traded", 70), ("C.3.c below that", 60))
    },
    "down to zero without a trade": [START, (replace("Y", "X", 0), "Y X canceled canceled 100 0 0 -")],
    "D.1.a two replaces": [START, TEN, TO_80, TO_60, (other(50), "Z - trade filled 60 60 0 50")],
    "D.1.b the first is rejected": [
        START,
        TEN,
        (replace("Y", "X", 80, OFF_TICK), "Y X reject partly 99"),
        (replace("Z", "X", 60), "Z X replaced partly 60 10 50 -"),
    ],
    "D.2.a two at once": [START, TEN, ([TO_80[0], TO_60[0]], TO_80[1], TO_60[1])],
    **{
        f"D.2.d the {who} rejects the first of a chain": [
            START,
            TEN,
            (
                [first, replace("Z", "Y", 60), cancel("W", "Z")],
                *(f"{name} X reject partly 99 37=1" for name in "YZW"),
            ),
            (other(10), "X - trade partly 100 20 80 10"),
            (cancel("V", "Y"), "V X reject partly 99"),
            (cancel("V", "X"), "V X canceled canceled 100 20 0 -"),
        ]
        for who, first in (("engine", replace("Y", "X", 80, OFF_TICK)), ("node", replace("Y", "X", -1)))
    },
    "D.2.c the second is rejected": [
        START,
        TEN,
        ([TO_80[0], replace("Z", "Y", 60, OFF_TICK)], TO_80[1], "Z Y reject partly 99"),
    ],
    "a stale ClOrdID": [
        START,
        TEN,
        TO_80,
        TO_60,
        ([cancel("V", "Y"), replace("W", "Z", 50)], "V Z reject partly 99 37=1", "W Z replaced partly 50 10 40 -"),
        (replace("V", "Y", -1), "V W reject partly 99 37=1"),
        (other(40), "W - trade filled 50 50 0 40"),
        (replace("V", "Z", 70), "V W reject filled 0 37=1"),
    ],
    "the first ClOrdID": [START, TEN, TO_80, (cancel("Z", "X"), "Z Y canceled canceled 80 10 0 -")],
    "E.1.b canceled by another": [
        START,
        TEN,
        (execute(CancelOrder("alice", 1, None)), "X - canceled canceled 100 10 0 -"),
    ],
    "E.1.c changed by another": [
        START,
        TEN,
        (execute(ReplaceOrder("alice", 1, None, None, Number(120, 0))), "X - restated partly 120 10 110 - 378=99"),
        (execute(ReplaceOrder("alice", 1, None, None, Number(10, 0))), "X - canceled canceled 120 10 0 -"),
        ("35=H|11=X", "X - status canceled 120 10 0 -"),
    ],
    "E.1.d lowered by the exchange": [
        START,
        (
            "35=D|11=S|55=COIN|54=2|40=2|44=10|38=20|7928=D",
            "S - new new 20 0 20 -",
            "X - restated new 80 0 80 - 378=5",
            "S - canceled canceled 20 0 0 -",
        ),
    ],
    "F.1.a a ClOrdID in use": [START, TEN, (new("X", 200), "X - rejected partly 100 10 90 - 103=6")],
    "F.1.b sent again": [
        START,
        (new(more="|97=Y"), "X - status new 100 0 100 -"),
        (new("X", 200), "X - rejected new 100 0 100 - 103=6"),
        (new("Y", 150, "|97=Y"), "Y - new new 150 0 150 -"),
    ],
    "G.1.a status of an unknown order": [("35=H|11=Y", "Y - status rejected - 0 0 - 103=5")],
    "G.1.c status": [
        START,
        ("35=H|11=X", "X - status new 100 0 100 -"),
        TEN,
        TO_80,
        ("35=H|11=X", "Y X status partly 80 10 70 -"),
        ("35=H|11=Y", "Y - status partly 80 10 70 -"),
    ],
    "H.1.a good till canceled": [(new(more="|59=1"), START[1]), TEN, (next_day,)],
    "I.1.a fill or kill": [(other(10),), (new(more="|59=4"), START[1], "X - canceled canceled 100 0 0 -")],
    "I.1.b immediate or cancel": [
        (other(10),),
        (new(more="|59=3"), START[1], TEN[1], "X - canceled canceled 100 10 0 -"),
    ],
    **{
        name: rows
        for verb, side in (("buy", 1), ("sell", 2))
        for name, rows in {
            f"{verb} for an amount": [
                (other(80, 20, 3 - side),),
                (f"{FOR_1000}{side}", "X - new new 50 0 50 - 152=1000", "X - trade filled 50 50 0 50 152=1000"),
                (f"{FOR_1000}{side}".replace("1000", "1000.00"), "X - status filled 50 50 0 - 152=1000"),
            ],
            f"{verb} for more than the book has": [
                (other(3, 20, 3 - side),),
                (
                    f"{FOR_1000}{side}",
                    "X - new new 3 0 3 - 152=1000",
                    "X - trade partly - 3 0 3 152=1000",
                    "X - canceled canceled - 3 0 - 152=1000",
                ),
                ("35=H|11=X", "X - status canceled - 3 0 - 152=1000"),
            ],
            f"{verb} from an empty book": [(f"{FOR_1000}{side}", "X - rejected rejected - 0 0 - 152=1000")],
        }.items()
    },
}


def check(text: str, row: str) -> None:
    fields = dict(field.split("=", 1) for field in text.split("|"))
    cells = [cell for cell in row.split() if "=" not in cell]
    if cells[2] == "reject":
        columns, cells[2] = ("11", "41", "35", "39", "102"), "9"
    else:
        columns = COLUMNS
    wanted = [WORDS.get(tag, {}).get(cell, cell) for tag, cell in zip(columns, cells, strict=True)]
    assert [fields.get(tag, "-") for tag in columns] == wanted, (text, row)
    assert all(has(text, cell) for cell in row.split() if "=" in cell), (text, row)


@pytest.mark.parametrize("name", MATRICES)
async def test_reports_follow_the_fix_order_state_matrix(name):
    async with Market() as market:
        for step, *rows in MATRICES[name]:
            if callable(step):
                if isawaitable(done := step(market)):
                    await done
                answers = await market.ask()
            else:
                answers = await market.ask(*([step] if isinstance(step, str) else step))
            assert len(answers) == len(rows), (answers, rows)
            for answer, row in zip(answers, rows, strict=True):
                check(answer, row)


async def test_a_resent_reject_shows_the_order_as_it_was_when_rejected():
    async with Market() as market:
        first = await market.ask(new(), replace("Y", "X", 80), replace("Z", "Y", 60), cancel("V", "Y"))
        await market.ask(cancel("W", "Z"))
        resent = await market.ask("35=2|7=3|16=6")
        assert [has(again, text) for again, text in zip(resent, first, strict=True)] == [True] * 4


async def test_the_search_for_an_old_cl_ord_id_looks_back_a_limited_number_of_reports():
    async with Market() as market:
        await market.ask(new(), replace("Y", "X", 80), replace("Z", "Y", 60))
        *_, found = await market.ask(*[cancel("V", "other")] * (reports.LOOK_BACK - 1), cancel("V", "Y"))
        (lost,) = await market.ask(cancel("V", "Y"))
        assert (has(found, "37=1|41=Z"), has(lost, "37=NONE|41=Y|102=1")) == (True, True)


async def test_a_drop_copy_reports_a_replace_made_outside_fix_as_a_replace():
    async with Market() as market:
        copy = await market.log_on(target="RAFTBOOK-DC")
        await market.ask(new(more="|115=FIRM"))
        market.node.execute(ReplaceOrder("alice", 1, None, None, Number(120, 0)))
        accepted, replaced = await copy.ask()
        assert (has(replaced, "150=5|38=120"), "128=" in accepted) == (True, False)
