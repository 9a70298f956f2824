"""Runs the pages' JavaScript modules on a blank page."""

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest_asyncio
from playwright.async_api import Browser, Page

from raftbook.extras.local_cluster.local_cluster import LocalCluster
from raftbook.serving.api.page import load_assets

BIG = "(_, value) => (typeof value === 'bigint' ? `${value}n` : value)"


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def blank(cluster: LocalCluster, browser: Browser) -> AsyncIterator[Page]:
    """A page of a node's origin on which nothing runs, so that its modules can be imported."""
    context = await browser.new_context(timezone_id="America/New_York")
    page = await context.new_page()
    await page.goto(f"{cluster.url('n1')}/assets/vendor/inter.LICENSE.txt")
    yield page
    await context.close()


MODULES = {Path(name).stem: name for name in load_assets() if name.endswith(".js")}


async def run(page: Page, modules: str, code: str, argument: Any = None) -> Any:
    """What `code` returns, BigInts as texts with an n; `modules` are the names of those that it may use."""
    names = modules.split()
    imports = ", ".join(f"import('/assets/{MODULES[name]}')" for name in names)
    function = f"""async (argument) => {{
      const [{", ".join(names)}] = await Promise.all([{imports}]);
      const run = async () => {{ {code} }};
      return JSON.stringify(await run() ?? null, {BIG});
    }}"""
    return json.loads(await page.evaluate(function, argument))
