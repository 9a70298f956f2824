"""Requests go through the tables and the real engine, and come back as reports."""

import contextlib
import random

import pytest

from raftbook.engine.exchange import Exchange
from raftbook.engine.fix_sessions.request import RequestOfSession
from raftbook.extras.fix.codec.codec import FieldError, parse
from raftbook.extras.fix.protocol.notes import note_of
from raftbook.extras.fix.protocol.reports import Reports, messages_of
from raftbook.extras.fix.protocol.requests import Refusal, request_of, step_of
from raftbook.queries.kept_session import session_by_id
from raftbook.vocabulary import decode_command, encode_command
from raftbook.vocabulary.command_bytes import decode_logged, encode_step
from raftbook.vocabulary.commands import (
    AddAsset,
    AddInstrument,
    Deposit,
    Entry,
    Run,
    SessionLogon,
    SessionRefusal,
    SessionRequest,
    SetStatus,
)
from raftbook.vocabulary.types import MAX_INTEGER, NEWEST_LEVEL, Number, SessionType, TradingStatus
from tests.support.fix_text import has
from tests.tiers import seeds

NOW_NS = 1_800_000_000 * 10**9
BUY = "35=D|11=a|55=ACME|54=1|38=5|40=2|44=100"
SELL = "35=D|11=b|55=ACME|54=2|38=2|40=2|44=100"
TRAIL = "35=D|11=t|55=ACME|54=2|38=1|40=P|18=a|836=1|211=-150"
BRACKET = (
    "35=E|66=l|394=3|69=OTOCO|68=3|73=3|11=a|67=1|55=ACME|54=1|38=2|40=2|44=100|"
    "11=p|67=2|55=ACME|54=2|40=2|44=110|11=s|67=3|55=ACME|54=2|40=3|99=95"
)
STOP = "35=D|11=s|55=ACME|54=2|38=1|99=101"
PAIR = "35=E|66=l|394=3|69=OCO|68=2|73=2|11=p|55=ACME|54=2|38=5|40=2|44=100|11=s|55=ACME|54=2|38=5|40=3|99=95"
BUY_ONE = BUY.replace("38=5", "38=1")
OLD = "43=Y|52=20270115-08:00:00|122=20270115-07:59:29"


def request(text: str):
    return request_of(parse(f"{text}|".replace("|", "\x01")), "alice", 30)


class AliceSession:
    """One session of alice."""

    def __init__(self) -> None:
        self.exchange = Exchange(feature_level=NEWEST_LEVEL)
        money = {"base_asset": "ACME", "quote_asset": "USD", "taker_fee": Number(1, 1)}
        acme = AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0), **money)
        deposits = [Deposit("alice", asset, Number(10_000, 0), asset) for asset in ("ACME", "USD")]
        logon = SessionLogon("alice", None, SessionType.TRADING, 0, "n1.1", 1)
        self.read = 0
        self.execute(AddAsset("ACME", 0), AddAsset("USD", 2), acme, *deposits, logon)

    def execute(self, *commands, later_ns=0) -> list[str]:
        """Returns the new reports."""
        index = self.exchange.log_index + 1
        self.exchange.apply(index, Entry(NOW_NS + later_ns, (Run(f"n{index}", 1, commands),)))
        found = messages_of(session_by_id(self, 1), self.exchange.instruments)[self.read :]
        self.read += len(found)
        return [f"35={report.kind}|{report.body}".replace("\x01", "|") for report in found]

    def answers(self, text: str) -> list[str]:
        asked, numbers = request(text), (1, 1, self.exchange.log_index + 1)
        if isinstance(asked, Refusal):
            return self.execute(SessionRefusal(*numbers, note_of(asked)))
        raw = encode_command(asked.command)
        assert decode_command(raw) == asked.command
        return self.execute(step_of(asked, *numbers)._replace(command=raw))


