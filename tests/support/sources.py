"""The project's modules, parsed, and the tree of ARCHITECTURE.md."""

import ast
import re
from functools import cache
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent.parent
PACKAGES = ("raftbook", "cli")


def read_tree() -> dict[str, str]:
    """The files and folders in the tree of ARCHITECTURE.md, as module names, each with its description."""
    tree = (ROOT / "raftbook/ARCHITECTURE.md").read_text().partition("\n## Folders\n")[2]
    units, path = {}, []
    for indent, name, words in re.findall(r"^    ( *)(\w+)(?:/|\.py)( +\S.*)?$", tree, re.MULTILINE):
        path[len(indent) // 2 :] = [name]
        if words and path[0] in PACKAGES:
            units[".".join(path)] = words.strip()
    return units


TREE = read_tree()
ENGINE = "raftbook.engine"
EXTRAS = ("raftbook.extras", "cli.extras")


@cache
def parse(path: Path) -> ast.Module:
    return ast.parse(path.read_text(encoding="utf-8"), str(path))


@cache
def nodes_of(tree: ast.Module) -> tuple[ast.AST, ...]:
    """A walk through all sources takes a second, so the checks share one."""
    return tuple(ast.walk(tree))


class Module(NamedTuple):
    name: str
    path: Path

    @property
    def tree(self) -> ast.Module:
        """Parsed by the tests that need it, not by every worker that collects them."""
        return parse(self.path)


def modules() -> list[Module]:
    found = []
    for folder in PACKAGES:
        for path in sorted((ROOT / folder).rglob("*.py")):
            parts = path.relative_to(ROOT).with_suffix("").parts
            name = ".".join(parts[:-1] if parts[-1] == "__init__" else parts)
            found.append(Module(name, path))
    return found


MODULES = modules()
NAMES = {module.name for module in MODULES}


@cache
def imports_of(tree: ast.Module) -> list[str]:
    """The full names of all modules that are imported, at the top, in functions and for type checking alike."""
    imported = []
    for node in nodes_of(tree):
        if isinstance(node, ast.Import):
            imported += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            assert node.module is not None, "imports name the whole module"
            assert node.level == 0, "imports name the whole module"
            # `from raftbook import codec` imports a module, `from raftbook import __version__` a value.
            names = [f"{node.module}.{alias.name}" for alias in node.names]
            imported += [name if name in NAMES else node.module for name in names]
    return imported


def within(name: str, prefixes) -> bool:
    return any(name == prefix or name.startswith(prefix + ".") for prefix in prefixes)
