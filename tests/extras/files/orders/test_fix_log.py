"""A message in a FIX log means what it means in a session. Only its framing may be looser."""

import json

import pytest

from cli.extras.files.matcher import Matcher
from raftbook.extras.files.orders.lines import Line
from raftbook.extras.files.orders.reader import OrderFileReader
from raftbook.extras.fix.codec import fields
from raftbook.extras.fix.codec.codec import FieldError, parse
from raftbook.extras.fix.codec.orders import OrderRequest
from raftbook.extras.fix.protocol.requests import request_of
from raftbook.formats.json import command_from_json
from tests.engine.script_commands import parse_command
from tests.support.files.orders import BUY, MESSAGES, REPLACE, faults, log_of, read

MORE = [
    *("59=1", "59=6|126=20300101-10:00:00", "59=6|432=20300101", "59=2", "7928=N", "7928=?", "18=6", "18=S", "18=G"),
    *("111=2", "1138=2", "111=2|1138=3", "110=1", "99=9", "152=5", "54=2", "58=text", "167=CS", "167=OPT", "9999=own"),
    *(f"{tag}=1" for tag in sorted(fields.CHECKED)),
]


def lines_of(*messages: str) -> list[Line]:
    reader = OrderFileReader()
    return reader.feed(log_of(*messages).encode()) + reader.finish()


def in_a_session(text: str) -> object:
    try:
        request = request_of(parse(f"{text}|".replace("|", "\x01")), "alice", 30)
    except FieldError:
        return None
    return request.command if isinstance(request, OrderRequest) else None


@pytest.mark.parametrize("message", MESSAGES)
def test_a_message_in_a_fix_log_is_converted_or_refused_exactly_as_in_a_live_session(message):
    for more in ("58=plain", *MORE):
        if more not in message.split("|"):  # A log may repeat a field.
            (line,) = lines_of(f"{message}|{more}")
            assert (line.text and command_from_json(line.text)) == in_a_session(f"{message}|{more}"), more


@pytest.mark.parametrize(
    "line",
    [
        "12:00 IN 8=FIX.4.2;35=D;1=alice;11=a;55=ACME;54=BUY;38=1,500.00;40=LMT;44=10;59=Day;junk;58=\r",
        "8=FIXT.1.1^A35=D^A1=alice^A11=a^A55=ACME^A54=1^A54=1^A38=1500^A44=10.0^A110=0^A10=999",
        "8=FIX.4.4|35=D|1=alice|11=a|55=ACME|54=1|38=1500|44=10|354=6|355=a|18=6|",
        "8=FIX.4.4|35=D|1=alice|11=a|55=ACME|54=1|38=1500|44=10|354=99|355=cut|",
    ],
)
def test_a_log_line_with_prefixes_other_separators_or_loose_values_is_parsed(line):
    assert read(f"{line}\n")[0] == read(log_of(BUY.replace("38=5", "38=1500")))[0]


def test_missing_or_ambiguous_fields_are_passed_on_for_later_validation():
    (line,) = lines_of("35=D|54=1|38=1,500|44=$10")
    terms = {"side": "buy", "order_type": "limit", "time_in_force": "day", "price": "$10", "quantity": "1,500"}
    assert json.loads(line.text) == {"op": "new", **terms}


def test_client_order_ids_are_tracked_separately_for_each_account():
    others = [message.replace("alice", "bob").replace("=a|", "=x|") for message in (BUY, REPLACE)]
    commands, _ = read(log_of(BUY, REPLACE, *others, "35=F|1=alice|41=b", "35=F|1=bob|41=b"))
    assert [command["client_order_id"] for command in commands] == [*"aaxxax"]


@pytest.mark.parametrize("change", ["54=2", "55=OTHER", "40=1", "59=1", "18=6"])
def test_a_replace_cannot_change_the_terms_of_its_order(change):
    ((number, fault),) = faults(log_of(BUY, f"{REPLACE}|54=1|55=ACME|40=2|59=0", f"35=G|1=alice|11=c|41=b|{change}"))
    assert (number, "a replace cannot change" in fault) == (3, True)


def test_a_resent_replace_or_mass_cancel_is_read_once():
    cancel = "35=q|1=alice|11=q|530=7"
    first = (BUY, REPLACE, f"{cancel}|34=3", f"{cancel}|34=4|43=Y")
    commands, notes = read(log_of(*first, f"{REPLACE}|43=Y", f"{cancel}|34=3|43=Y", f"{cancel}|34=5|97=Y"))
    assert [command["op"] for command in commands] == ["new", "replace", "cancel_all", "cancel_all"]
    assert notes[0].endswith(": 3")


@pytest.mark.parametrize(("more", "fits"), [("15=USD", True), ("15=EUR", False), ("167=FUT", False)])
def test_a_message_must_fit_the_assets_of_its_instrument(more, fits):
    matcher, units = Matcher(()), "price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1"
    for text in ("asset USD decimals=2", "asset A decimals=0", f"instrument ACME {units} base=A quote=USD"):
        matcher.execute(parse_command(text))
    (answer,) = map(json.loads, matcher.answer(*lines_of(f"{BUY}|{more}")))
    assert answer["reason"] == ("insufficient_funds" if fits else "malformed")
