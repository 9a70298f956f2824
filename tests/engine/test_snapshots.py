"""Snapshots: what they hold, and that whatever is none is refused."""

import copy
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftbook.engine import (
    CancelAll,
    Entry,
    Exchange,
    Instrument,
    OrderStatus,
    OrderType,
    Role,
    Run,
    SetStatus,
    Side,
    Tick,
    TradingStatus,
)
from raftbook.engine.book.order import Order
from raftbook.errors import LevelUnknownError
from raftbook.vocabulary.types import CLOSED_BYTES_LEVEL, DAY_NS, NEWEST_LEVEL
from tests.engine.exchanges import (
    ACME,
    backed_exchange,
    limit,
    listed_exchange,
    rich_exchange,
    trading_exchange,
    venue_exchange,
)
from tests.engine.script_commands import parse_command


def exchange_with_closed_orders(level):
    """Two canceled orders, of which the second was replaced before."""
    exchange = Exchange(feature_level=level)
    exchange.add_instrument("ACME")
    for name in ("plain", "replaced"):
        exchange.limit("ACME", "alice", name, Side.BUY, 100, 5)
    exchange.replace("alice", "replaced", price=101)
    for name in ("plain", "replaced"):
        exchange.cancel("alice", name)
    return exchange


class TestSnapshot:
    def test_equal_states_give_equal_snapshots_regardless_of_command_order(self):
        one = Exchange()
        one.apply(1, Entry(0, (Run("n1.1", 1, (ACME,)), Run("n2.1", 1, (Tick(),)))))
        other = Exchange()
        other.apply(1, Entry(0, (Run("n2.1", 1, (Tick(),)), Run("n1.1", 1, (ACME,)))))
        assert one.to_snapshot() == other.to_snapshot()

    def test_a_snapshot_contains_only_primitive_values_and_lists(self):
        def types_in(value):
            if type(value) is list:
                return {list}.union(*(types_in(item) for item in value))
            return {type(value)}

        assert types_in(trading_exchange().to_snapshot()) <= {list, int, str, bool, type(None)}

    def test_restore_accepts_tuples_in_place_of_lists(self):
        def with_tuples(value):
            return tuple(with_tuples(item) for item in value) if isinstance(value, list) else value

        snapshot = trading_exchange().to_snapshot()
        assert Exchange.from_snapshot(with_tuples(snapshot)).to_snapshot() == snapshot

    @pytest.mark.parametrize(
        "nonsense",
        [None, 7, "", [], [2], [1, 0, 0, 0, 0, 1, [], [], [], []], [2, 0, 0, 0, 0, 1, [], [], []], {}],
    )
    def test_restore_refuses_a_value_that_is_not_a_snapshot(self, nonsense):
        with pytest.raises(ValueError, match="snapshot: "):
            Exchange.from_snapshot(nonsense)

    @pytest.mark.parametrize(
        ("alteration", "complaint"),
        [
            ("refused.reverse()", "sorted by account"),
            ("refused.append(refused[-1])", "occurs twice"),
            ("refused[0][13] = 69", "forgotten when its time has passed"),
            ("refused[0][14] = 'bad_mood'", "reason: Invalid enum value 'bad_mood'"),
            ("refused[0][14] = 'submission_expired'", "only what a copy could overturn"),
            ("refused[0][8] = [50, 1]", "the content is what copies have in common"),
            ("refused[0][0] = 'b1'", "an order's or has refusals, not both"),
            ("snapshot[5] = 2", "a bounded memory of refusals"),
        ],
    )
    def test_restore_explains_why_a_rejected_order_record_is_invalid(self, alteration, complaint):
        snapshot = copy.deepcopy(trading_exchange().to_snapshot())
        exec(alteration, {"snapshot": snapshot, "refused": snapshot[9]})
        with pytest.raises(ValueError, match=f"snapshot: .*{complaint}"):
            Exchange.from_snapshot(snapshot)

    @pytest.mark.parametrize(
        ("alteration", "complaint"),
        [
            ("order[0] = True", "order_id: Expected `int`, got `bool`"),
            ("order[7] = 1", "post_only: Expected `bool`, got `int`"),
            ("order[8] = '100'", "price: Expected `int . null`, got `str`"),
            ("order.append(None)", "fee"),
            ("order.append('1')", "maker_fee: Expected `int.*got `str`"),
            ("order[1] = 'a b'", "client_order_id: Expected `str` matching regex"),
            ("order[2] = ''", "account: Expected `str` matching regex"),
            ("order[3] = 'NONE'", "belongs to an unknown instrument, 'NONE'"),
            ("order[4] = 3", "side: Invalid enum value 3"),
            ("order[13] = 9", "status: Invalid enum value 9"),
            ("order[9] = 2**63", "quantity: Expected `int` <= 9223372036854775807"),
            ("closed[17] = -1", "expire_time: Expected `int` >= 0"),
            ("closed[2] = 'nobody'", "listed by an account that is not its own"),
            ("closed[0] = order[0]", "occurs twice"),
        ],
    )
    def test_restore_explains_why_an_order_is_invalid(self, alteration, complaint):
        snapshot = copy.deepcopy(trading_exchange().to_snapshot())
        exec(alteration, {"order": snapshot[7][0][6][0], "closed": snapshot[8][0][1][0]})
        with pytest.raises(ValueError, match=f"snapshot: .*{complaint}"):
            Exchange.from_snapshot(snapshot)

    @pytest.mark.parametrize(
        ("alter", "complaint"),
        [
            (lambda closed: closed[:-1], "truncated"),
            (lambda closed: b"\x01", "Expected `array`"),
            (lambda closed: closed.replace(b"ACME", b"NONE"), "belongs to an unknown instrument, 'NONE'"),
            (lambda closed: closed[:3] + b"\xcc" + closed[3:], "are not canonical"),
        ],
    )
    def test_restore_validates_the_bytes_of_a_closed_order(self, alter, complaint):
        snapshot = exchange_with_closed_orders(CLOSED_BYTES_LEVEL).to_snapshot()
        closed = snapshot[8][0][1]
        closed[0] = alter(closed[0])
        with pytest.raises(ValueError, match=complaint):
            Exchange.from_snapshot(snapshot)

    @pytest.mark.parametrize("alter", [lambda closed: closed[:9], lambda closed: closed.replace(b"ACME", b"NONE")])
    def test_restore_refuses_undecodable_closed_orders_even_without_full_validation(self, alter):
        snapshot = exchange_with_closed_orders(CLOSED_BYTES_LEVEL).to_snapshot()
        snapshot[8][0][1][0] = alter(snapshot[8][0][1][0])
        with pytest.raises(ValueError, match="is cut off, or belongs to an unknown instrument"):
            Exchange.from_snapshot(snapshot, trust_closed=True)

    @pytest.mark.parametrize("trust_closed", [False, True])
    @pytest.mark.parametrize(("level", "kinds"), [(4, [list, list]), (CLOSED_BYTES_LEVEL, [bytes, list])])
    def test_snapshots_store_closed_orders_as_bytes_from_feature_level_5(self, level, kinds, trust_closed):
        snapshot = exchange_with_closed_orders(level).to_snapshot()
        assert [type(order) for order in snapshot[8][0][1]] == kinds
        assert Exchange.from_snapshot(snapshot, trust_closed=trust_closed).to_snapshot() == snapshot

    @pytest.mark.parametrize(
        ("alteration", "complaint"),
        [
            ("acme[9].append(acme[6].pop())", "is no inactive order of a list"),
            ("acme[8].append(acme[9].pop())", "is no untriggered stop"),
            ("acme[6].append(acme[9].pop())", "cannot rest"),
            ("acme[0][Instrument._fields.index('base_asset')] = None", "only a part of what money needs"),
            ("shut[9].append(acme[9].pop())", "broken invariant"),
            ("shut[10] *= 2", "is due twice"),
            ("shut[10] = [1]", "has no live order"),
            ("acme[11].reverse()", "the best prices are not those of the stops that trail"),
            ("acme[11][0][1] = 200", "between its best price and its trigger price"),
            ("acme[9][0][9] = acme[9][0][11] = 2**62", "holds more than there can be"),
            ("acme[9][1][-1] = [50, 1]", "not in lowest terms"),
            ("acme[0][1] = 3", "whole units of their assets"),
            ("snapshot[9][0][0] = []", "orders: Expected `array` of length >= 1"),
            ("snapshot[9][0][0][1][1] = 'bob'", "the symbol and the account of its list"),
        ],
    )
    def test_restore_explains_why_an_order_list_or_trailing_stop_is_invalid(self, alteration, complaint):
        snapshot = copy.deepcopy(listed_exchange().to_snapshot())
        exec(
            alteration, {"snapshot": snapshot, "acme": snapshot[7][0], "shut": snapshot[7][1], "Instrument": Instrument}
        )
        with pytest.raises(ValueError, match=f"snapshot: .*{complaint}"):
            Exchange.from_snapshot(snapshot)

    @pytest.mark.parametrize(
        ("alteration", "complaint"),
        [
            ("power[0][3].reverse()", "each phase must begin later"),
            ("power[0][5] = 0", "each step was taken when its time had come"),
            ("power[0][1] = [8]", "Invalid enum value 8"),
            ("power[1] = 5", "a volatility auction is an auction that has begun"),
            ("power[2] = 5", "broken invariant"),
            ("power[3] = 1", "do not count up from 0"),
            ("power[3] = 0", "each settled contract with holders waits to be paid"),
            ("power[4][0][1] += 1", "the positions add up to zero"),
            ("power[4][0][1] += 1; power[4][1][1] -= 1", "its collateral add up to its deposits"),
            ("power[4][0][1] = 2**62; power[4][1][1] = -(2**62)", "its collateral add up to its deposits"),
            ("power[4].append(power[4][0])", "are empty, or do not fit it"),
            ("rain[2] = 11", "at one of its prices"),
            ("rain[2] = None", "are empty, or do not fit it"),
            ("snapshot[7][0][0][Instrument._fields.index('cap_price')] = -50", "is no valid contract"),
            ("snapshot[7][0][0][Instrument._fields.index('floor_price')] = None", "is no valid contract"),
            ("snapshot[7][0][0][Instrument._fields.index('base_asset')] = 'USD'", "is no valid contract"),
            ("del snapshot[7][0][0][Instrument._fields.index('cap_price') :]", "is no valid contract"),
            ("snapshot[0] -= 1", "feature level"),
        ],
    )
    def test_restore_explains_why_a_schedule_or_contract_is_invalid(self, alteration, complaint):
        snapshot = copy.deepcopy(venue_exchange().to_snapshot())
        power, rain = (book[12] for book in snapshot[7])
        exec(alteration, {"snapshot": snapshot, "power": power, "rain": rain, "Instrument": Instrument})
        with pytest.raises(ValueError, match=f"snapshot: .*{complaint}"):
            Exchange.from_snapshot(snapshot)

    def test_restore_can_free_the_input_snapshot_while_reading_it(self):
        snapshot = rich_exchange().to_snapshot()
        used = copy.deepcopy(snapshot)
        assert Exchange.from_snapshot(used, use_up=True).to_snapshot() == snapshot
        assert [orders for book in used[7] for orders in book[6:]] == [[]] * 3 * len(snapshot[7])
        assert all(orders == [] for _, orders in used[8])
        assert Exchange.from_snapshot(snapshot).to_snapshot() == snapshot

    def test_restore_indexes_orders_by_id_even_if_ids_are_sparse(self):
        snapshot = copy.deepcopy(rich_exchange().to_snapshot())
        snapshot[3] *= 5_000
        listed = [orders for book in snapshot[7] for orders in book[6:]] + [orders for _, orders in snapshot[8]]
        for order in (order for orders in listed for order in orders):
            order[0] *= 5_000
        restored = Exchange.from_snapshot(snapshot)
        assert restored.to_snapshot() == snapshot
        assert list(restored.registry.orders) == sorted(order[0] for orders in listed for order in orders)

    def test_restore_interns_account_names_and_symbols(self):
        snapshot = copy.deepcopy(rich_exchange().to_snapshot())
        fresh = json.loads(json.dumps(snapshot))
        orders = [order for order in Exchange.from_snapshot(fresh).registry.orders.values() if isinstance(order, Order)]
        for names in ([order.account for order in orders], [order.symbol for order in orders]):
            assert len(names) > len(set(names)) == len({id(name) for name in names})

    @pytest.mark.parametrize(
        ("alteration", "complaint"),
        [
            ("keys[0][0] = keys[1][0]", "occurs twice"),
            ("keys[0][4] = keys[1][4]", "occurs twice"),
            ("keys[1][3].reverse()", "rising order"),
            ("keys[1][3] = []", "accounts go with its role"),
            ("keys[2][3] = ['*', 'alice']", "for all accounts, or for those"),
            ("keys[2][3] = [f'account-{number}' for number in range(9)]", "Expected `array` of length <= 8"),
            ("keys[0][2] = 5", "api_keys: Invalid enum value 5"),
            ("snapshot[:] = [3, *snapshot[1:10], [10_000, []]]", "without API keys it has version 2"),
            ("snapshot[10][0] = 3", "a bounded number of keys"),
            ("snapshot[:] = [2, *snapshot[1:11]]", "every version but 2 has API keys"),
            ("del snapshot[10:]", "every version but 2 has API keys"),
            ("snapshot[0] = 3", "nodes: this field of ExchangeRow needs feature level 2, not 1"),
            ("del snapshot[11]", "it has nodes from feature level 2 on"),
            ("nodes.append(nodes[0])", "a node occurs twice"),
            ("nodes[0][1] = 'n1'", "nodes: Expected `str` matching regex"),
            ("snapshot[0], snapshot[12:] = 6, [[[]] * 5, []]", "the list of old invitations is empty"),
            ("snapshot[0], snapshot[12:] = 6, [[[]] * 5, [['a' * 16, 0]] * 2]", "or one occurs twice"),
            ("nodes[0][4] = 9", "was added, then removed, by the log"),
        ],
    )
    def test_restore_explains_why_an_api_key_or_node_is_invalid(self, alteration, complaint):
        snapshot = copy.deepcopy(rich_exchange().to_snapshot())
        exec(alteration, {"snapshot": snapshot, "keys": snapshot[10][1], "nodes": snapshot[11]})
        with pytest.raises(ValueError, match=f"snapshot: .*{complaint}"):
            Exchange.from_snapshot(snapshot)

    def test_a_snapshot_without_api_keys_has_the_format_of_older_releases(self):
        snapshot = trading_exchange().to_snapshot()
        assert snapshot[0] == 2
        assert len(snapshot) == 10
        assert Exchange.from_snapshot(snapshot).to_snapshot() == snapshot

    def test_the_snapshot_version_follows_the_feature_level_and_newer_versions_are_refused(self):
        assert Exchange(feature_level=1).to_snapshot()[0] == 2
        for level in range(2, NEWEST_LEVEL + 1):
            snapshot = Exchange(feature_level=level).to_snapshot()
            assert snapshot[0] == level + 2
            assert Exchange.from_snapshot(snapshot).feature_level == level
        with pytest.raises(LevelUnknownError, match=f"feature level {NEWEST_LEVEL + 1}, but .* up to {NEWEST_LEVEL};"):
            Exchange.from_snapshot([NEWEST_LEVEL + 3, "whatever later releases write"])

    def test_the_sample_exchange_covers_every_kind_of_state(self):
        exchange = rich_exchange()
        orders = exchange.orders(open_only=False)
        assert {order.status for order in orders} == set(OrderStatus) - {OrderStatus.REJECTED, OrderStatus.INACTIVE}
        assert set(exchange.statuses.values()) == set(TradingStatus) - {TradingStatus.CLOSED, TradingStatus.ENDED}
        assert any(order.visible_quantity < order.leaves_quantity for order in orders)
        assert any(order.quantity < 5 for order in orders if order.client_order_id == "gtd"), "it was decremented"
        assert all(exchange.indication("CALL"))
        assert exchange.next_expiry is not None
        assert {key.role for key in exchange.api_keys.records.values()} == set(Role) - {Role.MONEY}
        assert any(key.revoked_at is not None for key in exchange.api_keys.records.values())
        assert {(node.is_voter, node.removed_at is None) for node in exchange.nodes.values()} == {
            *((True, True), (False, True), (False, False))
        }
        assert len(list(exchange.refused_orders)) == 2
        assert [book[3] for book in exchange.to_snapshot()[7]] == [0] * len(exchange.statuses), "no order is forgotten"
        assert Exchange.from_snapshot(exchange.to_snapshot()).to_snapshot() == exchange.to_snapshot()

    @pytest.mark.wide
    @pytest.mark.parametrize(
        "exchange",
        [
            rich_exchange,
            backed_exchange,
            *(pytest.param(more, marks=pytest.mark.campaign) for more in (listed_exchange, venue_exchange)),
        ],
        ids=lambda exchange: exchange.__name__,
    )
    @pytest.mark.parametrize(
        "nonsense",
        [None, *(pytest.param(more, marks=pytest.mark.campaign) for more in (-1, 1, True, 0, 2**63, "~"))],
        ids=repr,
    )
    def test_a_snapshot_with_junk_in_any_field_is_refused_or_round_trips(self, exchange, nonsense):
        snapshot = exchange().to_snapshot()
        refusals = 0
        for place, position in scalar_places(snapshot):
            value, place[position] = place[position], nonsense
            refusals += is_refused(snapshot)
            place[position] = value
        assert refusals > 50

    @pytest.mark.wide
    @given(data=st.data())
    def test_a_randomly_altered_snapshot_is_refused_or_round_trips(self, data):
        snapshot = copy.deepcopy(
            data.draw(st.sampled_from((rich_exchange, backed_exchange, listed_exchange)))().to_snapshot()
        )
        for _ in range(data.draw(st.integers(1, 2))):
            place = snapshot
            while True:
                position = data.draw(st.integers(0, len(place) - 1))
                if isinstance(place[position], list) and place[position] and data.draw(st.integers(0, 9)):
                    place = place[position]
                else:
                    break
            others = st.sampled_from([copy.deepcopy(value) for value in place])
            junk = st.sampled_from(
                [None, True, -1, 0, 1, 2, 3, 100, DAY_NS, 2**63, "", "alice", "~", [], [[]], 1.0, b"x"]
            )
            place[position] = data.draw(junk | others)
        is_refused(snapshot)


