"""Checks a page with axe-core, which tools/pages locks."""

import subprocess
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from playwright.async_api import Page

ROOT = Path(__file__).resolve().parents[2]
RUN = """async (runOnly) => (await axe.run({resultTypes: ["violations"], preload: false, ...runOnly})).violations
    .filter(({impact}) => ["serious", "critical"].includes(impact))
    .flatMap(({id, nodes}) => nodes.map(({target, failureSummary}) => `${id} at ${target}: ${failureSummary}`))"""


@cache
def _source() -> str:
    subprocess.run(["make", "--silent", "tools/pages/node_modules/ready"], cwd=ROOT, check=True)
    return (ROOT / "tools/pages/node_modules/axe-core/axe.min.js").read_text()


async def violations(page: Page) -> list[str]:
    """The serious and critical findings in what the page shows now, in light and in dark colors."""
    if await page.evaluate("typeof axe") == "undefined":
        await page.evaluate(f"{_source()}; null")
    found = []
    for scheme, options in (("dark", {"runOnly": ["color-contrast", "link-in-text-block"]}), ("light", {})):
        await page.emulate_media(color_scheme=scheme)
        found += [f"{page.url} ({scheme}): {each}" for each in await page.evaluate(RUN, options)]
    return found
