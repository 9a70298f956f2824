"""`raftbook top`: what is made of a node's answers, and the screen, driven by its keys against running nodes."""

import json

import pytest
from textual.widgets import DataTable, Static
from typer.testing import CliRunner

from cli.display.rate import Rate
from cli.extras.top.app import MARKET_COLUMNS, BookScreen, HelpScreen, TopApp, fitting, rate_text
from cli.extras.top.source import Source, disagreeing
from cli.main import app
from raftbook.client import RaftbookClient
from raftbook.serving.process.node_app import NodeApp
from tests.cli.served_node import served_node
from tests.client.commands import new, numbered
from tests.client.two_nodes import two_nodes
from tests.support.memory_node import MemoryNode
from tests.support.sample_orders import ACME, sell
from tests.support.server import serve
from tests.support.waiting import until

OMEGA = {"symbol": "OMEGA", "price_decimals": 0, "quantity_decimals": 0}


class TestRates:
    def test_a_rate_is_the_counter_increase_per_second_over_the_window(self):
        rate = Rate(window_s=2.0)
        for second, value in enumerate([100, 110, 130, 160]):
            rate.read(value, float(second))
        assert rate.per_s == (160 - 110) / 2
        assert list(rate.history) == [10.0, 15.0, 25.0]

    def test_a_rate_is_zero_until_there_are_two_readings_at_different_times(self):
        rate = Rate()
        assert rate.per_s == 0.0
        rate.read(5, 1.0)
        rate.read(9, 1.0)
        assert rate.per_s == 0.0

    def test_a_rate_restarts_when_the_counter_resets(self):
        rate = Rate()
        for second, value in enumerate([1_000, 1_010, 3, 5]):
            rate.read(value, float(second))
        assert rate.per_s == 2.0

    @pytest.mark.parametrize(
        ("per_s", "text"), [(0.0, "·"), (0.04, "·"), (0.5, "0.5"), (99.94, "99.9"), (1234.5, "1,234")]
    )
    def test_a_rate_is_rounded_for_display(self, per_s, text):
        assert rate_text(per_s) == text


class TestOverview:
    def test_nodes_disagree_where_their_digests_differ_at_one_index(self):
        def node(node_id, index, digest):
            return {"id": node_id, "digest_index": index, "digest": digest}

        assert disagreeing([node("n1", 7, "a"), node("n2", 7, "a"), node("n3", 8, "b"), node("n4", None, None)]) == []
        assert disagreeing([node("n1", 7, "a"), node("n2", 7, "b"), node("n3", 8, "b")]) == ["n1", "n2"]

    def test_rates_continue_after_switching_to_another_node(self):
        nodes = [{"id": f"n{number}", "api_address": f"h:{number}", "digest_index": None} for number in (1, 2)]
        source = Source(None)

        def tickers(total, sequence, trade_count):
            acme = {"symbol": "ACME", "sequence": sequence, "day": {"trade_count": trade_count}}
            totals = {"orders_accepted": total, "trades_executed": total, "submissions_executed": 2 * total}
            return {"log_index": 9, "timestamp": 0, "tickers": [acme], **totals}

        source.overview("http://h:1", {"nodes": nodes}, tickers(100, 50, 10), 10.0)
        second = source.overview("http://h:2", {"nodes": nodes}, tickers(150, 90, 14), 11.0)
        assert (second["node"], second["per_s"]) == ("n2", {"orders": 50.0, "trades": 50.0, "submissions": 100.0})
        assert (second["markets"][0]["events_per_s"], second["markets"][0]["trades_per_s"]) == (40.0, 4.0)

    @pytest.mark.parametrize("width", range(60, 161, 10))
    def test_columns_are_as_wide_as_their_values_and_fit_into_every_terminal(self, width):
        borders, padding, scrollbar = 2, 2, 1
        best = ["100000.12345678", "123456789012"]
        ticker = {"symbol": "ACME", "status": "trading", "resting_orders": 1, "best_bid": best, "best_ask": best}
        shown = fitting(MARKET_COLUMNS, [{**ticker, "trades_per_s": 0.0, "events_per_s": 0.0}], width)
        assert sum(column.width + padding for column in shown) + borders + scrollbar <= width
        widths = {column.header: column.width for column in shown}
        assert (widths["bid"], widths["ask"]) == (15, 15)
        assert widths.get("size", 12) == 12
        assert ("size" in widths) == (width >= 130), "what matters less is left out first"


# ---------------------------------------------------------------- the screen


def rows(app, table):
    found = app.screen_stack[0].query_one(table, DataTable)
    return [[str(cell).strip() for cell in found.get_row_at(number)] for number in range(found.row_count)]


def text(app, widget):
    return str(app.screen.query_one(widget, Static).render())


@pytest.mark.parametrize("size", [(80, 24), (150, 50)], ids=["small", "large"])
async def test_the_screen_shows_nodes_and_markets_and_updates_live(size):
    async with serve(NodeApp(MemoryNode())) as url, RaftbookClient(url) as client:
        await client.add_instrument(ACME)
        await client.add_instrument(OMEGA)
        await client.submit_many([*numbered(3), {"op": "new", **sell("b1", quantity="2")}])
        top = TopApp(Source(client.at(url)), interval_s=0.02)
        async with top.run_test(size=size) as pilot:
            await until(lambda: rows(top, "#markets"), pause=pilot.pause)
            assert "leader n1" in text(top, "#head")
            assert rows(top, "#nodes")[0][:2] == ["n1", "★ leader"]
            acme, omega = rows(top, "#markets")
            assert (acme[0], acme[-1], omega[0], omega[-1]) == ("ACME", "3", "OMEGA", "0")
            assert ("13" in acme) == (size[0] > 100), "a wide terminal shows the size at the best bid"
            for table in ("#nodes", "#markets"):
                widget = top.query_one(table, DataTable)
                assert widget.virtual_size.width <= widget.size.width, "nothing is cut off"

            await client.submit(new("a9", price="100.30"))
            await until(lambda: "100.30" in rows(top, "#markets")[0], pause=pilot.pause)