CASES = {
    "new": ([BUY + "|18=6|111=2"], ["37=1|11=a|150=0|39=0|1=alice|38=5|40=2|59=0|44=100.00|18=6|111=2|151=5|14=0|6=0"]),
    "copy": ([BUY, BUY], ["150=I|17=0|39=0"]),
    "trade": (
        [BUY + "|111=2", SELL],
        [
            "150=0",
            "150=F|39=1|17=3-2B|31=100.00|32=2|851=1|527=1|151=3|6=100.00",
            "39=2|17=3-2S|851=2|12=0.20|13=3|479=USD",
        ],
    ),
    "replace": ([BUY, "35=G|11=a2|41=a|38=7"], ["150=5|11=a2|41=a|38=7|44=100.00"]),
    "replace to zero": ([BUY, "35=G|11=a2|41=a|38=0"], ["150=4|39=4|151=0|58=replaced_to_zero"]),
    "refused replace": ([BUY, "35=G|11=a2|41=a|44=1.001"], ["35=9|37=1|39=0|434=2|102=99"]),
    "cancel": ([BUY, f"35=F|11=c|41=a|{OLD}"], ["150=4|11=c|41=a|151=0"]),
    "too late": ([BUY, "35=F|11=c|41=a", "35=F|11=d|41=a"], ["35=9|11=d|41=a|39=4|434=1|102=0"]),
    "unknown": (["35=F|11=c|41=a"], ["35=9|37=NONE|39=8|102=1"]),
    "self-trade": ([BUY, SELL + "|7928=D"], ["150=0", "150=D|378=5|38=3", "150=4"]),
    "duplicate": ([BUY, BUY + "1"], ["150=8|39=0|37=NONE|103=6"]),
    "date": ([BUY + "|59=6|432=20270115"], ["59=6|126=20270116-00:00:00.000"]),
    "amount": ([BUY, "35=D|11=m|55=ACME|54=2|40=1|152=250"], ["150=0|38=2|40=1", "150=F", "150=F"]),
    "stop": ([STOP + "|40=4|44=101"], ["150=0|99=101.00|636=N"]),
    "stop starts": ([STOP + "|40=4|44=101", BUY, SELL], ["150=0", "150=F", "150=F", "11=s|150=D|378=99|636=Y"]),
    "stop at the market": (
        [STOP + "|40=3", BUY, SELL],
        ["150=0", "150=F", "150=F", "150=D|39=0|40=3|378=99|636=Y", "150=F|11=a", "150=F|11=s"],
    ),
    "reached stop": ([BUY, SELL, STOP + "|40=3"], ["150=8|39=8|103=99"]),
    "stop moved beyond the market": ([BUY, SELL, STOP[:-3] + "95|40=3", "35=G|11=s2|41=s|99=101"], ["35=9|102=99"]),
    "pair lowered": ([PAIR, BUY_ONE], ["150=0", "150=F", "150=F", "11=s|150=D|378=5|38=4|151=4|58=oco"]),
    "lowered stop moved with its old quantity": (
        [PAIR, BUY_ONE, "35=G|11=s2|41=s|38=5|99=96"],
        ["150=5|11=s2|38=4|151=4|99=96.00"],
    ),
    "exits for a share": (
        [SELL, BRACKET.replace("38=2", "38=5|59=3")],
        [
            *["150=0"] * 3,
            *["150=F"] * 2,
            "11=a|150=4|58=ioc",
            *["150=D|378=5|38=2|151=2"] * 2,
            "11=p|150=D|378=99|636=Y",
            "11=s|150=D|378=99|636=N",
        ],
    ),
    "ioc": ([BUY + "|59=3"], ["150=0|59=3", "150=4|39=4|151=0|58=ioc"]),
    "fok": ([BUY + "|59=4"], ["150=0|59=4", "150=4|58=fok"]),
    "cancel newest": ([BUY, SELL + "|7928=N"], ["150=0", "150=4|11=b|58=self_trade"]),
    "cancel oldest": ([BUY, SELL + "|7928=O"], ["150=0", "150=4|11=a"]),
    "cancel both": ([BUY, SELL + "|7928=B"], ["150=0", "150=4", "150=4"]),
    "average": (
        [SELL, SELL.replace("11=b", "11=c").replace("38=2", "38=1") + ".01", BUY + ".01"],
        ["150=0", "11=b", "11=a", "11=c", "11=a|14=3|6=100.003333"],
    ),
    "replace counts what has traded": ([BUY, SELL, "35=G|11=a2|41=a|38=3"], ["150=5|39=1|38=3|14=2|151=1"]),
    "replace by the first name": (
        [BUY + "|59=6|432=20270115|111=2", "35=G|11=a2|41=a|44=99", "35=G|11=a3|41=a|111=3|126=20270117-00:00:00"],
        ["150=5|11=a3|44=99.00|111=3|126=20270117-00:00:00.000"],
    ),
    "name in use": ([BUY, "35=F|11=a|41=a"], ["35=9|37=1|39=0|102=6"]),
    "trailing": ([BUY, SELL, TRAIL], ["150=0|40=P|18=a|211=-150|836=1|636=N", "150=D|636=N|58=trailing"]),
    "bracket": ([BRACKET], ["150=0|66=l|11=a", "11=p|38=2|636=N", "11=s|40=3|636=N"]),
    "exits start": ([BRACKET, SELL], ["150=0", "150=F", "150=F", "11=p|150=D|636=Y", "11=s|150=D|636=N"]),
    "basket": ([BRACKET.replace("69=OTOCO|", "")], ["35=N|66=l|431=7|73=3|103=11"]),
    "swapped exits": ([BRACKET.replace("99=95", "99=115")], ["35=N|66=l|431=7|73=3"]),
    "refused list": ([BRACKET.replace("38=2", "38=999")], ["35=N|103=3|66=l|11=a|11=p|11=s|39=8"]),
    "mass cancel": ([BUY, "35=q|11=q|530=1|55=ACME|54=1"], ["150=4|11=a", "35=r|11=q|530=1|531=1|533=1"]),
    "mass cancel of nothing": (["35=q|11=q|530=1|55=NONE"], ["35=r|531=0|532=1"]),
    "mass cancel by product": (["35=q|11=q|530=3"], ["35=r|530=3|531=0|532=0"]),
}


