"""What people see, made from what programs read."""

import io
import re
from functools import partial

import pytest
from rich.console import Console

from cli.common.diagnosis import advice
from cli.display import acts, render
from cli.display.output import console, error_console, spinner
from cli.display.tables import FittingTable, facts, utc_time
from raftbook.client.verification import NodeDigests, judge

table_of = partial(FittingTable, None)


def drawn(renderable, width=200):
    """The lines of a table or text, without colours, on a terminal so wide."""
    output = io.StringIO()
    Console(file=output, width=width, no_color=True).print(renderable)
    return [line.strip() for line in output.getvalue().splitlines()]


BOOK = {
    "book": "ACME",
    "log_index": 12,
    "bids": [["99.50", "5"], ["99.00", "10"]],
    "asks": [["101.00", "3"], ["102.25", "1"]],
}


class TestLadder:
    def test_asks_are_above_bids_with_the_best_prices_in_the_middle(self):
        lines = drawn(render.ladder(BOOK))
        prices = [price for line in lines for price in ("102.25", "101.00", "99.50", "99.00") if f" {price} " in line]
        assert prices == ["102.25", "101.00", "99.50", "99.00"]
        assert lines[0] == "ACME at log index 12"
        assert any("spread 1.50" in line for line in lines)

    def test_bars_are_in_proportion_to_the_largest_quantity(self):
        bars = {line.split("│")[2].strip(): line.count("█") for line in drawn(render.ladder(BOOK)) if "█" in line}
        assert bars == {"102.25": 2, "101.00": 6, "99.50": 10, "99.00": 20}

    @pytest.mark.parametrize(
        ("bids", "asks", "words"),
        [([], [], "empty"), (BOOK["bids"], [], "no asks"), ([], BOOK["asks"], "no bids")],
    )
    def test_an_empty_book_or_an_empty_side_is_labeled(self, bids, asks, words):
        assert any(words in line for line in drawn(render.ladder({**BOOK, "bids": bids, "asks": asks})))

    def test_a_book_that_crosses_in_an_auction_has_one_row_for_each_price(self):
        book = {
            "book": "ACME",
            "log_index": 12,
            "bids": [["101.00", "4"], ["100.00", "10"], ["99.00", "1"]],
            "asks": [["98.50", "5"], ["100.00", "2"], ["102.00", "3"]],
            "status": "auction",
            "indication": {"price": "100.00", "quantity": "7", "imbalance_quantity": "7", "imbalance_side": "buy"},
        }
        lines = drawn(render.ladder(book))
        assert lines[0] == "ACME at log index 12, auction: 7 @ 100.00, imbalance 7 buy"
        rows = [[cell.strip() for cell in line.strip("│").split("│")][:3] for line in lines if line.startswith("│")]
        assert rows == [
            ["", "102.00", "3"],
            ["4", "101.00", ""],
            ["10", "100.00", "2"],
            ["1", "99.00", ""],
            ["", "98.50", "5"],
            ["", "crossed by 2.50", ""],
        ]

    def test_the_title_shows_a_halt_or_an_auction(self):
        lines = drawn(render.ladder({**BOOK, "status": "halted"}))
        assert lines[0] == "ACME at log index 12, halted"
        assert any("spread 1.50" in line for line in lines)
        nothing = {"quantity": "0", "imbalance_quantity": "0"}
        lines = drawn(render.ladder({**BOOK, "status": "auction", "indication": nothing}))
        assert lines[0] == "ACME at log index 12, auction: no price"


ORDER = {
    "order_id": 1,
    "account": "alice",
    "client_order_id": "a1",
    "symbol": "ACME",
    "side": "buy",
    "order_type": "limit",
    "time_in_force": "gtc",
    "price": "100.25",
    "quantity": "5",
    "filled_quantity": "2",
    "leaves_quantity": "3",
    "status": "open",
}


