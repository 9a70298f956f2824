"""Serves the pages for traders and operators, and the API reference (pages/), without a build step.

The node reads the files once at startup, and looks them up by exact name. So path traversal is impossible.
"""

import base64
import gzip
import hashlib
from collections.abc import Callable, Mapping, Sequence
from functools import cache, cached_property
from pathlib import Path
from typing import Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from raftbook.basics.near_names import nearest
from raftbook.errors import ProblemError
from raftbook.serving.server.formats.media_types import weights_in

_MEDIA_TYPES: Final[Mapping[str, str]] = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
    ".woff2": "font/woff2",
    ".txt": "text/plain; charset=utf-8",
}
_ROOT: Final = Path(__file__).parents[1] / "pages"
_REFERENCE_POLICY: Final = (
    "default-src 'none'; {scripts}; img-src 'self' data:; connect-src 'self'; "
    "style-src 'self'; font-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)

_ASK_EACH_TIME: Final = "no-cache"
"""The browser keeps the file, but asks each time whether it has changed. So an upgrade is visible at once."""
_KEEP_FOR_A_YEAR: Final = "public, max-age=31536000, immutable"
"""The cache policy for vendor/, where file names contain the version."""


class Asset:
    """A static file, with its path as `name`. Raises KeyError if its extension has no media type in `_MEDIA_TYPES`."""

    def __init__(self, name: str, body: bytes) -> None:
        self._ending = name[name.rindex(".") :]
        self.body = body
        self.media_type = _MEDIA_TYPES[self._ending]
        self.cache_control = _KEEP_FOR_A_YEAR if name.startswith("vendor/") else _ASK_EACH_TIME
        self.digest = hashlib.sha256(body).hexdigest()[:32]

    @cached_property
    def compressed(self) -> bytes | None:
        """The file as gzip, or None if that is not smaller. Made on the first request, so that nodes start faster."""
        if self._ending == ".woff2":
            return None  # It is compressed already.
        compressed = gzip.compress(self.body, compresslevel=6, mtime=0)
        return compressed if len(compressed) < len(self.body) else None


def page_routes(api_addresses: Callable[[], Sequence[str]]) -> list[Route]:
    """Returns the routes of the pages and the API reference. `api_addresses` gives each current node's HOST:PORT."""

    def policy(request: Request) -> str:
        return content_security_policy(api_addresses(), secure=request.url.scheme == "https")

    async def file(request: Request) -> Response:
        name = request.path_params["name"]
        if name in assets:
            return _answer_with(request, assets[name], {})
        near = nearest(name, assets)
        hint = f"near: {', '.join(near)}" if near else "open / for the page"
        raise ProblemError(404, "no_such_asset", f"there is no file {name[:200]!a} here; {hint}")

    assets = load_assets()
    return [
        _page_route("/", assets["index.html"], policy),
        Route("/assets/{name:path}", file, methods=["GET"]),
        _page_route("/admin", assets["admin.html"], policy),
        _page_route("/questions", assets["questions/questions.html"], policy),
        _page_route("/ranking", assets["group/ranking.html"], policy),
        _page_route(
            "/docs", assets["reference/reference.html"], lambda _: _REFERENCE_POLICY.format(scripts=_scripts())
        ),
    ]


def _page_route(path: str, asset: Asset, policy: Callable[[Request], str]) -> Route:
    async def page(request: Request) -> Response:
        return _answer_with(request, asset, {"Content-Security-Policy": policy(request)})

    return Route(path, page, methods=["GET"])


@cache
def load_assets() -> Mapping[str, Asset]:
    """Loads every file in pages/, keyed by its relative path. TypeScript declarations and hidden files are skipped."""
    files = {file.relative_to(_ROOT).as_posix(): file for file in _ROOT.rglob("*") if file.is_file()}
    served = {name: file for name, file in files.items() if not file.name.startswith(".") and file.suffix != ".ts"}
    return {name: Asset(name, _body_of(file)) for name, file in served.items()}


def _body_of(file: Path) -> bytes:
    body = file.read_bytes()
    return body.replace(b"</title>", b"</title><script>%b</script>" % _inline(), 1) if file.suffix == ".html" else body


@cache
def _inline() -> bytes:
    """Returns the pages' only inline script, which reports missing files.

    Line endings are normalized, as a browser does before it hashes the script.
    """
    return (_ROOT / "frame/load_failure.js").read_text(encoding="utf-8").encode()


def _scripts() -> str:
    """Returns the policy for scripts. It allows this node's files, and the inline script by its hash."""
    return f"script-src 'self' 'sha256-{base64.b64encode(hashlib.sha256(_inline()).digest()).decode()}'"


def content_security_policy(api_addresses: Sequence[str], *, secure: bool) -> str:
    """Allows scripts, styles, fonts and images of this node only, and connections to the nodes of this cluster only."""
    schemes = ("https", "wss") if secure else ("http", "ws")
    # A policy cannot contain IPv6 addresses. To fail over between such nodes, the page needs host names.
    named = [address for address in api_addresses if not address.startswith("[")]
    nodes = " ".join(f"{scheme}://{address}" for address in named for scheme in schemes)
    return "; ".join(
        (
            "default-src 'none'",
            _scripts(),
            "style-src 'self'",
            "img-src 'self'",
            "font-src 'self'",
            f"connect-src 'self' {nodes}".rstrip(),
            "base-uri 'none'",
            "form-action 'none'",
            "frame-ancestors 'none'",
            "require-trusted-types-for 'script'",
        )
    )


def _answer_with(request: Request, asset: Asset, headers: Mapping[str, str]) -> Response:
    """The file, or 304 if the browser already has it. The compressed file has an ETag of its own."""
    compressed = asset.compressed if weights_in(request.headers.get("accept-encoding", "")).get("gzip") else None
    etag = f'"{asset.digest}"' if compressed is None else f'"{asset.digest}-gzip"'
    headers = {
        **headers,
        "ETag": etag,
        "Cache-Control": asset.cache_control,
        "Vary": "Accept-Encoding",
        "X-Content-Type-Options": "nosniff",
        "Referrer-Policy": "no-referrer",
        "Cross-Origin-Opener-Policy": "same-origin",
        "Cross-Origin-Resource-Policy": "same-origin",
    }
    known = {tag.strip().removeprefix("W/") for tag in request.headers.get("if-none-match", "").split(",")}
    if etag in known or "*" in known:
        return Response(status_code=304, headers=headers)
    if compressed is not None:
        headers["Content-Encoding"] = "gzip"
    return Response(compressed or asset.body, media_type=asset.media_type, headers=headers)
