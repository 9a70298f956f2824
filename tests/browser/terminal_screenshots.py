"""Pictures of the terminal: python -m tests.browser.terminal_screenshots FOLDER.

It runs the demo and a sandbox of its own, and takes about two minutes. The files are those of docs/images.
"""

import asyncio
import io
import re
import sys
import time
from pathlib import Path

from playwright.async_api import async_playwright
from rich.console import Console

from cli.display.live_book import LiveLadder, live_ladder, node_names
from cli.extras.demo import command
from cli.extras.demo import view as demo_view
from cli.extras.demo.scenario import Plan, run_scenario
from cli.extras.top.app import TopApp
from cli.extras.top.source import Source
from raftbook.client import RaftbookClient
from raftbook.sandbox import Sandbox
from tests.browser.chromium import launch, save_small

SYMBOL = "BTCUSDT"
WATCHED_S = 35
"""Long enough to fill the charts of the rates."""
OVERSAMPLING = 4
JOINED_LINES = "g[class$=-matrix] { font: 21px 'DejaVu Sans Mono' } g[class$=-matrix] text { clip-path: none }"
"""Rich spaces its rows for another font. At this size, the pieces of a table's lines overlap."""


async def top(client: RaftbookClient) -> str:
    app = TopApp(Source(client), 1.0)
    async with app.run_test(size=(110, 22)) as pilot:
        await pilot.pause(WATCHED_S)
        return app.export_screenshot(title="raftbook top")


async def ladder(client: RaftbookClient) -> str:
    async with client.local_book(SYMBOL) as book, client.feed("trades", SYMBOL) as trades:
        view = LiveLadder(book, await node_names(client))
        following = asyncio.create_task(view.follow_trades(trades))
        for _ in range(WATCHED_S):
            await asyncio.sleep(1)
            frame = view.frame(time.monotonic())
        following.cancel()
    screen = Console(file=io.StringIO(), width=96, record=True, color_system="truecolor")
    screen.print(live_ladder(frame, depth=10, width=screen.width, height=27))
    return screen.export_svg(title=f"raftbook book {SYMBOL} --watch")


async def demo() -> dict[str, str]:
    """Draws the last two tables of a run: the partition and the books."""
    plan = Plan(command.DEFAULT_SECONDS, command.DEFAULT_KILL_EVERY_S, 1, None, command.DEFAULT_RATE)
    with command.temporary_folder() as folder:
        outcome = await run_scenario(plan, folder, lambda _: None)
    assert outcome.problems == []
    screen = Console(file=io.StringIO(), width=76, record=True, color_system="truecolor")
    screen.print(*demo_view.closing_view(outcome).renderables[-2:])
    return {"terminal-demo": screen.export_svg(title="raftbook demo")}


async def market() -> dict[str, str]:
    with Sandbox(nodes=3, still=False) as sandbox:
        async with RaftbookClient(sandbox.url) as client:
            drawings = await asyncio.gather(top(client), ladder(client))
    return dict(zip(("terminal-top", "terminal-book"), drawings, strict=True))


async def take_pictures(drawings: dict[str, str], folder: Path) -> None:
    async with async_playwright() as playwright:
        browser = await launch(playwright)
        page = await browser.new_page(viewport={"width": 1300, "height": 900}, device_scale_factor=OVERSAMPLING)
        for name, drawing in drawings.items():
            fitted = drawing.replace(" textLength=", ' lengthAdjust="spacingAndGlyphs" textLength=')
            await page.set_content(re.sub(r"@font-face \{.*?\}", "", fitted, flags=re.DOTALL))  # They are on the web.
            await page.add_style_tag(content=JOINED_LINES)
            save_small(await page.locator("svg").screenshot(), folder / f"{name}.png", shrink=OVERSAMPLING)
        await browser.close()


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: python -m tests.browser.terminal_screenshots FOLDER")
    asyncio.run(take_pictures(asyncio.run(demo()) | asyncio.run(market()), Path(sys.argv[1])))
