"""Names that are one typo away from a known name."""

from hypothesis import given
from hypothesis import strategies as st

from raftbook.basics.near_names import one_typo_away, slips


@given(st.text("abc", min_size=1, max_size=9))
def test_every_typo_of_a_known_name_is_found(known):
    typos = {*slips(known, "abcd")} - {known}
    assert one_typo_away([*typos, known, f"{known}xy"], [known]) == dict.fromkeys(typos, known)