class TestOrders:
    def test_columns_that_no_order_needs_are_left_out(self):
        table = "\n".join(drawn(table_of(render.ORDERS, [ORDER])))
        for header in ("stop price", "display", "expires"):
            assert header not in table

    def test_stop_price_display_quantity_and_expiry_have_their_own_columns(self):
        stop = {**ORDER, "order_type": "stop", "stop_price": "99.50", "status": "untriggered"}
        iceberg = {**ORDER, "display_quantity": "2", "visible_quantity": "1"}
        expiring = {**ORDER, "time_in_force": "gtd", "expire_time": 1_796_054_400_000_000_000}
        del stop["price"]
        lines = drawn(table_of(render.ORDERS, [stop, iceberg, expiring]))
        headers, *rows = [
            [cell.strip() for cell in re.split("[│┃]", line)[1:-1]] for line in lines if line[:1] in ("│", "┃")
        ]
        cells = [dict(zip(headers, row, strict=True)) for row in rows]
        assert [row["stop price"] for row in cells] == ["99.50", "", ""]
        assert [row["price"] for row in cells] == ["", "100.25", "100.25"]
        assert [row["status"] for row in cells] == ["untriggered", "open", "open"]
        assert [row["display"] for row in cells] == ["", "2", ""]
        assert [row["expires (UTC)"] for row in cells] == ["", "", "2026-11-30 16:00:00.000000"]


INSTRUMENT = {
    "symbol": "ACME",
    "price_decimals": 2,
    "quantity_decimals": 0,
    "tick_size": "0.01",
    "lot_size": "1",
    "status": "trading",
}


class TestInstruments:
    def test_limit_columns_appear_only_if_an_instrument_has_limits(self):
        assert "band" not in "\n".join(drawn(table_of(render.INSTRUMENTS, [INSTRUMENT])))
        limits = {
            "min_quantity": "2",
            "max_quantity": "1000",
            "min_notional": "50.00",
            "price_band": "5.25",
            "market_protection": "2.50",
            "max_open_orders": 200,
            "self_trade_prevention": "cancel_oldest",
        }
        lines = drawn(table_of(render.INSTRUMENTS, [INSTRUMENT, {**INSTRUMENT, **limits, "status": "auction"}]))
        (row,) = (line for line in lines if "auction" in line)
        assert all(str(value) in row for value in limits.values())


TRADE = {
    "trade_id": 7,
    "price": "100.25",
    "quantity": "2",
    "maker_order_id": 1,
    "taker_order_id": 2,
    "taker_side": "buy",
    "log_index": 12,
    "timestamp": 0,
}


def test_auction_trades_are_marked_in_the_trades_table():
    lines = drawn(table_of(render.TRADES, [TRADE, {**TRADE, "trade_id": 8, "auction": True}]))
    assert ["auction" in line for line in lines if "100.25" in line] == [False, True]


