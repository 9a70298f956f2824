"""`buy` and `sell`, and the numbers, times and data frames of numpy and pandas."""

import ast
from datetime import UTC, datetime
from decimal import Decimal
from importlib import import_module
from pathlib import Path

import numpy as np
import pytest

from raftbook import in_memory
from raftbook.client import RaftbookClient
from raftbook.client.values import plain_values
from raftbook.client.values.arguments import as_document, checked_commands, new_order, times
from raftbook.errors import InvalidCommandError

LATER = 4_102_444_800_000_000_001


@pytest.fixture
def pd():
    """It takes a second to import, which not every worker that collects this file should need."""
    return import_module("pandas")


@pytest.fixture
def later(pd):
    return pd.Timestamp("2100-01-01T01:00:00.000000001+01:00")


@pytest.mark.parametrize(
    ("fields", "order_type"),
    [
        ({}, "market"),
        ({"price": None, "order_type": "market"}, "market"),
        ({"price": None, "spend": 5}, "market"),
        ({"price": None, "stop_price": 5, "order_type": "stop"}, "stop"),
        ({"price": 5, "stop_price": None}, "limit"),
        ({"spend": 5}, "market"),
        ({"price": 0}, "limit"),
        ({"peg": "same_side"}, "limit"),
        ({"stop_price": 5}, "stop"),
        ({"trailing_percent": 1}, "stop"),
        ({"stop_price": 5, "price": 6}, "stop_limit"),
        ({"order_type": "limit"}, "limit"),
    ],
)
def test_the_prices_of_an_order_decide_its_type(fields, order_type):
    assert new_order("buy", "ACME", fields)["order_type"] == order_type


@pytest.mark.parametrize("name", ["price", "stop_price", "trailing_percent", "peg"])
def test_a_price_of_none_raises_instead_of_sending_a_market_order(name):
    with in_memory("single") as exchange:
        exchange.sell("ACME", 1, price=9999, account="bob")
        with pytest.raises(TypeError, match=f'^{name}: got None, so nothing was sent; .* order_type, such as "market"'):
            exchange.buy("ACME", 1, account="amy", **{name: None})
        assert not exchange.fills()
        assert exchange.buy("ACME", 1, account="amy")["order"]["status"] == "filled"


@pytest.mark.parametrize(
    ("name", "hint"), [("prize", "did you mean price"), ("px", "did you mean price"), ("side", "")]
)
def test_a_misspelled_price_argument_raises_instead_of_sending_a_market_order(name, hint):
    with pytest.raises(TypeError, match=f"^{name}: unknown argument; {hint}"):
        new_order("buy", "ACME", {name: 5})


@pytest.mark.parametrize(
    ("given", "sent"),
    [
        (np.float64(0.1), 0.1),
        (np.float32(100.1), 100.1),
        (np.float64(7), 7),
        (np.float64(2**60), float(2**60)),
        (np.uint8(7), 7),
        (np.True_, True),
        (np.str_("a"), "a"),
        (Decimal("0.10"), Decimal("0.10")),
        (datetime(1970, 1, 2, tzinfo=UTC), 86_400 * 10**9),
    ],
)
def test_field_values_are_converted_to_plain_python_types(given, sent):
    listed = as_document({"op": "new_list", "orders": [{"price": given}]})["orders"][0]
    for found in (as_document({"op": "new", "price": given}), listed):
        assert (found["price"], type(found["price"])) == (sent, type(sent))


@pytest.mark.parametrize(
    ("given", "problem"),
    [
        (float("nan"), "nan is not a number"),
        (np.float32("inf"), "inf is not a number"),
        (np.datetime64("2100-01-01T00:00"), ".* has no time zone"),
    ],
)
def test_an_ambiguous_value_is_refused(given, problem):
    with pytest.raises(InvalidCommandError, match=f"^not_after: {problem}"):
        as_document({"op": "cancel", "not_after": given})