def scalar_places(values):
    """(list, position) of everything in it that is no list."""
    for position, value in enumerate(values):
        if isinstance(value, list):
            yield from scalar_places(value)
        else:
            yield values, position


def is_refused(snapshot) -> bool:
    """Whatever is not refused is what the snapshot says, if need be in its canonical order, and can go on."""
    restored, refusal = None, ""
    try:
        restored = Exchange.from_snapshot(snapshot)
    except ValueError as error:
        refusal = str(error)
    except LevelUnknownError:
        assert snapshot[0] > NEWEST_LEVEL + 2
        return True
    if restored is None:
        assert refusal.startswith("snapshot: ")
        return True
    canonical = restored.to_snapshot()
    assert sorted(scalars(canonical)) == sorted(scalars(snapshot))
    assert Exchange.from_snapshot(canonical).to_snapshot() == canonical
    go_on(restored)
    return False


def scalars(values):
    """In words, so that they can be sorted, and True is not 1. A row may have nulls at its end, or not."""
    places = scalar_places(values)
    return [repr(place[at]) for place, at in places if any(value is not None for value in place[at:])]


def go_on(exchange):
    """Trade with everything, end every auction and halt, wait for every expiry, and cancel what is left."""
    index, time = exchange.log_index, exchange.time
    market = limit("dave", "", Side.BUY, 1, 5)._replace(order_type=OrderType.MARKET, price=None)
    orders = (
        market._replace(symbol=symbol, side=side, client_order_id=f"{symbol}-{side.label}")
        for symbol in exchange.instruments
        for side in Side
    )
    statuses = (SetStatus(symbol, TradingStatus.TRADING) for symbol in exchange.instruments)
    for entry in (
        Entry(time, (Run("n9.9", 1, (*orders, *statuses)),)),
        Entry(time + 2 * DAY_NS, ()),
        Entry(
            time, (Run("n9.9", 1 + 3 * len(exchange.instruments), tuple(map(CancelAll, ("alice", "bob", "carol")))),)
        ),
    ):
        index += 1
        exchange.apply(index, entry)
        exchange.check()


def test_a_snapshot_without_keys_keeps_its_limit_of_keys():
    assert Exchange.from_snapshot(Exchange(most_keys=3).to_snapshot()).api_keys.most_keys == 3


def test_a_snapshot_at_feature_level_1_keeps_the_api_keys():
    exchange = Exchange(feature_level=1)
    assert exchange.submit(parse_command("key key00001 trade alice")).accepted
    assert [*Exchange.from_snapshot(exchange.to_snapshot()).api_keys.records] == ["key00001"]
