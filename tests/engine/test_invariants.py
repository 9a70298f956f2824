"""What always holds of an exchange: `check` knows each of its invariants, and each is seen to break."""

import ast
import re
from functools import partial
from pathlib import Path

import pytest

from raftbook.engine import (
    CancelAll,
    CancelOrder,
    Entry,
    Exchange,
    FeeAsset,
    HoldRecord,
    HoldStatus,
    Number,
    OrderStatus,
    OrderType,
    Reason,
    Run,
    Side,
    TimeInForce,
    TradingStatus,
)
from raftbook.engine.book.order import OrderList
from raftbook.engine.book.terms import Tail, tail_with
from raftbook.engine.snapshots import invariants
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.records import AccountRecord, AdjustmentRecord, NodeRecord, Wording
from raftbook.vocabulary.types import DAY_NS, AdjustmentType
from tests.engine.exchanges import (
    backed_exchange,
    change_closed_order,
    exchange_after,
    listed_exchange,
    rich_exchange,
    trading_exchange,
    venue_exchange,
)

SHARED = "exchange.feature_level = 4; f = exchange.references"
LEDGER = "exchange.feature_level = 9; f = exchange.references"
SOURCES = [Path(invariants.__file__).with_name(name) for name in ("invariants.py", "money_invariants.py")]


