"""What time the members agree on, whatever some of their clocks say."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftbook.cluster.member.clocks import Clocks

NOON_NS = 1_800_000_000_000_000_000
SECOND_NS = 1_000_000_000
HOUR_S = 3600
BOOTED_S = 500.0
"""The member's monotonic clock at noon."""


def voters_of(member_count):
    return tuple(f"n{number}" for number in range(1, member_count + 1))


def clocks_of(**peers_ahead_s):
    """What n1 knows at noon of peers whose clocks are so far ahead."""
    clocks = Clocks("n1")
    for peer, ahead_s in peers_ahead_s.items():
        clocks.told(peer, NOON_NS + ahead_s * SECOND_NS, BOOTED_S)
    return clocks


def agreed_s(clocks, own_ahead_s, voters, later_s=0):
    """The agreed clock, in seconds after noon, so much later."""
    own_wall_ns = NOON_NS + (own_ahead_s + later_s) * SECOND_NS
    return (clocks.agreed_ns(own_wall_ns, BOOTED_S + later_s, voters) - NOON_NS) / SECOND_NS


@pytest.mark.parametrize(
    ("member_count", "own_ahead_s", "peers_ahead_s", "agreed"),
    [
        (1, 0, {}, 0),
        (1, HOUR_S, {}, HOUR_S),
        (3, HOUR_S, {"n2": 0, "n3": 1}, 1),
        (3, -HOUR_S, {"n2": 0, "n3": 1}, 0),
        (3, 0, {"n2": HOUR_S, "n3": -HOUR_S}, 0),
        # The third clock is unknown: of two the earlier.
        (3, HOUR_S, {"n2": 0}, 0),
        (3, 0, {"n2": HOUR_S}, 0),
        # Two of five may be wrong, and two are unknown.
        (5, HOUR_S, {"n2": HOUR_S, "n3": 0}, 0),
        (5, HOUR_S, {"n2": HOUR_S, "n3": 0, "n4": 1, "n5": 2}, 2),
        # Nobody has told anything yet.
        (5, 7, {}, 7),
        (5, 7, {"n2": 3}, 3),
    ],
)
def test_cluster_time_is_the_median_of_the_voter_clocks(member_count, own_ahead_s, peers_ahead_s, agreed):
    assert agreed_s(clocks_of(**peers_ahead_s), own_ahead_s, voters_of(member_count)) == agreed


@pytest.mark.parametrize(
    ("voters", "peers_ahead_s", "agreed"),
    [
        (("n2",), {"n2": 5}, 5),
        (("n2", "n3", "n4"), {"n2": 5, "n3": 7, "n4": HOUR_S}, 7),
        (("n2", "n3", "n4"), {"n2": 5, "n3": 7, "n5": HOUR_S}, 5),
        # Only one of three is known, so the agreed clock may be any earlier one.
        (("n2", "n3", "n4"), {"n2": HOUR_S, "n5": 0}, 1),
        # It does not know the voters yet.
        ((), {"n2": 5}, 1),
    ],
)
def test_an_observer_derives_cluster_time_from_the_voter_clocks(voters, peers_ahead_s, agreed):
    assert agreed_s(clocks_of(**peers_ahead_s), 1, voters) == agreed


def test_cluster_time_is_computed_from_the_current_voters_only():
    clocks = clocks_of(n2=HOUR_S, n3=HOUR_S)
    assert agreed_s(clocks, 0, ("n1", "n2", "n3")) == HOUR_S
    assert agreed_s(clocks, 0, ("n1", "n2")) == 0
    assert agreed_s(clocks, 0, ("n1",)) == 0


def test_peer_clocks_are_extrapolated_between_reports():
    assert agreed_s(clocks_of(n2=0, n3=0), HOUR_S, voters_of(3), later_s=600) == 600


def test_a_corrected_peer_clock_replaces_its_earlier_reading():
    clocks = clocks_of(n2=HOUR_S, n3=HOUR_S)
    assert agreed_s(clocks, 0, voters_of(3)) == HOUR_S
    clocks.told("n2", NOON_NS, BOOTED_S)
    assert agreed_s(clocks, 0, voters_of(3)) == 0


def test_the_clock_offset_of_each_node_is_measured_against_the_cluster_median():
    ahead_s = clocks_of(n2=2, n4=-30).ahead_s(NOON_NS + HOUR_S * SECOND_NS, BOOTED_S, voters_of(5))
    assert ahead_s == {"n1": HOUR_S + 30, "n2": 32, "n4": 0}


@st.composite
def members(draw):
    """(member count, offsets of right clocks, offsets of wrong ones): a majority is known, and a minority is wrong."""
    member_count = draw(st.integers(1, 7))
    known_count = draw(st.integers(member_count // 2 + 1, member_count))
    wrong_count = draw(st.integers(0, min((member_count - 1) // 2, known_count - 1)))
    right = draw(st.lists(st.integers(-1, 1), min_size=known_count - wrong_count, max_size=known_count - wrong_count))
    wrong = draw(st.lists(st.integers(-(10**8), 10**8), min_size=wrong_count, max_size=wrong_count))
    return member_count, right, wrong


@given(members(), st.randoms(use_true_random=False))
def test_a_minority_of_wrong_clocks_cannot_push_cluster_time_into_the_future(drawn, draw):
    member_count, right, wrong = drawn
    own, *others = draw.sample(right + wrong, len(right) + len(wrong))
    clocks = clocks_of(**{f"n{number}": ahead for number, ahead in enumerate(others, 2)})
    agreed = agreed_s(clocks, own, voters_of(member_count))
    assert agreed <= max(right)
    if len(right) + len(wrong) == member_count:
        assert agreed >= min(right)


@pytest.mark.parametrize(
    ("voters", "own_ahead_s", "peers_ahead_s", "rivals_s"),
    [
        (voters_of(1), HOUR_S, {}, []),
        (voters_of(3), 0, {"n2": 1, "n3": 1}, []),
        (voters_of(3), -10, {"n2": 0, "n3": 0}, [0]),
        # A clock that is outvoted counts at no other node.
        (voters_of(3), 0, {"n2": -10, "n3": 0}, []),
        # Nobody can tell which of two clocks is right.
        (voters_of(2), -10, {"n2": 0}, [0]),
        (voters_of(2), 0, {"n2": -10}, [-10]),
        (voters_of(3), -10, {"n2": 0}, [0]),
        (voters_of(5), -10, {"n2": 0, "n3": HOUR_S}, [0, HOUR_S]),
        # An observer goes by the voters, and nobody goes by an observer.
        (("n2",), -10, {"n2": 0, "n3": HOUR_S}, [0]),
        ((), 0, {"n2": 5}, []),
    ],
)
def test_a_node_detects_peer_clocks_that_disagree_with_its_own(voters, own_ahead_s, peers_ahead_s, rivals_s):
    ahead_ns = clocks_of(**peers_ahead_s).rivals_ahead_ns(NOON_NS + own_ahead_s * SECOND_NS, BOOTED_S, voters)
    assert [own_ahead_s + ahead / SECOND_NS for ahead in ahead_ns] == rivals_s
