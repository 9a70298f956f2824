"""The manual lists the public modules, and they keep their names. Add new names to public_names.toml; remove none."""

import inspect
import re
import tomllib
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name

import pytest

from raftbook.vocabulary.commands import TABLE
from tests.support.sources import MODULES, ROOT

PUBLIC = tomllib.loads(Path(__file__).with_name("public_names.toml").read_text())
PUBLIC["raftbook.engine"] += " ".join(row.kind.__name__ for row in TABLE)


def test_the_manual_lists_exactly_the_modules_that_export_names():
    table, _, below = (ROOT / "docs/reference/python-modules.md").read_text().rpartition("|")
    exporting = {module.name for module in MODULES if "\n__all__" in module.path.read_text()}
    assert set(re.findall("`(raftbook.*?)`", table)) == exporting == set(PUBLIC)
    for name in re.findall("`(raftbook.*?)`", below):
        resolve_name(name)


@pytest.mark.parametrize("name", PUBLIC)
def test_a_public_module_exports_exactly_its_recorded_names(name):
    module = import_module(name)
    assert {one for one in module.__all__ if hasattr(module, one)} == set(PUBLIC[name].split())


@pytest.mark.interpreted
@pytest.mark.parametrize("name", PUBLIC)
def test_help_and_mocks_can_read_the_signature_of_everything_public(name):
    """`inspect.signature` evaluates annotations, so their names must not be imported only for type checkers."""
    module, unreadable = import_module(name), set()
    for value in (getattr(module, one) for one in module.__all__):
        members = [one for key, one in inspect.getmembers_static(value) if not key.startswith("_") or key == "__init__"]
        for one in [value, *members] if inspect.isclass(value) else [value]:
            function = one.fget if isinstance(one, property) else getattr(one, "__func__", one)
            try:
                if inspect.isfunction(function):
                    inspect.signature(function)
            except NameError as error:
                unreadable.add(f"{function.__module__}: {error.name}")
    assert sorted(unreadable) == []