class TestEventLine:
    def test_a_trade_line_shows_quantity_price_maker_and_taker(self):
        trade = {"event": "trade", "symbol": "ACME", "log_index": 12, "price": "100.25", "quantity": "2"}
        maker = {"maker_client_order_id": "b1", "maker_account": "bob"}
        taker = {"taker_client_order_id": "a1", "taker_account": "alice", "taker_side": "buy"}
        line = render.event_line(trade | maker | taker)
        assert line == "#12 trade ACME 2 @ 100.25, maker b1 of bob, taker a1 of alice (buy)"

        assert render.event_line(trade | maker | taker | {"auction": True}) == f"{line}, in the auction"
        # Whose key is not for the other side's account learns its order id alone.
        line = render.event_line(trade | taker | {"maker_order_id": 7, "taker_order_id": 8})
        assert line == "#12 trade ACME 2 @ 100.25, maker order 7, taker a1 of alice (buy)"

    def test_a_key_event_line_shows_the_id_role_and_name(self):
        key = {"key_id": "key00001", "name": "desk", "role": "trade", "accounts": ["alice"], "log_index": 12}
        assert render.event_line({"event": "key_created", **key}) == "#12 key created key00001 trade desk"
        refused = {
            **key,
            "event": "key_rejected",
            "status": "rejected",
            "reason": "key_exists",
            "detail": "make another",
        }
        assert render.event_line(refused) == "#12 key rejected key00001 trade desk (key_exists: make another)"

    @pytest.mark.parametrize(
        ("event", "line"),
        [
            (
                {"event": "indicative_changed", "price": "100.25", "quantity": "5", "imbalance_quantity": "2"}
                | {"imbalance_side": "buy"},
                "#12 indicative changed ACME 5 @ 100.25, imbalance 2 buy",
            ),
            (
                {"event": "indicative_changed", "quantity": "0", "imbalance_quantity": "0"},
                "#12 indicative changed ACME no price",
            ),
            (
                {"event": "auction_uncrossed", "price": "100.25", "quantity": "5", "imbalance_quantity": "0"},
                "#12 auction uncrossed ACME 5 @ 100.25",
            ),
            (
                {"event": "status_changed", "tick_size": "0.01", "status": "auction", "reason": "volatility"},
                "#12 status changed ACME auction (volatility)",
            ),
            (
                {"event": "status_rejected", "requested_status": "trading", "status": "rejected"}
                | {"reason": "not_in_auction"},
                "#12 status rejected ACME to trading (not_in_auction)",
            ),
            (
                ORDER
                | {"event": "order_accepted", "order_type": "stop", "price": None, "stop_price": "99.50"}
                | {"status": "untriggered"},
                "#12 order accepted ACME a1 buy 5 @ market stop 99.50 leaves 3 untriggered",
            ),
            (
                ORDER | {"event": "order_triggered", "order_type": "stop_limit", "stop_price": "99.50"},
                "#12 order triggered ACME a1 buy 5 @ 100.25 stop 99.50 leaves 3 open",
            ),
            (
                ORDER
                | {"event": "order_restated", "display_quantity": "2", "visible_quantity": "1"}
                | {"reason": "iceberg_refresh"},
                "#12 order restated ACME a1 buy 5 @ 100.25 displays 2 leaves 3 open (iceberg_refresh)",
            ),
            (
                ORDER
                | {"event": "order_canceled", "status": "canceled", "reason": "self_trade"}
                | {"prevented_by_order_id": 9},
                "#12 order canceled ACME a1 buy 5 @ 100.25 leaves 3 (self_trade: prevented by order 9)",
            ),
            (
                ORDER | {"event": "order_canceled", "status": "expired", "reason": "expired"},
                "#12 order canceled ACME a1 buy 5 @ 100.25 leaves 3 expired (expired)",
            ),
        ],
    )
    def test_auction_status_and_order_events_each_have_a_one_line_form(self, event, line):
        assert render.event_line({"symbol": "ACME", "log_index": 12, **event}) == line

    def test_a_rejection_without_a_log_index_shows_its_input_line(self):
        refusal = {"event": "command_rejected", "reason": "malformed", "detail": "no JSON", "line": 7}
        assert render.event_line(refusal) == "command rejected (malformed: no JSON) on line 7"

    @pytest.mark.parametrize(
        ("event", "line"),
        [
            ({"event": "order_rejected", "status": "rejected", "reason": "fok"}, "order rejected (fok)"),
            (
                {"event": "order_rejected", "status": "rejected", "reason": "fok", "duplicate": True},
                "order rejected (fok) (duplicate: refused before)",
            ),
            (
                {"event": "order_accepted", "status": "filled", "duplicate": True},
                "order accepted filled (duplicate: this is how it stands now)",
            ),
            (
                {"event": "transferred", "op": "deposit", "account": "bob", "amount": "5", "duplicate": True},
                "deposit bob 5 (duplicate: it counts once)",
            ),
            (
                {"event": "account_changed", "account": "bob", "status": "active", "cancel_at": 1_340_285_400 * 10**9},
                "account changed bob active (all orders are canceled at 2012-06-21 13:30:00 UTC)",
            ),
            ({"event": "order_accepted", "order_type": "market", "quantity": "4"}, "order accepted 4 @ market"),
            ({"event": "replace_rejected", "quantity": "4"}, "replace rejected 4"),
            ({"event": "replace_rejected", "price": "99.5"}, "replace rejected @ 99.5"),
        ],
    )
    def test_a_line_omits_missing_fields_and_repeats_no_information(self, event, line):
        assert render.event_line(event) == line