@pytest.mark.parametrize("name", CASES)
def test_the_last_request_of_each_scenario_gets_the_expected_reports(name):
    venue, (requests, wanted) = AliceSession(), CASES[name]
    answers = [venue.answers(text) for text in requests][-1]
    assert len(answers) == len(wanted), answers
    assert all(map(has, answers, wanted, strict=False)), answers


def test_an_order_that_expires_gets_an_expired_report():
    venue = AliceSession()
    venue.answers(BUY)
    (report,) = venue.execute(later_ns=10**14)
    assert has(report, "150=C|39=C|151=0")


def test_each_rejected_order_has_the_matching_reject_reason():
    venue = AliceSession()
    for text, reason in (
        *((BUY.replace("ACME", symbol), 1) for symbol in ("NONE", "A/B")),
        (BUY + "|59=6|126=19690101-00:00:00", 4),
        (f"{BUY}|{OLD}", 8),
        *((f"{BUY}|{more}", 11) for more in ("59=2", "18=G", "110=1", "168=1", "210=1", "211=1", "388=0", "152=1")),
        *((TRAIL.replace(*change), 11) for change in (("836=1", "836=0"), ("54=2", "54=1"), ("150", "1.5"))),
        (BUY.replace("54=1", "54=5"), 11),
        *((BUY.replace("38=5", f"38={quantity}"), 13) for quantity in ("0", "-1", "1.5", "." + "1" * 19)),
        (BUY.replace("38=5", "38=999"), 3),
        (BUY.replace("40=2", "40=K"), 11),
        (BUY + "|1=bob", 15),
        *((BUY.replace(*change), 99) for change in (("11=a", "11=a b"), ("100", "9" * 20), ("100", "-" + "9" * 20))),
        *((BUY.replace("44=100", price), 11) for price in ("44=0", "44=-1")),
        (TRAIL + "|99=0", 11),
    ):
        (answer,) = venue.answers(text.replace("11=a|", f"11=n{venue.exchange.log_index}|"))
        assert has(answer, f"150=8|39=8|37=NONE|103={reason}|151=0|14=0|6=0"), (text, answer)


def test_an_order_in_a_halted_or_closed_instrument_is_rejected():
    venue = AliceSession()
    for status in (TradingStatus.HALTED, TradingStatus.CLOSED):
        venue.execute(SetStatus("ACME", status))
        assert has(venue.answers(BUY.replace("11=a", f"11={status.label}"))[0], "150=8|103=2")


