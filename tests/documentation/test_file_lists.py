"""A package whose docstring lists its files lists them all, and no others."""

import ast
import re
from pathlib import Path

import pytest

from tests.support.sources import ROOT

HEAD = re.compile(r"^ *((?:[\w/.]+, )*[\w/.]+) {2,}\S", re.MULTILINE)
"""A row begins with the names of files or folders. A gap separates them from their job."""
MENTION = re.compile(r"\w+_\w+|\w+(?=\.py)|(?<=`)\w+(?=`)")
"""A row's text may name further files, in a way that is no ordinary word."""


def wrong_names(folder: Path) -> dict[str, list[str]]:
    """Compares the folder with its list. A listed folder stands for its files."""
    text = ast.get_docstring(ast.parse((folder / "__init__.py").read_text())) or ""
    files = [file.relative_to(folder).with_suffix("") for file in folder.rglob("*.py") if file.stem != "__init__"]
    known = {part.as_posix() for file in files for part in (file, *file.parents)}
    heads, mentioned = set(), set()
    for paragraph in text.split("\n\n"):
        names = {name.removesuffix(".py").rstrip("/") for row in HEAD.findall(paragraph) for name in row.split(", ")}
        if names & known:
            heads |= names
            mentioned.update(MENTION.findall(paragraph))
    missing = [
        file.as_posix()
        for file in files
        if heads and file.name not in mentioned and heads.isdisjoint(part.as_posix() for part in (file, *file.parents))
    ]
    return {kind: sorted(found) for kind, found in {"missing": missing, "gone": heads - known}.items() if found}


def test_each_list_of_files_matches_its_folder():
    folders = [file.parent for root in ("raftbook", "cli") for file in (ROOT / root).rglob("__init__.py")]
    assert not {str(folder.relative_to(ROOT)): wrong for folder in folders if (wrong := wrong_names(folder))}


@pytest.mark.parametrize(
    ("rows", "wrong"),
    [
        ("a.py  one\nb/    two", {}),
        ("a, b/c  both", {}),
        ("a.py  one, with `c`", {}),
        ("This package has no list.", {}),
        ("a.py  one", {"missing": ["b/c"]}),
        ("a.py  one\nb/    two\nd.py  three", {"gone": ["d"]}),
    ],
)
def test_the_check_finds_missing_and_deleted_files(tmp_path, rows, wrong):
    (tmp_path / "b").mkdir()
    for name in ("a.py", "b/c.py"):
        (tmp_path / name).touch()
    (tmp_path / "__init__.py").write_text(f'"""A package.\n\n{rows}\n"""')
    assert wrong_names(tmp_path) == wrong