class TestReport:
    def test_a_rejected_line_of_a_file_is_shown_with_its_reason(self):
        report = {"status": "rejected", "reason": "malformed", "detail": "no JSON", "line": 3, "events": []}
        assert render.report_line(report) == "rejected  command rejected (malformed: no JSON) on line 3"

    def test_a_forbidden_report_shows_its_reason(self):
        """It has no place in the log, and so no events that would tell."""
        refused = {"status": "rejected", "reason": "forbidden", "detail": "this key is for bob", "order": None}
        nowhere = {"origin": None, "origin_sequence": None, "log_index": None, "events": []}
        (line,) = render.report_view({**refused, **nowhere}).renderables
        assert line.plain == "rejected: forbidden: this key is for bob"

    def test_a_pending_report_shows_the_url_to_poll(self):
        report = {"status": "pending", "origin": "n1.1", "origin_sequence": 4, "next": "/v1/submissions/n1.1/4"}
        (_, where) = render.report_view({**report, "log_index": None, "order": None, "events": []}).renderables
        assert where.plain.strip() == "ask again at /v1/submissions/n1.1/4"

    def test_a_truncated_report_links_to_the_omitted_events(self):
        omitted = {"trades": "/v1/trades?x", "ended_orders": "/v1/orders?x"}
        report = {"status": "accepted", "events": [{"event": "ticked"}], "omitted": omitted}
        words = "more events are omitted; see the trades at /v1/trades?x, and the orders at /v1/orders?x"
        assert render.report_view(report).renderables[-1].plain.strip() == words
        assert render.report_line(report).endswith(words)


def test_the_verify_table_gives_a_short_reason_for_a_node_that_was_not_compared():
    nodes = (NodeDigests("n1", "http://n1", 7, "ab"), NodeDigests("n2", "http://n2", problem="it is gone; start it"))
    lines = drawn(render.verification_table(judge(7, nodes)))
    assert lines[0] == "not compared, at log index 7"
    assert "alone" in next(line for line in lines if "n1" in line)
    row = next(line for line in lines if "n2" in line)
    assert "it is gone" in row
    assert "start it" not in row


def test_a_time_is_shown_in_utc_without_loss():
    assert utc_time(1_340_285_400_000_001_999) == "2012-06-21 13:30:00.000001"


def test_releases_with_the_same_version_are_distinguished_by_feature_level():
    nodes = [{"release": "0.3.0", "newest_level": 4}, {"release": "0.3.0", "newest_level": 5}, {"release": None}]
    assert [render.release_text(node) for node in nodes] == ["0.3.0 (level 4)", "0.3.0 (level 5)", ""]
    nodes = [{**node, "id": f"n{number}", "reachable": True} for number, node in enumerate(nodes, 1)]
    cluster = {"quorum": True, "leader": "n1", "feature_level": 4}
    (sentence,) = advice({**cluster, "nodes": nodes}, {})
    assert "n1 runs 0.3.0 (level 4), n2 runs 0.3.0 (level 5);" in sentence
    assert advice({**cluster, "nodes": nodes[:1]}, {}) == []


def test_the_cluster_table_shows_no_quorum_and_leaves_unknown_values_blank():
    unknown = dict.fromkeys(("role", "term", "commit_index", "applied_index", "digest", "lag"))
    cluster = {
        "name": "local-3",
        "leader": None,
        "quorum": False,
        "nodes": [{"id": "n2", "api_address": "127.0.0.1:8102", "reachable": False, **unknown}],
    }
    lines = drawn(render.cluster_table(cluster))
    assert lines[0] == "local-3: NO QUORUM"
    (row,) = (line for line in lines if "n2" in line)
    assert "no" in row
    assert "None" not in row


PRICE, QUANTITY = "100000.12345678", "123456789012"
LONG_ORDER = {**ORDER, "price": PRICE, "quantity": QUANTITY, "filled_quantity": QUANTITY, "stop_price": PRICE}
NODE = {"id": "n1", "role": "leader", "term": 12, "commit_index": 123_456_789, "applied_index": 123_456_789, "lag": 0}
CLUSTER = {
    "name": "local-3",
    "leader": "n1",
    "quorum": True,
    "nodes": [{**NODE, "digest": "0123456789abcdef", "api_address": "exchange-1.example.com:8101", "reachable": True}],
}


