"""The lives in `lives/` end as written, and each shows its fault. `pytest --rewrite` writes new endings."""

from pathlib import Path

import pytest

from tests.cluster.explorer.faults import FAULTS, having
from tests.cluster.explorer.lives import SEPARATOR, Life, play, shrink
from tests.cluster.explorer.search import Search

LIVES = Path(__file__).parent / "lives"


@pytest.mark.parametrize("path", sorted(LIVES.glob("*.txt")), ids=lambda path: path.stem)
def test_each_life_ends_as_written(path, request):
    written = path.read_text()
    outcome = play(Life.read(written))
    assert outcome.failure is None
    played = f"{written.partition(SEPARATOR)[0]}{SEPARATOR}\n{outcome}"
    if request.config.getoption("--rewrite"):
        path.write_text(played)
    else:
        assert played == written


@pytest.mark.interpreted
@pytest.mark.parametrize("fault", FAULTS)
def test_the_life_of_each_fault_fails_with_that_fault(fault):
    with having(fault):
        failure = play(Life.read((LIVES / f"{fault}.txt").read_text())).failure
    assert failure, f"find a new life with `python -m tests.cluster.explorer --with {fault}`"


@pytest.mark.parametrize("seed", [1, 2])
def test_drawn_lives_keep_the_rules(seed):
    search = Search(seed)
    for _ in range(60):
        life = search.next_life()
        assert Life.read(str(life)) == life
        assert search.play(life).failure is None, str(life)
    assert search.counts["leaders"] > 60


def test_shrinking_keeps_only_what_a_failure_needs():
    life = Life.read("cluster retained=2\nround\nsubmit n1 3\ncrash n2 7\nflow 5 1\nround\n")
    assert str(shrink(life, lambda one: "n2 down" in str(play(one)))) == "cluster\ncrash n2\n"
