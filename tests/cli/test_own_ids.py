"""Tables that number their own orders, in `match` and in `submit`."""

import json
from io import BytesIO

import pytest

from cli.common.access import Access
from cli.common.decimals import NodeDecimals
from cli.extras.files.bulk_submission import LostAnswers, _from_pipe
from cli.extras.files.order_file import OrderFile
from raftbook.errors import InvalidCommandError
from tests.support.cli.own_ids import lines, match

NAMES = "op,order_id,side,quantity,price,account\n"
TWO = "new,2,buy,1,50,ann\nnew,1,buy,1,51,ann\n"


@pytest.mark.parametrize(
    ("rows", "left", "words"),
    [
        (TWO + "cancel,1,,,,ann", [50], ""),
        (TWO + "cancel,1,,,,ann\n" * 2, [50], '"order_id":2,"status":"rejected"'),
        (TWO + "cancel,1,buy,1,51,", [50], ""),
        (TWO + "replace,1,buy,1,52,ann", [52, 50], ""),
        (TWO + "cancel,1,buy,7,51,ann", [50], "the whole order is canceled"),
        (TWO + "cancel,1,sell,,,ann", [51, 50], "has the side buy"),
        (TWO + "cancel,1,,,,bob", [51, 50], "is given in line 3"),
        (TWO + "new,1,buy,1,52,bob\ncancel,1,,,,ann", [52, 50], ""),
        (TWO + "new,1,buy,1,52,bob\ncancel,1,,,,", [52, 51, 50], "is given in lines 3, 4"),
        ("new,2,buy,1,50,ann\nnew,1,buy,#N/A,51,ann\ncancel,1,,,,ann", [50], "unknown_order"),
        ("new,x,buy,1,50,ann\nnew,y,buy,1,51,ann\ncancel,x,,,,ann", [51], ""),
        ("new,9,buy,1,50,ann\nnew,8,buy,1,51,ann\ncancel,1,,,,ann", [51], "taken as the exchange's"),
    ],
)
def test_an_order_id_in_a_row_refers_to_the_order_with_that_id_in_the_same_table(rows, left, words):
    bids, output = match(NAMES + rows)
    assert bids == left
    assert words in output


def test_a_cancel_row_finds_its_order_even_if_an_earlier_run_submitted_the_order():
    text = NAMES + TWO + "cancel,1,,,,ann"
    _, order, _ = OrderFile("a", lines(text), BytesIO()).commands()
    (cancel,) = OrderFile("a", lines(text), BytesIO()).commands(4)
    assert (cancel.client_id, cancel.document.get("order_id")) == (order.client_id, None)


async def test_a_piped_cancel_is_refused_if_this_run_did_not_send_the_order(tmp_path):
    async def pipe():
        for line in lines(NAMES + TWO + "cancel,1,,,,ann"):
            yield line

    lost = LostAnswers(tmp_path / "lost")
    _, order, cancel = [one async for one in _from_pipe(pipe(), 1, lost, NodeDecimals(Access()))]
    assert cancel.client_id == order.client_id
    (refusal,) = [one async for one in _from_pipe(pipe(), 4, lost, NodeDecimals(Access()))]
    assert "has not sent the order of line 3" in refusal["detail"]


@pytest.mark.parametrize("time", ["1700000000", "1700000000000", "2023-11-14 22:13:20", "2023-11-14T23:13:20+01:00"])
def test_match_reads_a_csv_with_timestamp_id_and_action_columns(time):
    rows = ["7,BUY,LIMIT,5,60,NEW", "7,BUY,LIMIT,5,61,MODIFY", "1,BUY,LIMIT,5,59,NEW", "1,BUY,LIMIT,5,59,CANCEL"]
    bids, output = match("timestamp,id,side,type,qty,price,action\n" + "".join(f"{time},{row}\n" for row in rows))
    assert bids == [61]
    assert "1700000000000000000" in output


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("timestamp,order_id,side,qty,price\n5,1,B,5,60\n6,1,B,0,60", "has '1' in several rows"),
        ("op,side,Lots,price\nnew,buy,5,60\nInsert,buy,5,60", "also failed: line 3: op"),
    ],
)
def test_a_column_option_is_not_suggested_if_it_would_not_fix_the_file(text, words):
    _, output = match(text)
    assert words in output
    assert "`--column" not in output


@pytest.mark.parametrize("form", ["{}\n{}\n{}\n", "[{},\n{},\n{}]"])
@pytest.mark.parametrize(("number", "left"), [(1, [50]), (7, [])])
def test_a_json_cancel_does_not_cancel_the_wrong_order_if_file_and_exchange_ids_collide(form, number, left):
    order = {"op": "new", "symbol": "A", "side": "buy", "quantity": 1, "price": 50}
    commands = order, order | {"order_id": number}, {"op": "cancel", "order_id": 1}
    bids, output = match(form.format(*map(json.dumps, commands)))
    assert bids == left
    assert ("line 2 gives the order_id 1" in output) == bool(left)


def test_submit_suggests_the_column_option_for_an_id_column():
    with pytest.raises(InvalidCommandError, match="--column order_id=id"):
        lines(NAMES.replace("order_id", "id") + TWO + "cancel,1,,,,ann")
