"""QuickFIX, unchanged and with validation, against three real nodes. It has the settings of the manual."""

import asyncio

import pytest

from raftbook.client import RaftbookClient
from tests.support.fix_text import has
from tests.system.fix_engines import failover
from tests.system.fix_engines.engines import order, quickfix, serve_fix, trade

pytestmark = [pytest.mark.system, pytest.mark.xdist_group("quickfix")]

EXITS = "11={0}p|67={1}|55=ACME|54=2|38=1|40=2|44=110|11={0}s|67={2}|55=ACME|54=2|38=1|40=3|99=90"
PAIR = "35=E|66={}|394=3|69=OCO|68=2|73=2|" + EXITS.format("pair-", 1, 2)
BRACKET = "35=E|66=m|394=3|69=OTOCO|68=3|73=3|11=entry|67=1|55=ACME|54=1|38=1|40=2|44=99|" + EXITS.format("exit-", 2, 3)
BOOK = "35=V|262={}|267=3|269=0|269=1|269=2|146=1|55={}|"

TRADING = (
    ("35=H|11=d|55=ACME|54=1|790=h", "150=I|39=4|14=2|790=h"),
    ("35=H|11=z|55=ACME|54=1", "150=I|103=5"),
    ("35=F|11=y|41=z|55=ACME|54=1", "35=9|102=1"),
    ("35=G|11=y|41=z|55=ACME|54=1|40=2|38=1", "35=9|434=2"),
    ("35=D|11=t|55=ACME|54=2|38=1|40=P|18=a|836=1|211=-150", "150=0|40=P|211=-150"),
    (PAIR.format("l"), "66=l|11=pair-p", "66=l|11=pair-s|636=N"),
    (PAIR.format("k"), "35=N|66=k|431=7"),
    (BRACKET, "66=m|11=entry", "66=m|11=exit-p|636=N", "66=m|11=exit-s|636=N"),
    (order("g", 2, 1, 99), "150=F|11=entry", "150=D|11=exit-p|636=Y"),
    ("35=D|11=i|55=ACME|54=1|38=9|40=2|44=95|59=6|126=22000101-00:00:00|111=3|18=6", "150=0|11=i|111=3|18=6"),
    ("35=AF|584=m|585=1|55=ACME", "584=m|911=6|912=Y"),
    ("35=q|11=q|530=1|55=NONE", "35=r|531=0|532=1"),
    ("35=q|11=r|530=7", "35=r|533=6"),
    ("35=AF|584=n|585=7", "584=n|911=0"),
    ("35=x|320=x|559=4", "35=y|55=ACME|15=USD"),
)
"""Each request, and its answers."""
DROP_COPY = (
    ("35=H|11=c|55=ACME|54=2", "150=I|39=2"),
    ("35=AF|584=o|585=7", "584=o|911=0"),
    ("35=x|320=x|559=0|55=NONE", "35=y|560=2"),
)
MARKET_DATA = (
    (BOOK.format("once", "ACME") + "263=0|264=0", "35=W|262=once|268=0"),
    (BOOK.format("changes", "ACME") + "263=1|264=0|265=1", "35=W|262=changes"),
    (BOOK.format("whole", "ACME") + "263=1|264=5|265=0", "35=W|262=whole"),
    (BOOK.format("whole", "ACME") + "263=1|264=5", "35=Y|281=1"),
    (BOOK.format("other", "NONE") + "263=1|264=0", "35=Y|281=0"),
    ("35=e|324=s|55=ACME|263=1", "35=f|326=17"),
    ("35=e|324=t|55=NONE|263=0", "35=f|326=20"),
    ("35=x|320=x|559=0|55=ACME", "35=y|55=ACME"),
)
UPDATES = ("35=X|279=0|269=0", "35=X|279=1|271=5", "35=X|279=2", "35=X|269=2|271=2", "35=W|262=whole|270=100.00")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with failover.cluster_for(tmp_path_factory.mktemp("quickfix"), ("alice", *failover.TRADERS)) as made:
        yield made


async def test_quickfix_sends_every_request_and_accepts_every_answer(cluster):
    await serve_fix(cluster)
    async with (
        quickfix(cluster, "alice", "RAFTBOOK-MD", ResetOnLogon="Y") as market,
        quickfix(cluster, "alice", "RAFTBOOK-DC") as copy,
        quickfix(cluster, "alice") as trader,
    ):
        for step in MARKET_DATA:
            await market.ask(*step)
        await trade(trader)
        for step in TRADING:
            await trader.ask(*step)
        for step in DROP_COPY:
            await copy.ask(*step)
        for update in UPDATES:
            await market.expect(f"got|{update}")
        market.send(BOOK.format("whole", "ACME") + "263=2|264=5")
        await market.ask(BOOK.format("whole", "ACME") + "263=1|264=5", "35=W|262=whole|268=0")
        await copy.expect("got|150=F|11=entry|66=m")
        async with RaftbookClient(cluster.url("n1")) as client:
            await client.submit({"op": "correct_trade", "trade_id": 1, "explanation": "A typo"})
        for engine in (trader, copy):
            await engine.expect("got|150=H|527=1|58=A typo")
        await asyncio.gather(*(engine.log_out() for engine in (market, copy, trader)))
    assert market.rejects + copy.rejects + trader.rejects == []


async def test_quickfix_gets_the_first_answer_after_both_sides_have_asked_for_a_resend(cluster):
    await serve_fix(cluster)
    async with quickfix(cluster, "alice@gaps") as trader:
        await trader.ask(order("a", 5), "150=8|34=2")
    (numbers,) = cluster.folder.glob("quickfix-alice@gaps-*/store/*.seqnums")
    numbers.write_text(f"{4:010} : {2:010}")  # It has lost the report, and the node has lost its message 3.
    async with quickfix(cluster, "alice@gaps") as trader:
        await trader.expect("admin|35=2|34=4|7=3")
        await trader.expect("got|150=8|34=2|43=Y")
        await trader.ask("35=H|11=what|55=ACME|54=1", "150=I|11=what|34=6")
        await trader.log_out()


async def test_quickfix_gets_every_report_once_while_its_node_and_the_leader_are_killed(cluster):
    """`make fix-failover` does this for ten minutes."""
    ended = await failover.run(cluster, rounds=2, round_s=0.5, rate=10)
    result = failover.compare(ended)
    assert not any(result.faults.values()), result
    assert ended.kills >= 3

    # The check finds each kind of fault.
    lines = ended.traders["maker"].engine.lines
    new, fill = (next(line for line in lines if has(line, f"got|150={kind}")) for kind in "0F")
    lines.remove(new)
    lines.remove(fill)
    lines += [new, new, new.replace("|150=0|", "|150=C|"), "sent|35=3"]
    assert all(failover.compare(ended).faults.values())
