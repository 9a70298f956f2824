"""Whose state is right is a question of majority, and nobody is judged at an index that he has not reached."""

from raftbook.cluster.member.digest_comparison import Claim, Difference, DigestComparison

OF_THREE = ("a", "b", "c")
OF_FIVE = (*OF_THREE, "d", "e")
OWN = {index: f"own-{index}" for index in range(100, 201)}


def heard(comparison: DigestComparison, peer: str, index: int, digest: str | None = None) -> list[Difference]:
    comparison.claimed(peer, Claim(index, OWN[index] if digest is None else digest))
    comparison.review(200, OWN.get)
    return comparison.differences


def test_an_index_is_confirmed_once_a_majority_reports_the_same_digest():
    comparison = DigestComparison("a")
    assert comparison.agreed_index(200, OF_FIVE) == 0
    assert heard(comparison, "b", 150) == []
    assert comparison.agreed_index(200, OF_FIVE) == 0
    heard(comparison, "c", 120)
    assert comparison.agreed_index(200, OF_FIVE) == 120
    heard(comparison, "d", 180)
    assert comparison.agreed_index(200, OF_FIVE) == 150
    heard(comparison, "d", 130)
    assert comparison.agreed_index(200, OF_FIVE) == 150
    assert comparison.differences == []


def test_a_single_node_confirms_its_own_digest():
    assert DigestComparison("a").agreed_index(17, ("a",)) == 17


def test_a_node_is_not_considered_diverged_when_only_a_minority_disagrees():
    comparison = DigestComparison("a")
    first = [Difference("b", 150, "own-150", "other")]
    assert heard(comparison, "b", 150, "other") == first
    assert not comparison.is_outvoted(OF_THREE)
    assert heard(comparison, "b", 160, "other") == first


def test_a_node_is_considered_diverged_when_the_majority_has_a_different_digest():
    comparison = DigestComparison("a")
    heard(comparison, "c", 150, "other")
    heard(comparison, "b", 140, "other")
    assert comparison.is_outvoted(OF_THREE)
    assert [difference.peer for difference in comparison.differences] == ["b", "c"]

    of_five = DigestComparison("a")
    heard(of_five, "b", 150, "other")
    heard(of_five, "c", 150, "other")
    assert not of_five.is_outvoted(OF_FIVE)
    heard(of_five, "d", 150, "other")
    assert of_five.is_outvoted(OF_FIVE)


def test_a_peer_digest_for_a_future_index_is_kept_until_that_index_is_applied():
    comparison = DigestComparison("a")
    comparison.claimed("b", Claim(180, "other"))
    comparison.review(179, OWN.get)
    assert comparison.differences == []
    comparison.claimed("b", Claim(190, OWN[190]))
    comparison.review(180, OWN.get)
    assert [difference.log_index for difference in comparison.differences] == [180]


def test_a_peer_digest_is_ignored_if_the_local_digest_for_its_index_is_gone():
    comparison = DigestComparison("a")
    assert heard(comparison, "b", 50, "other") == []
    assert comparison.agreed_index(200, OF_THREE) == 0
    assert heard(comparison, "b", 150) == []
    assert comparison.agreed_index(200, OF_THREE) == 150


def test_an_empty_peer_digest_is_ignored():
    comparison = DigestComparison("a")
    assert heard(comparison, "b", 150, "") == []
    assert comparison.agreed_index(200, OF_THREE) == 0


def test_a_disconnect_clears_the_comparison_with_that_peer():
    comparison = DigestComparison("a")
    heard(comparison, "b", 150, "other")
    heard(comparison, "c", 150)
    comparison.forget("b")
    comparison.forget("c")
    assert comparison.differences == []
    assert comparison.agreed_index(200, OF_THREE) == 0
    heard(comparison, "b", 160)
    assert comparison.agreed_index(200, OF_THREE) == 160


def test_only_the_digests_of_voters_count_towards_a_majority():
    comparison = DigestComparison("a")
    heard(comparison, "b", 150)
    heard(comparison, "x", 180)
    assert comparison.agreed_index(200, OF_THREE) == 150
    assert comparison.agreed_index(200, ("b", "c", "d")) == 0, "an observer's own state is no evidence"
    assert comparison.agreed_index(200, ("b", "x")) == 150
    heard(comparison, "c", 150, "other")
    heard(comparison, "y", 150, "other")
    assert not comparison.is_outvoted(OF_THREE)
    assert comparison.is_outvoted(("a", "c", "y"))
