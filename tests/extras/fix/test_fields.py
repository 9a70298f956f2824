"""Fields that a request may have beside those of its order, and fields that answers repeat."""

import re

import pytest

from raftbook.extras.fix.codec import fields
from tests.support.fix_text import has
from tests.support.fix_venue import Market

ORDER = "55=COIN|54=1|40=2|44=10|38=5"
PAIR = "35=E|66={0}|69=OCO|73=2|11={0}p|55=COIN|54=2|38=1|40=2|44=110|11={0}s|55=COIN|54=2|38=1|40=3|99=5"
SAYS_THE_SAME = (
    *("167=CS", "167=FOR", "460=4", "461=ESXXXX", "15=USD", "15=usd", "15=COIN", "120=USD", "423=2", "65="),
    *("386=1|336=Regular", "63=0", "12=0.00|13=3", "231=1.0", "22=8|48=COIN", "22=4|48=US0378331005", "110=0"),
    *("78=1|79=alice|80=5", "211=0", "18=1 B", "9999=mine", "453=2|448=a|452=1|448=b|452=3"),
)
SAYS_MORE = (
    *("167=OPT", "167=FUT", "167=PS", "461=OCXXXX", "461=FXXXXX", "460=7", "15=JPY", "120=JPY", "423=1", "231=100"),
    *("386=2|336=DAY|336=AFTER-HOURS", "63=6", "12=1", "544=2", "775=1", "22=8|48=ACME", "78=2|79=alice|79=bob"),
    *("110=2", "18=S", "711=1"),
)
REFUSED = [f"{tag}=1" for tags in (*fields.REFUSED.values(), fields.OF_OTHER_VERSIONS) for tag in tags]


def kinds_of(answers: list[str]) -> list[str]:
    return [re.search(r"\|150=.|^35=[^8]", answer)[0].lstrip("|") for answer in answers]


async def test_a_harmless_field_changes_nothing():
    harmless = "|".join(f"{tag}=1" for tag in fields.HARMLESS)
    async with Market() as market:
        cases = ("58=plain", harmless, *SAYS_THE_SAME)
        answers = await market.ask(*(f"35=D|11=o{place}|{ORDER}|{more}" for place, more in enumerate(cases)))
        assert kinds_of(answers) == ["150=0"] * len(cases)
        assert len({re.sub(r"\|(11|17|37|60)=[^|]*", "", answer) for answer in answers}) == 1
        changes = (f"35=G|11=g{place}|41=o0|{ORDER}|{more}" for place, more in enumerate(cases))
        assert kinds_of(await market.ask(*changes)) == ["150=5"] * len(cases)
        assert kinds_of(await market.ask(f"35=D|11=f|{ORDER}|59=4|110=2|18=G")) == ["150=0", "150=4"]
        # An instrument without assets has no currency, and may be a future.
        assert kinds_of(await market.ask(f"35=D|11=a|{ORDER.replace('COIN', 'ACME')}|15=JPY|167=FUT")) == ["150=0"]


async def test_a_field_that_would_change_the_meaning_of_an_order_is_rejected_in_every_request():
    async with Market() as market:
        await market.ask(f"35=D|11=a|{ORDER}")
        cases = (*SAYS_MORE, *REFUSED)
        for request, wanted in (
            (f"35=D|11=b|{ORDER}", "150=8|103=11"),
            (PAIR.format("l"), "35=N|103=11"),
            ("35=G|11=b|41=a|38=7", "35=9|37=1|39=0"),
        ):
            answers = await market.ask(*(f"{request}|{more}" for more in cases))
            assert [more for more, text in zip(cases, answers, strict=True) if not has(text, wanted)] == []
        for more in ("167=OPT", "167=FUT", "65=PR", "336=AFTER-HOURS", "311=ACME"):
            assert has(*await market.ask(f"35=q|11=q|530=1|55=COIN|{more}"), "35=r|531=0")
        assert has(*await market.ask("35=D|11=m|55=COIN|54=1|40=1|152=10|15=COIN"), "150=8|103=11")
        assert has(*await market.ask("35=F|11=c|41=a|37=2"), "35=9|37=1|39=0")
        assert has(*await market.ask("35=F|11=c|41=a|37=1|167=OPT|15=JPY"), "150=4")


async def test_a_replace_may_repeat_each_field_of_a_report():
    async with Market() as market:
        await market.of_other("55=COIN|54=2|40=2|44=20|38=1")
        await market.of_other("55=COIN|54=1|40=2|44=20|38=1")
        for place, terms in enumerate(
            ("54=1|40=2|44=10", "54=1|40=4|99=21|44=15", "54=1|40=3|99=30", "54=1|40=P|18=a|836=1|211=100|99=10")
        ):
            *_, report = await market.ask(f"35=D|11=o{place}|55=COIN|38=5|{terms}")
            assert has(report, "39=0"), report
            if place == 1:  # Trigger it.
                await market.of_other("55=COIN|54=2|40=2|44=21|38=1")
                await market.of_other("55=COIN|54=1|40=2|44=21|38=1")
                *_, report = await market.ask("35=H|11=o1")
            same = "|".join(re.findall(r"\|((?:37|55|54|40|59|44|99|126|18|211|836)=[^|]*)", report))
            chain = (f"35=G|11=a{place}|41=o{place}|38=4|{same}", f"35=G|11=b{place}|41=a{place}|38=3|{same}")
            assert kinds_of(await market.ask(*chain)) == ["150=5"] * 2, report
        for change in ("41=o0|126=20990101-00:00:00", "41=o1|99=16", "41=o2|44=31"):
            assert has(*await market.ask(f"35=G|11=c|38=2|{change}"), "35=9")