class TestInvariantCheck:
    """Each of these states is broken in one way, and `check` says in which."""

    @pytest.mark.parametrize(
        ("broken", "invariant"),
        [
            ("best_bid.quantity += 1", "sums are those over its orders"),
            ("best_bid.order_count += 1", "sums are those over its orders"),
            ("best_bid.tail = best_bid.head", "tail is its last order"),
            ("best_bid.head.next.previous = None", "linked both ways"),
            ("best_bid.head.level = book.asks.best", "linked both ways"),
            ("best_bid.head.filled_quantity += 1", "quantity = filled"),
            ("best_bid.head.leaves_quantity -= 1", "a live order has leaves, nothing canceled"),
            ("best_bid.head.notional = 0", "a notional comes from trades"),
            ("best_bid.head.status = OrderStatus.FILLED", "a closed order is kept as bytes, and no other"),
            ("change('bob', 's2', filled_quantity=1)", "a filled order is filled"),
            ("best_bid.head.time_in_force = TimeInForce.IOC", "ioc orders wait for an uncross only"),
            ("best_bid.head.price = 99", "waits at its own price"),
            ("best_bid.price = 99", "the rank is the signed price"),
            ("book.bids.best = None", "the tree has all levels, from the best one on"),
            ("book.bids.add_level(PriceLevel(98, -1, book.recorder))", "no empty level remains"),
            ("book.bids.tree.add(PriceLevel(97, -1, book.recorder))", "the tree has all levels"),
            ("best_bid.better = best_bid", "the levels are linked both ways"),
            ("best_bid.parent = None", "the tree finds each level by its rank"),
            ("book.bids.tree.root.total += 1", "a branch of the tree has the total of its levels"),
            ("book.bids.remove(best_bid.head)", "a live order waits somewhere"),
            ("book.asks.best.price = book.asks.best.rank = 100", "a level is found under its price"),
            ("registry.last_order_id = 1", "order ids rise and none repeats"),
            ("registry.orders.pop(1)", "found under its id"),
            ("registry.last_order_id = 9; registry.orders[9] = registry.orders[1]", "found under its own id"),
            ("book.listing.closed_net_quantity += 1", "bought = sold"),
            ("registry.closed.queues['bob'].clear()", "every closed order waits to be forgotten"),
            ("registry.closed.by_account['dave'] = registry.closed.of('dave')", "listed where it has closed orders"),
            (
                "registry.accounts['bob'].closed_orders[b'x'] = registry.accounts['bob'].closed_orders.pop(b's2')",
                "found under its account and its client order id",
            ),
            ("registry.accounts['bob'].closed_orders = registry.closed.of('dave')", "it knows its closed orders"),
            ("registry.closed.kept = 0", "bounded memory"),
            ("exchange.live_books.clear()", "a book is live until it has ended"),
            ("exchange.catalog.contracts.update(exchange.live_books)", "the live contracts are indexed"),
            ("exchange.books['ACME'].kept_until = 1", "no live book waits to be archived"),
            ("exchange.catalog.waiting.append((0, 0, 'ACME'))", "each ended book waits to be archived"),
            ("exchange.watermarks['n1.1'] = 0", "an origin is known from its first"),
            (
                "from raftbook.engine.state.senders import SenderRow; exchange.senders.rows[7] = SenderRow(7, 0, 0)",
                "a sender is known from its first number",
            ),
            ("exchange.writer.ticked()", "no event is left over"),
            ("book.sequence = 0", "the first event is the instrument's own"),
            ("refused.by_id['carol', b'x'] = {None: None}", "found under its client order id"),
            ("refused.accounts['alice'].move_to_end(2)", "listed oldest first"),
            ("refused.accounts['carol'] = refused.accounts['bob']", "found under its account"),
            ("refused.accounts['bob'].clear()", "a bounded memory of refusals, none empty"),
            ("refused.accounts['bob'][1].not_after = 95", "listed by its expiry"),
            ("exchange.writer.time = 81", "forgotten when its time has passed"),
            ("refused.accounts['alice'].popitem()", "every refusal is listed by its expiry"),
            ("del refused.accounts['bob']", "every refusal is listed by its expiry"),
            ("book.standing.add(1, 7)", "the last trade stands"),
            ("book.standing.add(1, 0); book.standing.add(2, book.last_trade)", "standing trades have valid prices"),
            ("book.new_stops = {}", "only a correction pauses stops"),
            ("exchange.adjustments.previous_trades[2] = 1, 5", "is linked to an earlier one"),
        ],
    )
    def test_the_invariant_check_detects_corrupt_orders_and_books(self, broken, invariant):
        from raftbook.engine.book.price_level import PriceLevel  # noqa: PLC0415 - names for the broken statements
        from raftbook.vocabulary.types import OrderStatus  # noqa: PLC0415

        exchange = trading_exchange()
        exchange.check()
        book = exchange.books["ACME"]
        names = {
            "exchange": exchange,
            "registry": exchange.registry,
            "book": book,
            "best_bid": book.bids.best,
            "refused": exchange.refused_orders,
            "change": partial(change_closed_order, exchange.registry),
            "OrderStatus": OrderStatus,
            "TimeInForce": TimeInForce,
            "PriceLevel": PriceLevel,
        }
        exec(broken, names)
        with pytest.raises(AssertionError, match=f"broken invariant: .*{invariant}"):
            exchange.check()

    @pytest.mark.parametrize(
        ("broken", "invariant"),
        [
            # Terms.
            ("order('alice', 'plain').price = NONE", "a price is a limit order's"),
            ("order('alice', 'stop').price = 90", "a price is a limit order's"),
            ("order('alice', 'stop').stop_price = NONE", "a stop price is a stop's"),
            ("order('alice', 'plain').stop_price = 90", "a stop price is a stop's"),
            ("order('alice', 'plain').expire_time = DAY_NS", "a day or gtd order expires, no other does"),
            ("order('carol', 'gtd').expire_time = NONE", "a day or gtd order expires, no other does"),
            ("order('bob', 'day').expire_time += 1", "a day ends at midnight"),
            ("order('alice', 'stop').display_quantity = 2", "only an order that may rest shows a part"),
            ("order('carol', 'stop').post_only = True", "only a limit order that may rest is post_only"),
            ("order('bob', 'call-3').post_only = True", "only a limit order that may rest is post_only"),
            ("order('carol', 'stop').stop_price = 0", "prices and the tip are positive"),
            ("order('alice', 'iceberg').display_quantity = 0", "prices and the tip are positive"),
            ("order('carol', 'stop').quantity = order('carol', 'stop').leaves_quantity = 2**62", "the notional fits"),
            ("order('alice', 'dark').price = 101", "prices are on the tick"),
            ("order('alice', 'dark').quantity = order('alice', 'dark').leaves_quantity = 6", "multiples of the lot"),
            ("order('alice', 'stop').tail = Tail({'peg': 1})", "its type allows the fields of its tail"),
            ("order('alice', 'plain').tail = Tail({'peg': 1})", "the feature level has the fields of its tail"),
            # Hidden quantity.
            ("order('alice', 'iceberg').hidden_quantity = -1", "what is hidden is part of the leaves"),
            ("order('alice', 'iceberg').hidden_quantity = 17", "what is hidden is part of the leaves"),
            ("order('alice', 'iceberg').hidden_quantity = 16", "a waiting order shows something"),
            ("order('alice', 'iceberg').hidden_quantity = 11", "an iceberg shows no more than its tip"),
            ("order('alice', 'iceberg').hidden_quantity = 13", "the sums are those over its orders"),
            ("order('alice', 'iceberg').display_quantity = NONE", "only an iceberg hides a part"),
            ("order('alice', 'plain').hidden_quantity = 1", "only an iceberg hides a part"),
            ("hide(order('carol', 'stop'))", "an untriggered stop hides nothing"),
            ("acme.bids.best.total += 1", "the sums are those over its orders"),
            ("acme.bids.best.total = 2**63", "what rests at one price fits 64 bits"),
            # Stops.
            ("acme.stops_above.best.head.status = OrderStatus.OPEN", "an untriggered stop waits at its stop price"),
            (
                "order('alice', 'plain').status = OrderStatus.UNTRIGGERED",
                "only a stop that has not traded is untriggered",
            ),
            ("order('bob', 'call-8').side = Side.SELL", "an untriggered stop waits at its stop price"),
            ("order('carol', 'call-7').status = OrderStatus.UNTRIGGERED", "an order in the book is open"),
            ("order('alice', 'stop').arrival = 9", "stops wait in the order of their arrival"),
            ("acme.last_arrival = 0", "stops are counted as they arrive"),
            ("acme.last_trade = 115", "no stop waits whose condition holds"),
            ("call.last_trade = 111", "no stop waits whose condition holds"),
            ("acme.stops_below.best = None", "the tree has all levels"),
            ("acme.stops_below.best.order_count += 1", "the sums are those over its orders"),
            ("acme.stops_above.remove(acme.stops_above.best.head)", "a live order waits somewhere"),
            ("acme.last_trade = 0", "the last price is positive"),
            # Expiries.
            (
                "registry.expiries.discard(order('carol', 'gtd'))",
                "the expiries are those of the live orders that expire",
            ),
            ("order('carol', 'gtd').expire_time += 1", "listed by its expiry"),
            ("exchange.writer.time += 100", "ended when its time had come"),
            (
                "registry.expiries.add(exchange.closed_order(registry.closed.find('carol', b'gone')))",
                "the expiries are those of the live orders that expire",
            ),
            # Auctions.
            ("exchange.writer.auctions.clear()", "the auctions are the books in auction"),
            ("exchange.writer.auctions['ACME'] = acme", "the auctions are the books in auction"),
            ("acme.indication = call.indication", "what was told of the auction is true"),
            ("dark.indication = call.indication", "what was told of the auction is true"),
            ("call.until_uncross.clear()", "ioc orders wait for an uncross only"),
            ("call.until_uncross[1] = order('bob', 'call-2')", "ioc orders wait for an uncross only"),
            ("call.phase = TradingStatus.TRADING", "while trading, market orders and ioc are gone"),
            ("cancel('carol'); call.phase = TradingStatus.TRADING", "while trading, market orders and ioc are gone"),
            ("cancel('carol', 'call-3'); call.phase = TradingStatus.TRADING", "the best bid is below the best ask"),
            ("call.bids.unpriced.quantity += 1", "the sums are those over its orders"),
            ("call.bids.unpriced.tail = call.bids.unpriced.head", "the queue's tail is its last order"),
            ("call.bids.unpriced.head.price = 100", "a price is a limit order's"),
            # Where orders are listed.
            ("order('alice', 'plain').quantity = 0", "the quantity is positive"),
            ("order('alice', 'plain').filled_quantity = -1", "no quantity is negative"),
            ("order('alice', 'stop').time_in_force = TimeInForce.FOK", "no stop is fok"),
            ("order('alice', 'plain').time_in_force = TimeInForce.FOK", "a fok never waits"),
            (
                "change('carol', 'gone', status=OrderStatus.REJECTED)",
                "a known order is live, filled, canceled or expired",
            ),
            ("change('carol', 'canceled', status=OrderStatus.EXPIRED)", "only an order that expires is expired"),
            ("change('carol', 'canceled', leaves_quantity=1)", "a canceled order has no leaves"),
            ("dark.bids.remove(dark_order); dark_order.level = acme.bids.best", "every live order waits in its book"),
            ("dark_order.listing = call.listing", "a waiting order is of this instrument"),
            ("dark_order.listing = type(dark.listing)(dark.instrument)", "every order belongs to a known instrument"),
            ("alice.open_orders.pop(b'dark')", "every order is listed by its account"),
            ("alice.open_orders.pop(b'dark'); registry.orders.pop(14)", "a waiting order is registered"),
            ("registry.accounts['dave'] = alice", "an account is found under its own name"),
            ("alice.closed_orders[b'dark'] = alice.closed_orders[b'first']", "unique among open and remembered orders"),
            ("alice.open_orders[b'iceberg'] = alice.open_orders.pop(b'iceberg')", "open orders are in order-id order"),
            ("call.asks.level_at(104).rank = 1", "levels are sorted by rank"),
            # Refusals.
            ("refusal.reason = Reason.SUBMISSION_EXPIRED", "only what a copy could overturn"),
            ("by_id['bob', b'day'] = by_id.pop(('bob', b'refused'))", "an order's or has refusals, not both"),
            (
                (
                    "refusal.content = refusal.content._replace(not_after=1);"
                    "by_id['bob', b'refused'] = {refusal.content: refusal}"
                ),
                "the content is what copies have in common",
            ),
            # Groups and counts of live orders.
            ("limit_acme(1)", "no more live orders than allowed"),
            ("alice.in_books['ACME'].count += 1", "its live orders are counted in each instrument"),
            ("alice.in_books['ACME'].trailing_count += 1", "its live orders are counted in each instrument"),
            ("dark_order.group = order('alice', 'plain').group", "its group is of its account, instrument and side"),
            ("dark_order.earlier = dark_order", "its group is linked both ways, by order id"),
            ("dark_order.group.count += 1", "a group counts its orders, and is listed unless they are ending"),
            ("dark_order.group.reason = Reason.MASS_CANCEL", "and is listed unless they are ending"),
            ("del registry.in_books['ACME']['alice']", "an instrument knows its orders there"),
            ("registry.in_books['ACME']['nobody'] = alice.in_books['ACME']", "an instrument knows no other accounts"),
            # Limits.
            ("alice.order_count += 1", "its live orders and their tips are counted"),
            ("alice.later_peaks -= 1", "its live orders and their tips are counted"),
            ("registry.limits.used_until['alice'] = 2**62", "it uses an allowance only if it has one"),
            # API keys.
            ("keys.most_keys = 3", "a bounded number of keys"),
            ("keys.key_ids.popitem()", "every public key belongs to one key"),
            ("keys.records['another1'] = keys.records.pop('read0001')", "is found under its id"),
            ("change_key('trade001', accounts=())", "its accounts go with its role"),
            ("change_key('trade001', accounts=('bob', 'alice'))", "its accounts are in rising order"),
            ("change_key('trade001', accounts=('*', 'alice'))", "it is for all accounts, or for those that it names"),
            ("change_key('revoked1', revoked_at=1)", "was created, then revoked, in log time"),
            ("change_key('trade001', created_at=2 * DAY_NS)", "was created, then revoked, in log time"),
            # Nodes.
            ("exchange.feature_level = 1", "there are nodes from feature level 2 on"),
            ("exchange.nodes = {f'n{n}': node('n1', f'n{n}') for n in range(101)}", "a bounded number of nodes"),
            ("exchange.nodes = {f'n{n}': node('n1', f'n{n}') for n in range(10)}", "a bounded number of voters"),
            (
                "exchange.nodes['n2'] = node('n1', 'n2')._replace(api_address='n1:1')",
                "every address belongs to one node",
            ),
            ("exchange.nodes['n2'] = node('n2', 'n4')", "is found under its id"),
            ("exchange.nodes['n3'] = node('n3', 'n3')._replace(is_voter=True)", "has no vote when it is removed"),
            ("exchange.nodes['n3'] = node('n3', 'n3')._replace(removed_at=1)", "was added, then removed, by the log"),
            ("exchange.nodes['n2'] = node('n2', 'n2')._replace(added_at=3)", "was added, then removed, by the log"),
        ],
    )
    def test_the_invariant_check_detects_corrupt_state_in_advanced_features(self, broken, invariant):
        exchange = rich_exchange()
        registry, acme = exchange.registry, exchange.books["ACME"]

        def cancel(account, *names_of_bob):
            commands = (CancelAll(account), *(CancelOrder("bob", None, name) for name in names_of_bob))
            exchange.apply(3, Entry(0, (Run("n3.1", 1, commands),)))

        def hide(order):
            level = order.level
            level.remove(order)
            order.hidden_quantity = 3
            level.append(order)

        def limit_acme(max_open_orders):
            acme.listing.instrument = acme.instrument._replace(max_open_orders=max_open_orders)

        def change_key(key_id, **changes):
            exchange.api_keys.records[key_id] = exchange.api_keys.records[key_id]._replace(**changes)

        def node(like, node_id):
            addresses = {"peer_address": f"{node_id}:1", "api_address": f"{node_id}:2"}
            return exchange.nodes[like]._replace(node_id=node_id, **addresses)

        names = {
            "exchange": exchange,
            "node": node,
            "registry": registry,
            "keys": exchange.api_keys,
            "change_key": change_key,
            "order": registry.find,
            "change": partial(change_closed_order, registry),
            "dark_order": registry.find("alice", "dark"),
            "alice": registry.accounts["alice"],
            "by_id": exchange.refused_orders.by_id,
            "refusal": next(iter(exchange.refused_orders)),
            "acme": acme,
            "call": exchange.books["CALL"],
            "dark": exchange.books["DARK"],
            "cancel": cancel,
            "hide": hide,
            "limit_acme": limit_acme,
            "DAY_NS": DAY_NS,
            "NONE": NONE,
            "OrderStatus": OrderStatus,
            "Reason": Reason,
            "Side": Side,
            "TimeInForce": TimeInForce,
            "TradingStatus": TradingStatus,
        }
        exec(broken, names | {"Tail": Tail})
        with pytest.raises(AssertionError, match=f"broken invariant: .*{invariant}"):
            exchange.check()

    @pytest.mark.parametrize(
        ("broken", "invariant"),
        [
            ("exchange.feature_level = 2", "there is money from feature level 3 on"),
            ("exchange.cancel_times.clear()", "each `cancel_after` is listed by its time"),
            ("exchange.accounts['dave'] = exchange.accounts['carol']", "its record is found under its name"),
            ("exchange.accounts['carol'] = AccountRecord('carol')", "a record only if there is something to say"),
            ("exchange.writer.time = 10**9", "its orders were canceled when the time had come"),
            ("alice.balances['USD'].credit_limit = -1", "no credit limit is negative"),
            ("alice.balances['USD'].held += 1", "it holds what its orders need of"),
            ("alice.balances['USD'].amount = -50_000", "no less than nothing is free of"),
            ("del alice.balances['USD']", "it has a balance of every asset that its orders hold"),
            ("alice.balances['USD'].amount += 1", "add up to its deposits minus its withdrawals"),
            ("exchange.funds.credit['USD'] += 1", "the credit limits of an asset are added up"),
            (
                "alice.balances['USD'].amount += 2**63 - 250_000;exchange.funds.net_deposits['USD'] += 2**63 - 250_000",
                "no balance can leave 64 bits",
            ),
            ("bid.fees = None", "it has fees, and holds something, if its instrument has assets"),
            ("bid.held += 1", "it holds what it needs"),
            ("exchange.request.level.number = 4", "transfers share a queue from feature level 4 on"),
            (
                "exchange.feature_level = 4; exchange.references.queue.pop()",
                "every known transfer is in the queue once",
            ),
            ("exchange.feature_level = 4; exchange.references.by_account['x'] = {}", "only while it has references"),
            (
                "exchange.feature_level = 4; q = exchange.references.queue; q[0] = q[0]._replace(account='x')",
                "a transfer is found under its account and reference",
            ),
            (
                f"{SHARED}; f.remember(f.queue[0]._replace(account='x', time=-1))",
                "transfers are in the order of log time",
            ),
            (f"{LEDGER}; f.refusals.add(f.queue[0])", "a refused reference is not in use"),
            (f"{LEDGER}; exchange.add_hold(hold._replace(captured_amount=hold.amount))", "all that was not captured"),
            (f"{LEDGER}; exchange.add_hold(hold._replace(expire_time=0))", "a hold ends when its time has come"),
            (
                f"{LEDGER}; exchange.add_hold(hold._replace(reference=[*f.by_account['alice']][0]))",
                "an open hold has its reference alone",
            ),
            (
                f"{LEDGER}; f.remember(f.queue[-1]._replace(account='x', reason=Reason.EXPIRED))",
                "refusals have their own table from level 9 on",
            ),
            (
                "exchange.feature_level = 4; exchange.old_invitations['a'] = 0; exchange.nodes['n'] = invited",
                "no known node has an old invitation",
            ),
            ("exchange.nodes['n'] = signer", "signing keys need their feature level"),
            ("exchange.nodes.update(n=signer, m=twin)", "every signing key belongs to one node"),
            ("exchange.old_invitations['a'] = 0", "there are old invitations from feature level 4 on"),
            ("exchange.feature_level = 4; exchange.old_invitations['a'] = 2**62", "in the order of log time"),
            (
                "exchange.feature_level = 4; exchange.old_invitations = dict.fromkeys(map(str, range(10_001)), 0)",
                "a bounded number of old invitations",
            ),
        ],
    )
    def test_the_invariant_check_detects_corrupt_money_state(self, broken, invariant):
        exchange = backed_exchange()
        alice = exchange.registry.accounts["alice"]
        names = {"exchange": exchange, "alice": alice, "bid": alice.open_orders[b"bid"], "AccountRecord": AccountRecord}
        names["Reason"] = Reason
        names["hold"] = HoldRecord("alice", "h", "USD", Number(1, 0), HoldStatus.OPEN, 0)
        names["invited"] = NodeRecord("n", "n:1", "n:2", is_voter=False, added_at=1, invitation="a")
        names["signer"] = NodeRecord("n", "n:1", "n:2", is_voter=False, added_at=1, signing_key="A" * 43)
        names["twin"] = NodeRecord("m", "m:1", "m:2", is_voter=False, added_at=1, signing_key="A" * 43)
        exec(broken, names)
        with pytest.raises(AssertionError, match=f"broken invariant: .*{invariant}"):
            exchange.check()

    @pytest.mark.parametrize(
        ("broken", "invariant"),
        [
            ("tail('trails', trailing_percent=Number(100, 0))", "a stop trails by less than a hundred percent"),
            ("tail('started-2', trailing_percent=Number(-1, 2))", "a stop trails by less than a hundred percent"),
            ("tail('trails', trailing_since=None)", "a stop that trails is untriggered, and has seen a trade"),
            ("acme.last_trade = 95", "the last trade is between its best price and its trigger price"),
            ("acme.last_trade = 101", "the last trade is between its best price and its trigger price"),
            ("tail('waits-2', list_type=None)", "it has all names of its list, or none"),
            ("tail('waits-2', client_list_id='other')", "a list has consecutive orders of one account"),
            ("tail('waits-2', list_id=2)", "a list has consecutive orders of one account"),
            ("order('waits-1').order_list.orders.pop()", "its list has the live orders of this list"),
            ("split(order('pair-2'))", "the orders of a list share it"),
            ("registry.close(order('waits-3'), OrderStatus.CANCELED)", "all its exits are live, or none"),
            ("shut.due_lists.clear()", "an inactive order is an exit whose entry is live, or whose list is due"),
            ("acme.due_lists[1] = order('waits-1').order_list", "whose entry is live, or whose list is due"),
            ("tail('waits-3', trailing_since=0)", "an inactive order has not traded, hides nothing"),
            ("order('waits-2').hidden_quantity = 1", "an inactive order has not traded, hides nothing"),
            (
                "change('alice', 'started-1', status=OrderStatus.CANCELED, quantity=2)",
                "an exit has started only if its entry is filled",
            ),
            ("change('bob', 'traded-2', filled_quantity=1, notional=1)", "the other has ended without a trade"),
            (
                (
                    "exchange.feature_level = 9; one = order('pair-2'); one.order_list.is_legacy = False; "
                    "one.status = OrderStatus.OPEN; one.quantity += 1; one.filled_quantity = one.notional = 1"
                ),
                "if a pair's stop has traded, or its limit order is filled, the other has ended",
            ),
            ("order('waits-2').side = Side.BUY", "the orders of a pair have the same side and quantity"),
            ("order('pair-2').status = OrderStatus.OPEN", "one order of a pair is a stop that waits"),
            (
                "one = order('waits-1'); one.order_type, one.price = OrderType.MARKET, NONE",
                "a live order that buys with money has a price",
            ),
            ("acme.inactive[2] = acme.inactive.pop(2)", "inactive orders are in order-id order"),
            ("acme.inactive[99] = order('pair-1')", "it is registered, and inactive"),
            ("shut.phase = TradingStatus.TRADING", "it starts as soon as it can"),
            ("order('pair-1').held = 1", "its list holds for it"),
            ("order('pair-1').order_list.held_base += 1", "list 8: it holds what it needs"),
            (
                "shut.listing.instrument = shut.instrument._replace(fee_asset=RECEIVED)",
                "only an instrument with assets has a fee asset",
            ),
            ("acme.listing.settlement.base_decimals = -1", "are whole units of their assets"),
            ("exchange.refused_orders.by_generation.clear()", "every refusal is listed by its generation"),
            ("change('alice', 'again', generation=None)", "found under its account and its client order id"),
        ],
    )
    def test_the_invariant_check_detects_corrupt_feature_level_4_state(self, broken, invariant):
        exchange = listed_exchange()
        registry = exchange.registry

        def order(name):
            return registry.find("alice", name) or registry.find("bob", name)

        def tail(name, **changes):
            order(name).tail = tail_with(order(name).tail, changes)

        def split(member):
            orders, member.order_list = member.order_list.orders, OrderList(member, is_legacy=True)
            member.order_list.orders = orders

        names = {"exchange": exchange, "registry": registry, "order": order, "tail": tail, "split": split}
        names |= {"acme": exchange.books["ACME"], "shut": exchange.books["SHUT"], "RECEIVED": FeeAsset.RECEIVED}
        names |= {"change": partial(change_closed_order, registry), "NONE": NONE}
        exec(broken, names | {kind.__name__: kind for kind in (Number, OrderStatus, OrderType, Side, TradingStatus)})
        with pytest.raises(AssertionError, match=f"broken invariant: .*{invariant}"):
            exchange.check()

    @pytest.mark.parametrize(
        ("broken", "invariant"),
        [
            ("exchange.timetable.steps.clear()", "the timetable has its next step"),
            ("exchange.writer.time = 61 * 10**9", "each step was taken when its time had come"),
            ("end_power()", "an instrument that has ended has no orders"),
            ("rain.volatile_since = 0", "a volatility auction is an auction that has begun"),
            ("rain.halt = (1, 0, False)", "only a halted instrument remembers a halt"),
            ("older.books['ACME'].listing.is_contract = True; older.check()", "contracts need feature level 4"),
            ("exchange.timetable.add_unpaid(rain)", "each settled contract with holders waits to be paid"),
            ("alice.balance = bob.balance", "a position knows the balance of its account"),
            ("alice.held += 1", "a position holds what its orders need"),
            ("alice.has_traded = False", "a position comes from trades or live orders"),
            ("alice.quantity = 2**63 - 1", "a position fits 64 bits, whatever its orders trade"),
            ("lot_of_two(); alice.quantity = 3", "a position is a multiple of the lot"),
            ("del contract.positions['alice']", "an account with live orders has a position"),
            ("contract.holders.pop()", "each account that has traded waits for its turn"),
            ("power.last_trade = -1", "positions come from trades"),
            ("alice.quantity += 1", "the positions add up to zero"),
            ("contract.open_interest += 1", "the open interest is the sum of the long positions"),
            ("contract.collateral += 1", "the collateral is what the positions are owed"),
            ("rain.last_trade = 10", "the last price is between floor and cap"),
            ("rain.last_trade = 0", "the last price is between floor and cap"),
            ("rain.listing.contract.settlement_price = 11", "a settled contract has ended, at one of its prices"),
            ("contract.width = 19", "its prices are between floor and cap"),
            ("exchange.registry.find('alice', 'low').exposure = None", "its position knows what it can cost"),
        ],
    )
    def test_the_invariant_check_detects_corrupt_schedules_and_contracts(self, broken, invariant):
        exchange = venue_exchange()
        power, rain = exchange.books["POWER"], exchange.books["RAIN"]
        contract = power.listing.contract

        def lot_of_two():
            power.listing.instrument = power.instrument._replace(lot_size=2)

        def end_power():
            power.change_status(TradingStatus.ENDED)
            exchange.writer.auctions.clear()
            exchange.timetable.steps.clear()

        names = {"exchange": exchange, "power": power, "rain": rain, "contract": contract, **contract.positions}
        names |= {"lot_of_two": lot_of_two, "end_power": end_power, "older": trading_exchange()}
        with pytest.raises(AssertionError, match=f"broken invariant: .*{invariant}"):
            exec(f"{broken}; exchange.check()", names)

    @pytest.mark.parametrize(
        ("broken", "invariant"),
        [
            ("records[0] = records[0]._replace(adjustment_id=2)", "the ids of adjustments count from 1"),
            ("exchange.adjustments.add(records[0]._replace(adjustment_id=2))", "a trade that happened is taken back"),
            ("change('PLAIN', max_position=5)", "only an instrument with assets limits positions"),
            ("change('RACE-BEN', question='CUP')", "an answer is a contract that is named after its question"),
            ("exchange.catalog.wordings['RACE'] = yes_no", "the texts of a question fit its contracts"),
            ("ann.settlement_price = 1", "the results add up to 1, or are all 0"),
            ("exchange.adjustments.refunds[None] = records[0]", "a refunded contract is settled, and has no positions"),
            ("ann.settled_positions.pop()", "the positions of a settlement add up to zero"),
            ("exchange.books['GOLD'].listing.settlement.exposures.clear()", "orders of each account are added up"),
        ],
    )
    def test_the_invariant_check_detects_corrupt_adjustment_records(self, broken, invariant):
        units = "price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1"
        exchange = exchange_after(f"""
            level 6
            asset USD decimals=2
            asset GOLD decimals=0
            instrument PLAIN {units}
            instrument GOLD {units} base=GOLD quote=USD max_position=10
            question RACE answers ANN BEN quote=USD
            alice deposits 20 USD ref=d
            bob deposits 20 USD ref=d
            alice buy 1 GOLD @ 1 id=gold
            alice buy 2 RACE-ANN @ 0.40 id=a1
            bob sell 2 RACE-ANN @ 0.40 id=b1
            question RACE won_by BEN
        """)
        taken_back = AdjustmentRecord(1, AdjustmentType.TRADE, 0, "typo", symbol="RACE-ANN", trade_id=1)
        exchange.adjustments.add(taken_back)
        exchange.check()

        def change(symbol, **changes):
            listing = exchange.books[symbol].listing
            listing.instrument = listing.instrument._replace(**changes)

        names = {"exchange": exchange, "records": exchange.adjustments.records, "change": change}
        exec(broken, names | {"ann": exchange.books["RACE-ANN"].listing.contract, "yes_no": Wording("RACE", True)})
        with pytest.raises(AssertionError, match=f"broken invariant: .*{invariant}"):
            exchange.check()


