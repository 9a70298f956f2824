"""Starts a sandbox from Python, and controls it."""

import contextlib
import json
import os
import sys
from collections.abc import Iterable, Mapping
from copy import deepcopy
from decimal import Decimal
from http.client import HTTPConnection, HTTPException
from typing import Any, Final, Literal, Self

from raftbook.basics.handles import Child
from raftbook.basics.systems import ask_to_end
from raftbook.errors import ConfigError, OutcomeUnknownError, ProblemError, UnreachableError
from raftbook.extras.sandbox.options import CCXT_OPTIONS, Options, ccxt_addresses
lazy from raftbook.client import SyncClient, connect

File = str | os.PathLike[str]

_ANSWER_S: Final = 120.0
_STOP_S: Final = 15.0


class Sandbox:
    """A sandbox in separate processes, for a `with` block. The parameters are the options of `raftbook sandbox`.

    Three defaults differ from the command's: prices stand `still` unless `prices` is given, free ports are used, and
    the seed is 1. `prices` is a file, several files, or a dict of files by symbol. Entering the block raises
    ConfigError if an option or a file is not valid.
    """

    def __init__(
        self,
        *,
        port: int = 0,
        seed: int | None = 1,
        still: bool | None = None,
        nodes: int = 1,
        config: File | None = None,
        exchange_info: File | None = None,
        symbols: str | Iterable[str] = (),
        prices: File | Iterable[File] | Mapping[str, File] = (),
        speed: float = 1.0,
        limits: Literal["none", "binance"] = "none",
        columns: str | Iterable[str] = (),
        play_money: bool = True,
    ) -> None:
        if isinstance(prices, Mapping):
            prices = [f"{symbol}={os.fspath(file)}" for symbol, file in prices.items()]
        files = tuple(os.fspath(file) for file in ([prices] if isinstance(prices, str | os.PathLike) else prices))
        self._options = Options(
            port,
            seed,
            not files if still is None else still,
            nodes,
            None if config is None else os.fspath(config),
            None if exchange_info is None else os.fspath(exchange_info),
            tuple(symbols.split(",") if isinstance(symbols, str) else symbols),
            files,
            speed,
            limits,
            (columns,) if isinstance(columns, str) else tuple(columns),
            play_money,
        )
        self._child: Child | None = None
        self._clients = contextlib.ExitStack()
        self._announcement: dict[str, Any] = {}
        self._asked_last = ""
        """The node that answered `kill_leader`. It may be the dying leader, so later requests try it last."""

    def __enter__(self) -> Self:
        if self._child is not None:
            raise ConfigError("this sandbox runs already; use one `with` block for it")
        self._child = Child("raftbook.extras.sandbox", [json.dumps(self._options)], dict(os.environ))
        try:
            answer = self._child.ask() or {"error": "it has ended; see its error output"}
            if "error" in answer:
                raise ConfigError(f"the sandbox cannot start: {answer['error']}")  # noqa: TRY301
        except BaseException:
            self.close()
            raise
        self._announcement = answer
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the sandbox, and deletes its files."""
        child, self._child, self._announcement = self._child, None, {}
        self.close_clients()
        if child is not None and child.is_own:
            ask_to_end(child.process)
            if error := child.end(_STOP_S).get("error"):
                print(f"raftbook: {error}", file=sys.stderr)  # noqa: T201

    def close_clients(self) -> None:
        """Closes all clients that the methods `client` and `ccxt` have returned."""
        self._clients.close()

    def _announced(self, name: str) -> Any:
        if not self._announcement:
            raise UnreachableError("this sandbox does not run; use it inside `with Sandbox() as sandbox:`")
        return self._announcement[name]

    @property
    def url(self) -> str:
        """The URL of the first node, such as `http://127.0.0.1:8101`."""
        return str(self._announced("url"))

    @property
    def urls(self) -> list[str]:
        return list(self._announced("urls"))

    @property
    def fix_address(self) -> str:
        """Where the first node accepts FIX clients, such as `127.0.0.1:9101`."""
        return str(self._announced("fix_address"))

    @property
    def fix_addresses(self) -> list[str]:
        return list(self._announced("fix_addresses"))

    @property
    def seed(self) -> int:
        return int(self._announced("seed"))

    @property
    def notes(self) -> list[str]:
        """Notes about irregularities in the files of `prices`."""
        return list(self._announced("notes"))

    def client(self, **settings: Any) -> SyncClient:
        """Returns a raftbook client that is connected to the sandbox. `settings` go to `raftbook.connect`."""
        return self._clients.enter_context(connect(*self.urls, **settings))

    def ccxt(self, key: str = "default", **settings: Any) -> Any:
        """Returns a `ccxt.binance` for the account `key`, with its markets loaded. `settings` go to its constructor."""
        try:
            import ccxt  # noqa: PLC0415 (raftbook does not need it)
        except ImportError as error:
            raise ConfigError("ccxt is not installed; install it with `pip install ccxt`") from error
        options = deepcopy(CCXT_OPTIONS) | settings.pop("options", {})
        exchange = ccxt.binance(
            {"apiKey": key, "secret": "any", "enableRateLimit": False, **settings, "options": options}
        )
        exchange.urls["api"] = ccxt_addresses(self.url)
        self._clients.callback(exchange.session.close)
        exchange.load_markets()
        return exchange

    def set_price(self, symbol: str, price: str | float | Decimal, *, over_s: float | None = None) -> None:
        """Moves the price by trades, and returns when the last trade is at `price`. Accepts ccxt's `BTC/USDT` too."""
        move = {"symbol": symbol.replace("/", ""), "price": str(price), "over_s": over_s}
        self._ask("POST", "/price", move, wait_s=over_s or 0)

    def fail(self, kind: str, **options: object) -> dict[str, Any]:
        """Injects a fault, such as `lost_answer`. The `options` are `path`, `method`, `count`, `seconds` and `code`.

        Returns the fault as a dict. For `kill_leader` and `partition`, its key `killed` or `cut_off` names the node.
        """
        return self._ask("POST", "/faults", {"kind": kind, **options})

    def end_faults(self) -> None:
        """Ends all faults. A leader that was killed or cut off is back when this returns."""
        self._ask("DELETE", "/faults")

    def reset(self) -> None:
        """Resets the sandbox to its initial state."""
        self._ask("POST", "/reset")

    def unknown_requests(self) -> dict[str, int]:
        """Returns the Binance API requests that the sandbox does not support, each with how often it was sent."""
        return dict(self._ask("GET", "")["unknown_requests"])

    def unused_faults(self) -> list[str]:
        """Returns the pending faults that have not affected any request yet, each as JSON text."""
        return [*map(_fault_text, self._ask("GET", "")["unused_faults"])]

    def report(self) -> str:
        """Returns a text with the users' latest orders and refusals, and the faults that are still pending."""
        state = self._ask("GET", "")
        state["faults"] = [*map(_fault_text, state["faults"])]
        titles = {"orders": "last orders", "refusals": "last refusals", "faults": "faults that still wait"}
        parts = ["\n  ".join([f"{title}:", *state[name]]) for name, title in titles.items() if state[name]]
        return "\n".join(parts) or "no orders and no refusals"

    def _ask(self, method: str, path: str, body: object = None, *, wait_s: float = 0) -> dict[str, Any]:
        """Sends a request to /sandbox on the first node that is up. Raises ProblemError if the node refuses it."""
        for url in sorted(self.urls, key=lambda url: url == self._asked_last):
            with contextlib.closing(HTTPConnection(url.removeprefix("http://"), timeout=_ANSWER_S + wait_s)) as node:
                try:
                    node.request(method, f"/sandbox{path}", None if body is None else json.dumps(body, default=str))
                    response = node.getresponse()
                    document: dict[str, Any] = json.loads(response.read())
                except (OSError, HTTPException) as error:
                    # A GET is safe to retry. In `sandbox run`, connections to a dead node are accepted, then closed.
                    if isinstance(error, ConnectionError if method == "GET" else ConnectionRefusedError):
                        continue
                    raise OutcomeUnknownError(f"{url} did not answer {method} /sandbox{path}: {error}") from error
            if response.status >= 400:
                raise ProblemError(response.status, document["code"], document["detail"])
            if "killed" in document:
                self._asked_last = url
            return document
        raise UnreachableError("the sandbox has ended; `close` prints why")


def _fault_text(fault: Mapping[str, object]) -> str:
    return json.dumps({name: value for name, value in fault.items() if value})