async def test_answers_are_routed_back_to_the_third_party_that_sent_the_request():
    one, two = "115=ONE|116=desk 1,%|144=NY", "115=TWO"
    to_one, to_two = "128=ONE|129=desk 1,%|145=NY", "128=TWO"
    async with Market() as market:
        for request, *routes in (
            (f"35=D|11=a|{ORDER}|{one}", to_one),
            (f"35=D|11=a|{ORDER}|{one}", to_one),
            (f"35=D|11=b|{ORDER}|{two}", to_two),
            (f"35=D|11=c|{ORDER}|128=VENUE", "115=VENUE"),
            (f"35=D|11=d|{ORDER}|115=", ""),
            (f"35=G|11=a2|41=a|38=4|{one}", to_one),
            (f"35=D|11=e|{ORDER}|59=2|{one}", to_one),
            (f"35=D|11=e|{ORDER}|59=6|{two}", to_two),
            (f"35=D|11=e|{ORDER}|59=2|115={'x' * 60}", f"128={'x' * 60}"),
            (f"35=D|11=e|{one}", to_one),
            (f"35=F|11=f|41=none|{two}", to_two),
            ("35=F|11=f|41=none", ""),
            (f"35=H|11=b|{two}", to_two),
            (f"35=AF|584=m|585=7|54=2|{two}", to_two),
            (f"35=V|262=m|{two}", to_two),
            (f"35=1|112=t|{two}", ""),
            (f"{PAIR.format('l').replace('OCO', 'ALL')}|{two}", to_two),
            (f"{PAIR.format('l')}|{two}", to_two, to_two),
            (f"35=q|11=q|530=7|54=2|{one}", to_two, to_two, to_one),
        ):
            assert [route_in(answer) for answer in await market.ask(request)] == routes, request
        market.node.restore_from_itself()
        await market.log_on_again()
        await market.of_other("55=COIN|54=2|40=2|44=10|38=20")
        assert [route_in(fill) for fill in await market.ask()] == [to_one, to_two, "115=VENUE", ""]


@pytest.mark.parametrize(
    ("route", "whole", "part"),
    [
        (f"116={'d' * 40}|115=FIRM|144={'%' * 20}", f"129={'d' * 40}|128=FIRM|145={'%' * 20}", "128=FIRM"),
        (f"115={'f' * 200}", f"128={'f' * 200}", ""),
        (f"115={'f' * 2_000}", "", ""),
    ],
    ids=("a long desk", "a long firm", "too long to repeat"),
)
async def test_an_order_with_a_long_route_is_accepted(route, whole, part):
    async with Market() as market:
        await market.of_other("55=COIN|54=2|40=2|44=20|38=5")
        requests = f"35=D|11=a|{ORDER}", "35=D|11=b|55=COIN|54=1|40=1|152=40.25", PAIR.format("l")
        answers = await market.ask(*(f"{request}|{route}" for request in requests))
        assert kinds_of(answers) == ["150=0", "150=0", "150=F", "150=0", "150=0"]
        assert ({*map(route_in, answers)}, has(answers[2], "152=40.25")) == ({whole}, True)
        await market.log_on_again()
        for wanted in (part, whole):
            await market.of_other("55=COIN|54=2|40=2|44=10|38=1")
            answers = await market.ask() + await market.ask(f"35=F|11=c|41=none|{route}")
            assert [*map(route_in, answers)] == [wanted, whole]


async def test_a_duplicate_order_may_have_different_routing_fields():
    async with Market() as market:
        await market.ask(f"35=D|11=a|{ORDER}")
        answers = await market.ask(f"35=D|11=a|{ORDER}|115=ONE"), await market.ask(f"35=D|11=a|{ORDER}|59=1|115=TWO")
        assert [(*kinds_of(one), route_in(*one)) for one in answers] == [("150=I", "128=ONE"), ("150=8", "128=TWO")]


async def test_a_later_connection_resends_rejects_with_their_routes():
    of_node = (f"35=D|11=a|{ORDER}|59=2", "35=D|11=a", "35=G|11=b|41=a|38=-1", "35=q|11=q|530=3", "35=R")
    of_engine = (f"35=D|11=a|{ORDER}|59=6", PAIR.format("l").replace("44=110", "44=110.001"))
    async with Market() as market:
        client = await market.log_on(target="RAFTBOOK")
        first = await client.ask(*(f"{text}|115=F\\{place}" for place, text in enumerate(of_node + of_engine)))
        later = await market.connect("alice", "RAFTBOOK")
        later.number = client.number
        resent = await later.ask("35=A|98=0|108=30", "35=2|7=2|16=0")
        routes = [f"128=F\\{place}" for place in range(7)]
        assert [*map(route_in, first)] == [*filter(None, map(route_in, resent))] == routes


def route_in(text: str) -> str:
    """It must stand in the header."""
    route = re.match(r"35=\w+(?:\|43=Y\|122=[^|]*)?((?:\|(?:115|116|144|128|129|145)=[^|]*)*)", text)
    assert not re.search(r"\|(115|128)=", text[route.end() :])
    return route[1].lstrip("|")
