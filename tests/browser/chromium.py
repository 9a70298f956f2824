"""The browser of the tests: Debian's chromium, driven by playwright."""

import io
import os
import shutil
from typing import TYPE_CHECKING, Final

from PIL import Image

if TYPE_CHECKING:
    from pathlib import Path

    from playwright.async_api import Browser, Playwright

NAMES: Final = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome")
"""The first needs half of the processor time of the others."""


class NoBrowserError(Exception):
    """There is no chromium; the message says what to do."""


async def launch(playwright: Playwright) -> Browser:
    """A browser without a window. Whatever it would fetch for itself goes nowhere."""
    path = next((found for name in NAMES if (found := shutil.which(name))), None)
    if path is None:
        raise NoBrowserError(
            "the page is tested in a real browser, and there is no chromium on this machine: "
            "run .ci/install-browser (Debian: apt-get install chromium-headless-shell)"
        )
    options = [
        "--disable-gpu",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--no-first-run",
    ]
    if os.geteuid() == 0:
        options.append("--no-sandbox")  # Which chromium asks of root, as CI is.
    return await playwright.chromium.launch(executable_path=path, args=options)


def save_small(screenshot: bytes, path: Path, *, shrink: int = 1) -> None:
    """With 256 colors, a picture takes less than half of the room."""
    picture = Image.open(io.BytesIO(screenshot)).convert("RGB").reduce(shrink)
    picture.quantize(method=Image.Quantize.MAXCOVERAGE, kmeans=2).save(path, optimize=True)