def test_every_invariant_has_a_test_that_violates_it():
    """Each is named by what one of the broken states of TestInvariantCheck expects."""
    expected = [
        complaint
        for test in (
            TestInvariantCheck.test_the_invariant_check_detects_corrupt_orders_and_books,
            TestInvariantCheck.test_the_invariant_check_detects_corrupt_state_in_advanced_features,
            TestInvariantCheck.test_the_invariant_check_detects_corrupt_money_state,
            TestInvariantCheck.test_the_invariant_check_detects_corrupt_feature_level_4_state,
            TestInvariantCheck.test_the_invariant_check_detects_corrupt_schedules_and_contracts,
            TestInvariantCheck.test_the_invariant_check_detects_corrupt_adjustment_records,
        )
        for mark in test.pytestmark
        for _, complaint in mark.args[1]
    ]
    required = [
        ast.unparse(node.args[-1])
        for source in SOURCES
        for node in ast.walk(ast.parse(source.read_text()))
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name)
        if node.func.id in ("require", "broken", "broken_by")
        # Two of them pass on what they were told.
        if not any(isinstance(name, ast.Name) and name.id == "invariant" for name in ast.walk(node.args[-1]))
    ]
    assert len(required) > 90
    # Follows from two others, as a closed order's leaves are zero: whatever breaks it breaks one of them before.
    expected.append("a closed order hides nothing")
    unseen = [invariant for invariant in required if not any(re.search(words, invariant) for words in expected)]
    assert unseen == []


def test_only_the_full_invariant_check_detects_a_corrupt_closed_order():
    exchange = trading_exchange()
    change_closed_order(exchange.registry, "bob", "s2", filled_quantity=1)
    exchange.check(trust_closed=True)
    with pytest.raises(AssertionError, match="a filled order is filled"):
        exchange.check()


def test_the_fast_invariant_check_detects_a_closed_order_missing_from_the_eviction_queue():
    exchange = trading_exchange()
    exchange.registry.closed.queues["bob"].clear()
    with pytest.raises(AssertionError, match="every closed order waits to be forgotten"):
        exchange.check(trust_closed=True)


@pytest.mark.parametrize("make", [trading_exchange, backed_exchange, listed_exchange, rich_exchange, venue_exchange])
def test_a_restore_that_skips_validating_closed_orders_gives_the_same_state(make):
    snapshot = make().to_snapshot()
    assert Exchange.from_snapshot(snapshot, trust_closed=True).to_snapshot() == snapshot
