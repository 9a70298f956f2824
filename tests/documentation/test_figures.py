"""The figures of the manual and the README are those of the stored run, and `make figures` stores no other."""

import json
import os
import re
import shutil
from importlib.machinery import EXTENSION_SUFFIXES

import pytest

import hatch_build
from raftbook.extras.bench.kit.measurement import BenchmarkFailedError, Measurement
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from tools.figures import measuring
from tools.figures.__main__ import main
from tools.figures.pages import BLOCK, PAGES, RESULTS, TABLES, compared, filled

pytestmark = pytest.mark.quick

LASTING = "a lasting run at the leader"


def text_of(name, root=PROJECT_FOLDER):
    return (root / name).read_text(encoding="utf-8")


@pytest.fixture
def stored():
    return json.loads(text_of(RESULTS))


@pytest.fixture
def root(tmp_path):
    """A checkout with the pages, the stored results and one source to compile."""
    for name in (*PAGES, RESULTS):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(PROJECT_FOLDER / name, tmp_path / name)
    (tmp_path / "raftbook").mkdir()
    (tmp_path / "raftbook/book.py").write_text(hatch_build.MARK)
    return tmp_path


def is_unchanged(root):
    return all(text_of(name, root) == text_of(name) for name in (*PAGES, RESULTS))


def test_the_pages_match_the_stored_results_of_a_full_compiled_run(stored):
    assert (stored["is_trial"], stored["machine"]["engine"]) == (False, "compiled")
    for name in PAGES:
        assert text_of(name) == filled(text_of(name), stored), "run: make figures FIGURES=render"
    assert {found[2] for name in PAGES for found in BLOCK.finditer(text_of(name))} == TABLES.keys()


@pytest.mark.parametrize("name", PAGES)
def test_no_figure_is_typed_by_hand(name):
    prose = BLOCK.sub("", text_of(name))
    assert re.findall(r"\d (?:µs|ms|bytes|[KMG]i?B|times|%|(?:\w+ )?a second)(?!\w)", prose) == []


def test_every_ratio_equals_the_quotient_of_the_two_figures_in_its_row():
    tables = re.findall(r"\| ratio \|\n.*\n((?:\|.*\n)+)", text_of(PAGES[0]))
    rows = [row.split("|")[2:-1] for table in tables for row in table.splitlines()]
    assert len(rows) >= 4
    for row in rows:
        ours, theirs, ratio = (float(cell.split()[0].replace(",", "")) for cell in row)
        assert ratio == round(ours / theirs, 2), row


def test_render_restores_a_page_that_was_edited_by_hand(root):
    page = root / PAGES[0]
    page.write_text(text_of(PAGES[0]).replace("| orders a second", "| typed by hand"), encoding="utf-8")
    assert not is_unchanged(root)
    main(["render"], root)
    assert is_unchanged(root)


def test_render_refuses_the_results_of_a_trial_run(root, stored):
    (root / RESULTS).write_text(json.dumps({**stored, "is_trial": True}))
    with pytest.raises(SystemExit, match="of a trial"):
        main(["render"], root)
    assert text_of(PAGES[0], root) == text_of(PAGES[0])


def test_measuring_is_refused_without_etcd_postgres_and_a_compiled_build(root, monkeypatch):
    monkeypatch.setattr(measuring, "INITDB", None)
    monkeypatch.setattr(shutil, "which", lambda _: None)
    monkeypatch.setattr(measuring, "other_problems", lambda _: [])  # This may be no clone.
    with pytest.raises(SystemExit, match=r"(?s)install etcd-server.*install postgresql.*not compiled"):
        main([], root)
    assert is_unchanged(root)


def test_a_build_is_stale_if_a_source_is_newer_or_was_not_compiled(root):
    library, module = (root / f"{name}{EXTENSION_SUFFIXES[0]}" for name in ("raftbook__mypyc", "raftbook/book"))
    stale = ["raftbook/book.py has changed since it was compiled; run `make compiled` again"]
    library.touch()
    assert measuring.build_problems(root) == stale
    module.touch()
    assert measuring.build_problems(root) == []
    os.utime(library, (0, 0))
    assert measuring.build_problems(root) == stale


def test_a_failed_benchmark_leaves_the_pages_unchanged_and_resume_reruns_only_that_benchmark(root, stored, monkeypatch):
    calls = []

    async def fails_once(_bench):
        calls.append("fails")
        if len(calls) == 1:
            raise BenchmarkFailedError("no leader")
        return [Measurement("late", "how", {"p50_ms": 2})]

    async def works(_bench):
        calls.append("works")
        return [Measurement("early", "how", {"p50_ms": 1}, spread={"p50_ms": (0.5, 3)})]

    monkeypatch.setattr(measuring, "PARTS", {"first": fails_once, "second": works})
    monkeypatch.setattr(measuring, "new_results", lambda *_, **__: stored)
    for check in ("missing_programs", "build_problems", "other_problems", "has_changed_since"):
        monkeypatch.setattr(measuring, check, lambda *_: [])
    with pytest.raises(SystemExit, match=r"(?s)no results: first\..*measure --resume"):
        main(["--data-dir", str(root)], root)
    assert is_unchanged(root)
    main(["--resume", "--data-dir", str(root)], root)
    assert calls == ["fails", "works", "fails"]
    parts = json.loads(text_of(RESULTS, root))["parts"]
    assert (parts["first"]["late"]["p50_ms"], parts["second"]["early"]["p50_ms"]) == ([2], [1, 0.5, 3])


def test_a_comparison_flags_figures_outside_the_stored_ranges(stored):
    assert "OUTSIDE" not in compared(stored, stored)
    other = json.loads(text_of(RESULTS))
    other["parts"]["lasting"][LASTING]["orders_per_s"][0] = 2 * stored["parts"]["lasting"][LASTING]["orders_per_s"][2]
    del other["parts"]["fix"]
    told = compared(stored, other)
    [outside] = [line for line in told.splitlines() if "OUTSIDE" in line]
    assert outside.startswith(f"| {LASTING}: orders_per_s |")
    assert re.search(r"1 outside, \d+ no range, 3 not measured", told)
