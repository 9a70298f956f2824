"""Each part of a client comes back from long faults. `python -m tests.client.lives --storms --count 50` runs more."""

import pytest

from raftbook.client.policy.failover_policy import FailoverPolicy
from tests.client.lives.participant import PARTS
from tests.client.lives.storm import Storm
from tests.client.lives.troubles import plan_of
from tests.support.client.violations import kinds_of_violations

pytestmark = pytest.mark.campaign

NODES = ("n1", "n2", "n3")


def storm(plan: str, layout: str = "direct", **parts) -> Storm:
    """Runs one episode, and checks that it has kept all bounds."""
    one = Storm(1, plan_of(plan), layout, parts)
    assert one.violations + one.excused == []
    return one


def asked(one: Storm, who: str, path: str) -> list[float]:
    """The times of a process's requests for `path`, in seconds since the episode began."""
    times = (at - one.began_at for at, _, sent_to in one.venue.wires.requests[who] if sent_to.startswith(path))
    return [at_s for at_s in times if at_s >= 0]


@pytest.mark.parametrize("who", ["all", "via"])
@pytest.mark.parametrize(
    "plan", ["slower:0:20:feed:2", "slower:0:20:feed:1.3", "narrow:0:20:feed", "lag:0:20:feed:1.2"]
)
def test_books_and_views_follow_the_orders_away_from_a_node_in_trouble(plan, who):
    assert Storm(2, plan_of(plan), "direct", {who: PARTS}).violations == []


def test_a_book_leaves_a_connection_that_a_firewall_has_forgotten():
    assert storm("forget:0:0:feed", all=["book"]).gaps_s["all.book"] < 4


@pytest.mark.parametrize("who", ["all", "via"])
@pytest.mark.parametrize("plan", ["slower:0:20:n4:2", "narrow:0:20:n4", "cutoff:0:20:n4"])
def test_a_book_leaves_a_feed_address_in_trouble(plan, who):
    storm(plan, "observer", **{who: ["book"]})


@pytest.mark.parametrize("last", NODES)
def test_after_an_outage_a_book_leaves_the_node_that_is_still_cut_off(last):
    one = storm(" ".join(f"cutoff:0:{25 if node == last else 7}:{node}" for node in NODES), all=["book"])
    assert one.gaps_s["all.book"] < 6


@pytest.mark.parametrize("delay_s", [0.075, 0.6, 1.3], ids=["distant nodes", "slow link", "very slow link"])
def test_a_subscriber_stays_if_all_nodes_are_equally_slow(monkeypatch, delay_s):
    decide, verdicts = FailoverPolicy.decide, []
    monkeypatch.setattr(FailoverPolicy, "decide", lambda *given: verdicts.append(decide(*given)) or verdicts[-1])
    one = storm(" ".join(f"slower:0:40:{node}:{delay_s}" for node in NODES), all=["book"], via=["book"])
    assert (asked(one, "all", "/v1/stream"), {*verdicts}) == ([], {None} if delay_s > 0.5 else set())
    assert len(asked(one, "all", "/readyz")) <= (0 if delay_s < 0.5 else 20)


def test_a_feed_that_leaves_a_slow_node_closes_no_session():
    one = storm("slower:0:20:feed:2", all=["book", "guarded session"])
    assert (one.programs["all"].book.resumptions, one.programs["all"].session.reconnections) == (1, 0)


@pytest.mark.parametrize("layout", ["direct", "proxy"])
@pytest.mark.parametrize("part", PARTS[1:])
def test_each_part_tries_another_address_at_once_after_a_429(part, layout):
    target = "proxy" if layout == "proxy" else "current"
    one = storm(f"429+:0:14:{target} resets:0.1:0.5:{target}", layout, all=[part])
    assert one.gaps_s[f"all.{part}"] < 2.5


def test_a_read_returns_to_a_node_that_it_has_tried_if_the_next_address_answers_429():
    storm("deaf:0:5:n1 429:0:20:n2 mute:0:5:n3", all=["read", "submit"], some=["read"])


def test_a_read_returns_to_an_address_whose_429_has_passed():
    storm("429+:0:5:n3 kill:3:20:n2 429+:4.5:20:n1 resets:0.1:0.5:n1", all=["read"], some=["read"])


@pytest.mark.parametrize(("kind", "most"), [("429+", 8), ("429", 17)])
def test_a_read_backs_off_from_the_only_address_while_it_answers_429(kind, most):
    assert 3 <= len(asked(storm(f"{kind}:0:14:proxy", "only-proxy", all=["read"]), "all", "/v1/book")) <= most


def test_background_loops_heed_the_retry_after_of_the_only_address():
    one = storm("429+:0:20:proxy resets:0.1:0.5:proxy", "only-proxy", all=["book"], via=["book"])
    for who, most in ("all", 6), ("instance", 15):
        assert len([at_s for at_s in asked(one, who, "/") if 5 < at_s < 20]) <= most


@pytest.mark.parametrize("plan", ["429+:0:3:proxy", "429+:0:3:proxy resets:0.1:0.5:proxy"], ids=["open", "reset"])
def test_a_command_does_not_wait_for_the_retry_after_of_a_proxy(plan):
    one = storm(plan, "only-proxy", all=["submit", "read"], some=["session"])
    assert max(one.gaps_s["all.submit"], one.gaps_s["some.session"]) < 1.6  # The programs pause for up to 1.2 s.


def test_a_client_does_not_evade_the_rate_limit_of_its_key():
    assert storm("rate:0:5", all=["submit", "read"]).moves == {}


@pytest.mark.parametrize("who", ["all", "via"])
def test_a_subscriber_backs_off_from_a_proxy_that_drops_each_websocket(who):
    one = Storm(1, plan_of("drops:0:20:proxy"), "only-proxy", {who: ["book"]})
    assert one.violations + one.excused == []
    assert 10 <= len(asked(one, "all" if who == "all" else "instance", "/v1/stream")) <= 2 * 20


def test_an_instance_stays_current_if_only_its_own_node_sends_no_error_pages():
    for others in ("n1", "n2"), ("n2", "n3"), ("n1", "n3"):
        assert storm(" ".join(f"503:0:30:{node}" for node in others), via=["book"]).gaps_s["via.book"] < 3


def test_loops_that_probe_one_address_share_their_probes():
    one = storm("503:0:14:proxy resets:0.1:0.5:proxy", "only-proxy", all=PARTS)
    assert len([at_s for at_s in asked(one, "all", "/readyz") if 2 < at_s < 12]) <= 6 * 10


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1, 31))
def test_a_random_storm_breaks_no_bound(seed):
    assert Storm(seed).violations == []


@pytest.mark.long
def test_the_same_seed_gives_the_same_storm():
    assert Storm(7).digest == Storm(7).digest


@pytest.mark.long
def test_a_storm_detects_a_subscriber_that_never_leaves(monkeypatch):
    monkeypatch.setattr(FailoverPolicy, "decide", lambda *_: None)
    assert kinds_of_violations(Storm(1, plan_of("slower:0:20:feed:2"), "direct", {"all": ["book"]})) == {"stuck"}