def test_contract_prices_can_be_zero_or_negative():
    venue = AliceSession()
    bounds = {"quote_asset": "USD", "floor_price": Number(-5, 0), "cap_price": Number(5, 0)}
    venue.execute(AddInstrument("TEMP", 2, 0, Number(1, 2), Number(1, 0), **bounds))
    order = "35=D|55=TEMP|59=1|11="
    for text, wanted in (
        (BUY.replace("44=100", "44=4"), "150=0|44=4.00"),  # The engine has the same number for the next price.
        (order + "b|54=2|38=1|40=2|44=-1", "150=0|44=-1.00|6=0"),
        (order + "c|54=2|38=2|40=2|44=0", "150=0|44=0.00"),
        (order + "d|54=1|38=1|40=2|44=-1", "150=F|31=-1.00|6=-1.00"),
        ("35=G|11=c2|41=c|44=-0.5", "150=5|44=-0.50"),
        (order + "e|54=2|38=1|40=2|44=-1", "150=0"),
        (order + "f|54=1|38=3|40=2|44=0", "11=f|150=F|31=-0.50|6=-0.666667"),
        (order + "g|54=2|38=1|40=4|99=-2|44=-3", "150=0|99=-2.00|44=-3.00"),
        (order + "h|54=2|38=1|40=4|99=-2|44=-3", "150=0"),
        (order + "h|54=2|38=1|40=4|99=-2|44=-3", "150=I|99=-2.00|44=-3.00"),
    ):
        answers = venue.answers(text)
        assert any(has(answer, wanted) for answer in answers), answers
    (answer,) = venue.answers(order + "i|54=1|38=1|40=2|44=-5")
    assert (has(answer, "150=8|103=99"), "58=price_outside_range" in answer) == (True, True)
    assert has(venue.execute(SetStatus("TEMP", TradingStatus.ENDED))[0], "150=4|58=instrument_ended")
    assert has(venue.answers(order + "j|54=1|38=1|40=2|44=1")[0], "150=8|103=2")


def test_the_engine_and_the_general_decoder_agree_on_corrupt_requests():
    asked, reader = request("35=G|11=b|41=a|55=ACME|54=1|38=3"), RequestOfSession()
    whole = encode_step(step_of(asked, 1, 30, 300), asked.command, 1)
    changed = [
        whole[:at] + bytes([byte]) + whole[at + 1 :] for at in range(4, len(whole)) for byte in b"\0\1\x18 Aa\xf6"
    ]
    for raw in (whole, whole + b"\0", *changed, *(whole[:end] for end in range(4, len(whole)))):
        decoded = decode_logged(raw)
        assert reader.read(raw + whole[-8:], 0, len(raw)) == isinstance(decoded, SessionRequest), raw
        if isinstance(decoded, SessionRequest):
            numbers = reader.session_id, reader.connection, reader.next_incoming
            assert (*numbers, reader.command, reader.name, *reader.terms[5:]) == decoded


def check_is_readable(asked) -> None:
    step = step_of(asked, *[MAX_INTEGER] * 3)
    logged = decode_logged(encode_step(step, asked.command, MAX_INTEGER))
    assert logged._replace(command=b"") == step
    assert decode_command(logged.command) == asked.command._replace(not_after=MAX_INTEGER)


def test_the_longest_possible_order_list_fits_in_a_log_command():
    most = "|".join(f"{tag}={MAX_INTEGER}" for tag in (38, 44, 99, 111, 211))
    order = f"11={'n' * 64}|55={'S' * 24}|54=1|40=P|18=a|836=1|{most}|432=22000101|7928=N|"
    check_is_readable(
        request_of(parse(f"35=E|66={'l' * 62}|69=OTOCO|73=3|{order * 3}".replace("|", "\x01")), "a" * 36, 1)
    )