async def test_top_switches_to_another_node_when_its_node_dies():
    async with two_nodes() as nodes, RaftbookClient(nodes.first) as client:
        await client.add_instrument(ACME)
        top = TopApp(Source(client), interval_s=0.02)
        async with top.run_test() as pilot:
            await until(lambda: rows(top, "#markets"), pause=pilot.pause)
            assert "seen by n1" in text(top, "#head")
            nodes.kill_first()
            await until(lambda: "seen by n2" in text(top, "#head"), pause=pilot.pause)
            assert "n1 does not answer or cannot reach the majority; continued at n2" in text(top, "#notice")


async def test_top_shows_a_notice_and_keeps_the_last_data_if_no_node_answers():
    async with two_nodes() as nodes, RaftbookClient(nodes.first) as client:
        await client.add_instrument(ACME)
        top = TopApp(Source(client.at(nodes.first)), interval_s=0.02)
        async with top.run_test() as pilot:
            await until(lambda: rows(top, "#markets"), pause=pilot.pause)
            nodes.kill_first()
            await until(lambda: "no node answers" in text(top, "#notice"), pause=pilot.pause)
            assert rows(top, "#markets"), "what was told last is still to be seen"


async def test_top_leaves_a_stale_node_and_marks_prices_stale_if_all_nodes_are_stale():
    async with two_nodes() as nodes, RaftbookClient(nodes.first) as client:
        await client.add_instrument(ACME)
        top = TopApp(Source(client), interval_s=0.02)
        async with top.run_test() as pilot:
            await until(lambda: "seen by n1" in text(top, "#head"), pause=pilot.pause)
            nodes.views[0].stale_since = 3_661 * 10**9
            await until(lambda: "seen by n2" in text(top, "#head"), pause=pilot.pause)
            assert "STALE" not in text(top, "#head")
            nodes.views[1].stale_since = 3_661 * 10**9
            await until(lambda: "STALE since 01:01:01 UTC" in text(top, "#head"), pause=pilot.pause)
            assert rows(top, "#markets"), "the last prices are still to be seen"


@pytest.mark.system
async def test_keyboard_shortcuts_sort_pause_show_help_open_a_book_and_quit():
    async with two_nodes() as nodes, RaftbookClient(nodes.second) as client:
        await client.add_instrument(OMEGA)
        await client.add_instrument(ACME)
        await client.submit_many(numbered(3))
        # After each key, the pilot waits until the application rests, as it does between two readings.
        top = TopApp(Source(client), interval_s=0.2)
        async with top.run_test(size=(100, 30)) as pilot:
            await until(lambda: rows(top, "#markets"), pause=pilot.pause)
            assert [row[0] for row in rows(top, "#markets")] == ["OMEGA", "ACME"]
            await pilot.press("s", "s", "s")
            assert [row[0] for row in rows(top, "#markets")] == ["ACME", "OMEGA"], "the most resting orders first"

            await pilot.press("question_mark")
            assert isinstance(top.screen, HelpScreen)
            await pilot.press("escape")

            await pilot.press("p")
            assert "PAUSED" in text(top, "#head")
            await pilot.press("p")

            await pilot.press("enter")
            await until(lambda: isinstance(top.screen, BookScreen), pause=pilot.pause)
            await until(lambda: "100.25" in shown_ladder(top), pause=pilot.pause)
            await client.submit(new("a9", price="100.27"))
            await until(lambda: "100.27" in shown_ladder(top), pause=pilot.pause)
            await pilot.press("escape", "down", "enter")
            await until(lambda: isinstance(top.screen, BookScreen) and "OMEGA" in shown_ladder(top), pause=pilot.pause)
            await pilot.press("escape", "q")
        assert top.return_code == 0


def shown_ladder(app):
    """The text of the whole screen."""
    return "\n".join("".join(segment.text for segment in strip) for strip in app.screen._compositor.render_strips())


class TestTheCommand:
    def run(self, *arguments, **variables):
        return CliRunner().invoke(app, ["top", *arguments], env=variables)

    def test_without_a_terminal_top_prints_one_json_snapshot(self):
        with served_node(new("a1")) as url:
            result = self.run("--interval", "0.01", RAFTBOOK_URL=url)
        assert result.exit_code == 0, result.stderr
        snapshot = json.loads(result.stdout)
        assert (snapshot["markets"][0]["symbol"], snapshot["markets"][0]["best_bid"]) == ("ACME", ["100.25", "5"])
        assert snapshot["totals"] == {"orders": 1, "trades": 0, "submissions": 5}
        assert set(snapshot["per_s"]) == {"orders", "trades", "submissions"}

    def test_top_exits_with_1_if_no_node_answers(self):
        result = self.run("--output", "table", RAFTBOOK_URL="http://127.0.0.1:1")
        assert (result.exit_code, result.stdout) == (1, "")
        assert "no node answers at http://127.0.0.1:1" in result.stderr
