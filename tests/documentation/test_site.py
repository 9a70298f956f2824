"""The documentation's site: it is built strictly, needs nothing from anywhere, and leaves nothing out."""

import importlib
import os
import re
import subprocess
import sys
from types import SimpleNamespace
from typing import TYPE_CHECKING

import pytest
from mkdocs.exceptions import PluginError

from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from raftbook.vocabulary.types import Reason
from tests.extras.binance.clients.environments import CLIENTS
from tests.support.documented_commands import steps_of
from tools import references

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [pytest.mark.system, pytest.mark.xdist_group("site")]

HOOKS = PROJECT_FOLDER / "docs" / "hooks"
README = PROJECT_FOLDER / "README.md"


def build(folder: Path, *options: str) -> subprocess.CompletedProcess[str]:
    # Not --quiet, which keeps warnings from being counted.
    return subprocess.run(
        [sys.executable, "-m", "mkdocs", "build", "--strict", "--site-dir", str(folder), *options],
        cwd=PROJECT_FOLDER,
        env={**os.environ, "NO_MKDOCS_2_WARNING": "1"},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """Where the site stands: built with every link, anchor and marker checked."""
    folder = tmp_path_factory.mktemp("site")
    built = build(folder)
    assert built.returncode == 0, built.stdout + built.stderr
    return folder


@pytest.fixture
def hook(monkeypatch):
    """docs/hooks/pages.py, as mkdocs finds it."""
    monkeypatch.syspath_prepend(str(HOOKS))
    return importlib.import_module("pages")


def test_a_broken_link_or_anchor_fails_the_build(tmp_path):
    """With the project's own settings, for pages of which one links to what is not there."""
    pages = tmp_path / "docs"
    pages.mkdir()
    (pages / "index.md").write_text("# One\n\n[two](two.md#two)\n")
    (pages / "two.md").write_text("# Two\n")
    settings = tmp_path / "mkdocs.yml"
    settings.write_text(
        f"INHERIT: {PROJECT_FOLDER / 'mkdocs.yml'}\ndocs_dir: {pages}\nnav: [index.md, two.md]\nhooks: []\n"
        "theme: {name: mkdocs}\nplugins: []\nwatch: []\n"
    )
    good = build(tmp_path / "site", "--config-file", str(settings))
    assert good.returncode == 0, good.stderr
    for broken in ("[two](too.md)", "[two](two.md#too)", "[two](#too)"):
        (pages / "index.md").write_text(f"# One\n\n{broken}\n")
        assert build(tmp_path / "site", "--config-file", str(settings)).returncode == 1, broken


def text_of(site: Path, page: str) -> str:
    return (site / page).read_text(encoding="utf-8")


def test_the_site_loads_no_resources_from_other_hosts(site):
    """No page and no style names another host for a script, a style, a font or a picture."""
    fetched = re.compile(r"<(?:script|img|iframe|source|link)\b[^>]*\b(?:src|href)=[\"']?(?:https?:)?//[^\"'\s>]+")
    for page in site.rglob("*.html"):
        assert fetched.findall(page.read_text(encoding="utf-8")) == [], page
    for style in site.rglob("*.css"):
        assert not re.search(r"(?:@import|url\()\s*[\"']?(?:https?:)?//", style.read_text(encoding="utf-8")), style


def test_the_offline_search_index_contains_the_pages(site):
    index = text_of(site, "search/search_index.js")
    assert "concepts.html" in index
    assert "raftbook node rebuild" in index


def test_every_command_option_endpoint_and_key_is_in_its_reference(site):
    commands = text_of(site, "reference/commands.html")
    names = references.commands.command_names()
    assert {"raftbook submit", "raftbook node rebuild", "raftbook log replay", "raftbook certs renew"} <= set(names)
    for name in names:
        assert f'id="{name.replace(" ", "-")}"' in commands
    assert "--self-trade-prevention" in commands

    configuration = text_of(site, "reference/configuration.html")
    reference = references.configuration
    keys = [key for _, kind in reference.tables() for key in reference.keys_of(kind)]
    assert {"heartbeat_s", "intake_max_items", "peer_address"} <= set(keys)
    for key in keys:
        assert f"<code>{key}</code>" in configuration

    http = text_of(site, "reference/http.html")
    for path, methods in references.http.openapi_document()["paths"].items():
        for method in methods:
            assert f"{method.upper()} {path}" in http


def test_every_type_of_the_client_is_explained_in_its_reference(site):
    page = text_of(site, "reference/python-client.html")
    reference = references.client.render()
    types = set(re.findall(r"\]\(#(\w+)\)", reference))
    assert {"commandlike", "readoptions", "verification", "syncbook"} <= types
    for link in ("[Order](http.md#order)", "[Report](http.md#report)", "[OrderBook](http.md#orderbyorderbook)"):
        assert link in reference
    assert [name for name in types if f'id="{name}"' not in page] == []
    for field in ("market_protection", "public_key", "valid_for_s"):
        assert f"<code>{field}</code>" in page


def test_every_name_of_the_client_has_a_description():
    reference = re.sub(r"^(```.*?^```|Types: .*?)$", "", references.client.render(), flags=re.MULTILINE | re.DOTALL)
    sections = re.split(r"^#{2,4} ", reference, flags=re.MULTILINE)[1:]
    titles = ("Clients", "What methods return", "Documents")
    assert len(sections) > 100
    assert [text.strip() for text in sections if "\n" not in text.strip() and text.strip() not in titles] == []


def test_the_order_semantics_page_includes_the_engines_reason_codes(site):
    page = text_of(site, "order-semantics.html")
    for reason in ("display_quantity_too_small", "replaced_to_zero", "notional_too_small"):
        assert f"<code>{reason}</code>" in page


def test_every_error_code_is_explained_in_the_reference():
    """Refusals have reasons, which the semantics explain; whatever else may be answered stands in the table."""
    told = (PROJECT_FOLDER / "docs" / "reference" / "errors.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| (`[^|]+`) \| (\d{3}) \|", told, re.MULTILINE)
    explained = {(code, int(status)) for cell, status in rows for code in re.findall(r"`([a-z_0-9]+)`", cell)}
    possible = {
        (code, status)
        for code, statuses in references.http.problem_codes().items()
        for status in statuses
        if status != 409 or code.upper() not in Reason.__members__
    }
    assert possible - explained == set()


def test_generated_sections_are_rewritten_and_the_rest_of_the_page_is_kept():
    begin, end = "<!-- tools/generate.py: refusals -->", "<!-- tools/generate.py: end -->"
    page = references.filled(f"before\n{begin}\nold text\n{end}\nbetween\n{begin}\n{end}\nafter\n")
    part = f"{begin}\n\n{references.http.render_refusals()}\n\n{end}"
    assert page == f"before\n{part}\nbetween\n{part}\nafter\n"
    assert references.filled(page) == page
    with pytest.raises(ValueError, match="there is no part refusal;"):
        references.filled(page.replace(": refusals", ": refusal"))
    for without_end in (f"{begin}\ntext\n", f"{begin}\ntext\n{begin}\n{end}\n"):
        with pytest.raises(ValueError, match="each part needs the line"):
            references.filled(without_end)


def test_including_a_missing_file_fails_the_build(hook):
    page = SimpleNamespace(file=SimpleNamespace(src_uri="concepts.md"))

    def rendered(markdown: str) -> str:
        return hook.on_page_markdown(markdown, page=page, config=None)

    assert rendered("[words](money.md)") == "[words](money.md)"
    assert "<svg" in rendered('![An order](assets/way-of-an-order.svg "inline")')
    with pytest.raises(PluginError, match="no such file"):
        rendered('[The rules](../raftbook/engine/SEMANTIC.md "include")')
    assert rendered('[The rules](../deploy/alerts.yml "code")').startswith("```yaml\n# Alert rules")
    with pytest.raises(PluginError, match="no such file"):
        rendered('[The rules](../deploy/alert.yml "code")')


def test_the_section_of_each_binance_client_includes_the_tested_example():
    page = (PROJECT_FOLDER / "docs" / "binance" / "clients.md").read_text(encoding="utf-8")
    sections = {text.split()[0].replace("_", "-"): text for text in page.split("\n## ")}
    for client in CLIENTS:
        marker = f'](../../{client.example.relative_to(PROJECT_FOLDER)} "code")\n'
        assert marker in sections[client.package.replace("_", "-")]


def test_links_in_an_included_file_are_rewritten_to_site_pages(hook, tmp_path, monkeypatch):
    monkeypatch.setattr(hook, "PROJECT_FOLDER", tmp_path)
    folder = tmp_path / "raftbook"
    folder.mkdir()
    file = folder / "ARCHITECTURE.md"
    file.write_text("# Title\n\nsee [rules](engine/SEMANTICS.md#orders), [there](https://x.y), [here](#below)\n")
    included = hook.included("raftbook/ARCHITECTURE.md", into="inside/architecture.md", where="")
    assert included == "see [rules](../order-semantics.md#orders), [there](https://x.y), [here](#below)\n"
    file.write_text("# Title\n\n[code](engine/trading/matching.py)\n")
    with pytest.raises(PluginError, match=r"raftbook/engine/trading/matching.py, to which it links, is no page"):
        hook.included("raftbook/ARCHITECTURE.md", into="architecture.md", where="")


def test_the_readme_is_short_and_its_examples_run_and_its_links_resolve():
    """tests/system runs its blocks."""
    text = README.read_text(encoding="utf-8")
    assert len(steps_of(README)) == text.count("```") // 2, "every fenced block runs"
    assert len(text.split()) <= 1_000
    for target in re.findall(r"\]\(([^)#\s]+)", text):
        assert target.startswith("https://") or (PROJECT_FOLDER / target).exists(), target


@pytest.mark.parametrize(
    ("page", "anchor"),
    [
        ("binance/index", "in-a-sandbox"),
        ("group", "the-ranking"),
        ("operating/security", "a-lost-machine"),
        ("operating/security", "settings-that-all-nodes-share"),
        ("prediction-market", "several-answers"),
        ("three-machines", "names-and-nat"),
    ],
)
def test_anchors_that_released_versions_link_to_still_exist(site, page, anchor):
    assert f'id="{anchor}"' in text_of(site, f"{page}.html")
