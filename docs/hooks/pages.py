"""The hook of mkdocs: it replaces three kinds of links with the files that they name, if they have a line of their own.

    [The program](../deploy/alerts.yml "code")                  the file as code
    [The rules](../raftbook/engine/SEMANTICS.md "include")      its text, with links that lead to pages of the site
    ![An order](assets/way-of-an-order.svg "inline")            a drawing that has the colours of the page

Outside the site, they are plain links. A link that leads nowhere ends the build, also in an included file.
"""

import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, Final

from mkdocs.exceptions import PluginError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from mkdocs.config.defaults import MkDocsConfig
    from mkdocs.structure.pages import Page

PROJECT_FOLDER: Final = Path(__file__).resolve().parents[2]

PAGE_OF_FILE: Final[Mapping[str, str]] = {
    "CHANGELOG.md": "changelog.md",
    "raftbook/ARCHITECTURE.md": "architecture.md",
    "raftbook/cluster/README.md": "cluster.md",
    "raftbook/serving/README.md": "serving.md",
    "raftbook/client/sending/SENDING.md": "sending.md",
    "raftbook/engine/SEMANTICS.md": "order-semantics.md",
    "raftbook/cluster/replication/PYSYNCOBJ.md": "pysyncobj.md",
    "raftbook/extras/simulator/DESIGN.md": "simulator.md",
}
"""The pages of the files outside docs/, for links to them."""

LANGUAGES: Final[Mapping[str, str]] = {
    ".json": "json",
    ".py": "python",
    ".service": "ini",
    ".toml": "toml",
    ".yaml": "yaml",
    ".yml": "yaml",
}

_MARKER: Final = re.compile(r'^!?\[[^\]]+\]\((\S+) "(code|include|inline)"\)$', re.MULTILINE)
_TITLE: Final = re.compile(r"\A# .*\n+")
_LINK: Final = re.compile(r"\[([^\]]+)\]\(([^)\s]+)\)")


def on_page_markdown(markdown: str, /, *, page: Page, config: MkDocsConfig, **_: object) -> str:
    """The page with what its markers name in their place."""
    del config

    def put(match: re.Match[str]) -> str:
        target, kind = match.groups()
        file = os.path.normpath(Path("docs", page.file.src_uri).parent / target)
        path, where = PROJECT_FOLDER / file, f"{page.file.src_uri}: {match[0]}"
        if not path.is_file():
            raise PluginError(f"{where}: the project has no such file")
        if kind == "include":
            return included(file, into=page.file.src_uri, where=where)
        text = path.read_text(encoding="utf-8")
        if kind == "inline":
            return f'<figure class="way-figure">{text}</figure>'
        return f"```{LANGUAGES.get(path.suffix, 'text')}\n{text.strip()}\n```"

    return _MARKER.sub(put, markdown)


def included(file: str, *, into: str, where: str) -> str:
    """The text of a file of the project without its title, which the page has, and with links that hold there."""
    path = PROJECT_FOLDER / file

    def lead(match: re.Match[str]) -> str:
        words, target = match.groups()
        if re.match(r"[a-z]+:|#", target):
            return match.group(0)
        linked, _, anchor = target.partition("#")
        linked_file = os.path.relpath(path.parent / linked, PROJECT_FOLDER)
        linked_page = (
            linked_file.removeprefix("docs/") if linked_file.startswith("docs/") else PAGE_OF_FILE.get(linked_file)
        )
        if linked_page is None:
            raise PluginError(f"{where}: {linked_file}, to which it links, is no page; name one in {__file__}")
        page = os.path.relpath(linked_page, Path(into).parent)
        return f"[{words}]({page}{'#' if anchor else ''}{anchor})"

    return _LINK.sub(lead, _TITLE.sub("", path.read_text(encoding="utf-8")))
