"""Enters and reads over HTTP, and lists the scripts of the pages."""

import base64
import hashlib
import re

import httpx2

from raftbook.serving.api.page import load_assets

ASSETS = load_assets()


def own_scripts(page: httpx2.Response) -> str:
    """The sources that a page's policy must allow: the node's files, and the page's only inline script."""
    (inline,) = re.findall(b"<script>(.*?)</script>", page.content, re.DOTALL)
    assert inline == ASSETS["frame/load_failure.js"].body
    return f"'self' 'sha256-{base64.b64encode(hashlib.sha256(inline).digest()).decode()}'"


NEXT = "Raftbook-Next-Cursor"


async def enter(http, *commands):
    reports = (await http.post("/v1/commands", json=commands)).json()
    assert [report.get("reason") for report in reports] == [None] * len(commands)


async def read(http, path, **parameters):
    response = await http.get(path, params=parameters)
    assert response.status_code == 200, response.text
    return response.json()
