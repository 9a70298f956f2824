"""The /sandbox control API. It parses each request, and passes it to the controlling process (director.py)."""

import asyncio
import os
from decimal import Decimal
from typing import Annotated, Any, Final

import msgspec
from starlette.background import BackgroundTask
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from raftbook.basics.systems import KILL
from raftbook.errors import ProblemError
from raftbook.extras.sandbox.faults import KINDS, MOST_SECONDS, Fault
from raftbook.extras.sandbox.link import Link
from raftbook.formats.json import dumps
from raftbook.serving.api.routes import Router
from raftbook.serving.server.entrance import Interface
from raftbook.serving.server.formats.bodies import read_body
from raftbook.serving.server.formats.media_types import JSON
from raftbook.serving.server.formats.problems import problem_response

PATH: Final = "/sandbox"
_MOST_BODY_BYTES: Final = 4_096
_LAST_WRITE_S: Final = 0.001


class _Move(msgspec.Struct, forbid_unknown_fields=True):
    symbol: Annotated[str, msgspec.Meta(max_length=64)]
    price: Decimal
    over_s: Annotated[float, msgspec.Meta(ge=0, le=MOST_SECONDS)] | None = None


class _Nothing(msgspec.Struct, forbid_unknown_fields=True):
    pass


def steering_interface(director: Link, node_id: str) -> Interface:
    async def describe(_: Request) -> Response:
        return _answer(await director.call("describe"))

    async def price(request: Request) -> Response:
        move = await _read(request, _Move, '{"symbol": "BTCUSDT", "price": "54000"}')
        return _answer(await director.call("set_price", move.symbol, str(move.price), move.over_s or 0.0))

    async def reset(request: Request) -> Response:
        await _read(request, _Nothing, "{}")
        return _answer(await director.call("reset"))

    async def add_fault(request: Request) -> Response:
        fault = await _read(request, Fault, '{"kind": "lost_answer", "path": "/order"}')
        fault.check()
        document = await director.call("add_fault", fault, node_id)
        response = _answer(document)
        if document.get("killed") == node_id:
            response.headers["Connection"] = "close"
            response.background = BackgroundTask(_die)
        return response

    async def end_faults(request: Request) -> Response:
        await _read(request, _Nothing, "{}")
        return _answer(await director.call("end_faults"))

    routes = [
        Route(PATH, describe),
        Route(f"{PATH}/price", price, methods=["POST"]),
        Route(f"{PATH}/reset", reset, methods=["POST"]),
        Route(f"{PATH}/faults", add_fault, methods=["POST"]),
        Route(f"{PATH}/faults", end_faults, methods=["DELETE"]),
    ]
    return Interface((f"{PATH}/",), Router(routes), routes, problem_response)


async def _read[Body](request: Request, kind: type[Body], example: str) -> Body:
    body = await read_body(request.scope, request.receive, _MOST_BODY_BYTES)
    try:
        if request.scope["query_string"]:
            raise ValueError("the query is not read")  # noqa: TRY301
        return msgspec.json.decode(body or b"{}", type=kind)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        kinds = f", with one of the kinds {', '.join(KINDS)}" if "$.kind" in str(error) else ""
        raise ProblemError(400, "malformed", f"{error}; send a body such as {example}{kinds}") from None


def _answer(document: Any) -> Response:
    return Response(dumps(document), media_type=JSON)


async def _die() -> None:
    """Kills this process for a `kill_leader` fault, after a short pause in which the response is sent."""
    await asyncio.sleep(_LAST_WRITE_S)
    os.kill(os.getpid(), KILL)