@pytest.mark.wide
def test_missing_pandas_values_and_naive_timestamps_are_refused(pd, later):
    test_an_ambiguous_value_is_refused(pd.NA, "<NA> is not a number")
    test_an_ambiguous_value_is_refused(pd.NaT, "'NaT' is not a time")
    test_an_ambiguous_value_is_refused(later.tz_localize(None), ".* has no time zone")


def test_a_time_range_accepts_pandas_timestamps(later):
    assert times(a=later, b=np.int64(LATER)) == {"a": str(LATER), "b": str(LATER)}


def test_empty_data_frame_cells_are_omitted_and_columns_keep_their_precision(pd, later):
    columns = {
        "order_id": [7, np.nan],
        "price": np.array([100.1, np.nan], dtype="float32"),
        "stop_price": pd.array([0.1, None], dtype="Float32"),
        "not_after": pd.array([LATER, None], dtype="Int64"),
        "expire_time": [later, pd.NaT],
        "account": ["alice", None],
    }
    frame = pd.DataFrame(columns, index=pd.Index(["replace", "tick"], name="op"))
    full = {"order_id": 7, "price": 100.1, "stop_price": 0.1, "not_after": LATER, "expire_time": LATER}
    documents = [*map(as_document, checked_commands(frame))]
    assert documents == [{"op": "replace", **full, "account": "alice"}, {"op": "tick"}]
    assert type(documents[0]["order_id"]) is int
    with pytest.raises(InvalidCommandError, match=r"^price: the data frame has several columns"):
        checked_commands(pd.DataFrame([[1, 2]], columns=["price", "price"]))


def test_the_value_converter_imports_neither_numpy_nor_pandas():
    nodes = ast.walk(ast.parse(Path(plain_values.__file__).read_text()))
    imports = [ast.unparse(node) for node in nodes if isinstance(node, ast.Import | ast.ImportFrom)]
    assert [line for line in imports if "numpy" in line or "pandas" in line] == []


@pytest.mark.parametrize("encoding", ["json", "cbor"])
async def test_numpy_and_pandas_values_work_in_every_way_of_sending(nodes, encoding, pd, later):
    frame = pd.DataFrame({"side": "buy", "price": [90.1, 90.2], "quantity": [5, 9], "display_quantity": [None, 3]})
    orders = frame.assign(symbol="ACME", account="erin")
    async with RaftbookClient(nodes.first, encoding=encoding) as client:
        sold = await client.sell(np.str_("ACME"), np.int64(5), price=np.float32(100.1), expire_time=later)
        assert (sold["order"]["price"], sold["order"]["expire_time"]) == ("100.10", LATER)
        assert (await client.buy("ACME", 2.0, account="alice"))["order"]["average_price"] == "100.10"
        assert (await client.buy("ACME", 1, price=0.1 + 0.2))["status"] == "rejected"
        order_id = np.float64(sold["order"]["order_id"])
        assert (await client.replace("default", order_id=order_id, price=np.float64(101)))["status"] == "accepted"
        assert (await client.order(order_id=order_id))["price"] == "101.00"

        reports = [*await client.submit_many(orders), *await client.submit_once(orders, wait_s=np.float32(5))]
        reports += [report async for _, report in client.pipeline(orders)]
        async with client.session() as session:
            reports += [await session.submit(row, wait_s=np.float64(1)) for row in checked_commands(orders)]
        assert [report["order"].get("display_quantity") for report in reports] == [None, "3"] * 4
        assert await client.submit_many(orders[:0]) == []
        pair = frame[["price", "quantity"]].assign(side=["buy", "sell"], price=[90, 110], quantity=5)
        assert (await client.submit_list("oto", pair, symbol="ACME"))["status"] == "accepted"

        async with client.feed("book", np.str_("ACME"), from_sequence=np.int64(1), interval_ms=np.int64(50)) as feed:
            assert (await anext(feed))["sequence"] > 1