@pytest.mark.parametrize("seed", seeds(40, quick=1))
def test_the_engine_can_decode_every_request_that_the_fix_interface_accepts(seed):
    """Otherwise the client would get no report."""
    draw, taken = random.Random(seed), 0
    numbers = ("0", "1", "-1", "2.5", "." + "1" * 18, "." + "1" * 19, str(MAX_INTEGER), str(MAX_INTEGER + 1))
    numbers += (str(-MAX_INTEGER), str(-MAX_INTEGER - 1))
    values = dict.fromkeys(("38", "44", "99", "111", "152", "211"), numbers)
    values |= {"54": "125", "40": "1234P", "59": "01346", "18": "6a", "7928": "NX", "836": "1", "55": ("A", "A/B", "é")}
    values |= {"11": ("a b", "x" * 64, "x" * 65), "126": ("00010101-00:00:00", "99991231-00:00:00")}
    for _ in range(1_000):
        text = draw.choice((BUY, TRAIL, BRACKET, "35=G|11=b|41=a", "35=F|11=b|41=a", "35=q|11=q|530=1|55=A"))
        fields = text.split("|")
        for tag in draw.sample(list(values), draw.randint(1, 3)):
            fields = [field for field in fields if not field.startswith(f"{tag}=") or draw.random() < 0.3]
            fields.insert(draw.randint(1, len(fields)), f"{tag}={draw.choice(values[tag])}")
        with contextlib.suppress(FieldError):
            if not isinstance(asked := request("|".join(fields)), Refusal):
                check_is_readable(asked)
                taken += 1
    assert taken > 100


def test_a_missing_or_malformed_field_raises_an_error_with_its_tag_and_reason():
    for old, new, fault in (("|38=5", "", (38, 1)), ("54=1", "54=Z", (54, 5)), ("=100", "=1e2", (44, 6))):
        with pytest.raises(FieldError) as caught:
            request(BUY.replace(old, new))
        assert (caught.value.tag, caught.value.reason) == fault


def test_a_replace_cannot_change_the_symbol_side_type_or_other_fixed_terms():
    venue = AliceSession()
    for text in (BUY, SELL, TRAIL):
        venue.answers(text)
    for same in ("11=a2|41=a|55=ACME|54=1|40=2|59=0|7928=X", "11=t2|41=t|40=P|18=a|836=1|211=150"):
        assert has(venue.answers(f"35=G|38=4|{same}")[0], "150=5")
    for other in ("55=B", "54=2", "40=1", "59=1", "18=6", "7928=N", "40=P|18=a|836=1|211=150"):
        (answer,) = venue.answers(f"35=G|11=c|41=a|{other}")
        assert (has(answer, "35=9|434=2"), "cannot change" in answer) == (True, True), other


def test_a_reject_echoes_the_clients_ids_and_truncates_only_fields_that_do_not_fit():
    venue = AliceSession()
    for name in ("caf\xe9\\n", "x" * 256):
        assert has(venue.answers(BUY.replace("11=a", f"11={name}"))[0], f"150=8|11={name}")
    (answer,) = venue.answers(BRACKET.replace("ACME", "\xff" * 256).replace("11=a", "11=" + "\xe9" * 256))
    assert has(answer, "35=N|66=l|11=p|11=s")


@pytest.mark.parametrize(("kept_count", "request_count"), [(200, 300), (2_600, 2_600)])
@pytest.mark.campaign
def test_a_cancel_reject_is_the_same_whether_built_alone_or_after_other_messages(kept_count, request_count):
    draw, venue, steps = random.Random(1), AliceSession(), []
    exchange = venue.exchange
    for at in range(request_count):
        names = f"11=n{at}|41=n{at - draw.choice([1, 1, 2, 3, 10, 45, 990, 1_010])}"
        new = f"35=D|11=n{at}|55=ACME|54=1|38=1|40=2|44=1"
        texts = [new, f"35=G|{names}|44=2", f"35=F|{names}", f"35=G|{names}|44=1.001"]
        asked = request(draw.choices(texts, [2, 2, 1, 10])[0])
        steps.append(step_of(asked, 1, 1, at + 2)._replace(command=encode_command(asked.command)))
    venue.execute(*steps)
    kept = session_by_id(venue, 1)
    exchange.sessions.get(1).keep_at_most(kept_count)
    numbers = range(kept.first_report, kept.end_of_reports)
    alone = {at: Reports(kept).numbered(0, kept, at, exchange.instruments).body for at in numbers}
    assert all(any(text in body for body in alone.values()) for text in (b"37=NONE", b"the current ClOrdID"))
    together = Reports(kept)
    for at in (*numbers[:10], *numbers[40:], *numbers[-30:], *numbers[5:50]):  # A gap, and two resends.
        assert together.numbered(0, kept, at, exchange.instruments).body == alone[at], at