class TestInNarrowTerminals:
    @pytest.mark.parametrize("width", [60, 80, 120])
    @pytest.mark.parametrize(
        ("table", "always"),
        [
            (table_of(render.ORDERS, [LONG_ORDER]), (PRICE, QUANTITY)),
            (
                table_of(render.TRADES, [{**TRADE, "price": PRICE, "quantity": QUANTITY}]),
                (PRICE, QUANTITY),
            ),
            (render.ladder({**BOOK, "bids": [[PRICE, QUANTITY]], "asks": [[PRICE, QUANTITY]]}), (PRICE, QUANTITY)),
            (
                table_of(render.INSTRUMENTS, [{**INSTRUMENT, "tick_size": "0.00000001"}]),
                ("0.00000001", "trading"),
            ),
            (render.cluster_table(CLUSTER), ("leader", "yes")),
        ],
        ids=["orders", "trades", "book", "instruments", "cluster"],
    )
    def test_columns_are_dropped_instead_of_truncating_values(self, table, always, width):
        lines = drawn(table, width)
        assert max(map(len, lines)) <= width
        assert "…" not in "".join(lines)
        (row, *_) = (line for line in lines if line.startswith("│"))
        assert all(f" {value} " in row for value in always)

    def test_a_tiny_spread_is_shown_without_an_exponent(self):
        book = {**BOOK, "bids": [["1.00000001", "5"]], "asks": [["1.00000002", "5"]]}
        assert any("spread 0.00000001 " in line for line in drawn(render.ladder(book)))

    def test_hidden_columns_are_listed_below_the_table(self):
        assert drawn(table_of(render.ORDERS, [ORDER]), 120)[-1].startswith("└"), "all columns fit"
        assert "hidden: account, client order id" in "\n".join(drawn(table_of(render.ORDERS, [LONG_ORDER]), 60))

    def test_a_long_client_order_id_column_is_dropped_before_the_filled_column(self):
        *table, hidden = drawn(table_of(render.ORDERS, [{**ORDER, "client_order_id": "f" * 32}]), 110)
        assert "filled" in "".join(table)
        assert "client order id" in hidden


@pytest.mark.parametrize("text", ["desk:a:1", "data[old]", "[/b]"])
def test_a_users_text_in_a_title_or_beside_a_spinner_is_not_read_as_markup(capsys, monkeypatch, text):
    for screen in console(), error_console():
        screen.print(facts(text, {"a long enough name": "and a value"}))
    assert all(text in printed for printed in capsys.readouterr())
    monkeypatch.setattr("sys.stderr.isatty", lambda: True)
    assert spinner(text).renderable.text.plain == text


def test_an_end_that_is_still_to_come_is_in_the_present_tense():
    instrument = {"symbol": "ACME", "next_step": {"status": "ended", "time": 1893456000 * 10**9}}
    assert "ends at 2030-01-01" in "".join(drawn(table_of(render.INSTRUMENTS, [instrument])))


def test_the_details_of_an_act_have_no_python_values():
    event = {"hold": {"account": "ann", "log_index": 3}, "captured": True, "accounts": ["a", "b"], "legs": [{"n": 1}]}
    shown = "".join(drawn(table_of(acts.ACTS, [{"action": "payment", "event": event}])))
    assert "hold=(account=ann) captured=true accounts=a, b legs=(n=1)" in shown


@pytest.mark.parametrize("key_id", ["k" * 16, "k" * 32])
def test_the_senders_of_an_order_fit_80_columns_without_a_broken_word(key_id):
    act = {"action": "replace", "timestamp": 0, "order_id": 7, "key": "known", "key_id": key_id}
    shown = " ".join(drawn(table_of(acts.SENT_BY, [{**act, "for_all_accounts": True}]), 80))
    assert {"action", "replace", "order", "00:00:00.000000", key_id, "accounts)"} <= {*shown.split()}
