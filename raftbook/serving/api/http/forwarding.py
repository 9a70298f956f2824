"""The command endpoints of an instance and of a shard gateway. They forward each command to a cluster."""

from dataclasses import replace

from starlette.requests import Request
from starlette.responses import Response

from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.errors import (
    InvalidCommandError,
    NotEnabledError,
    NothingWaivedError,
    OrdersRefusedError,
    ProblemError,
    RaftbookError,
    WrongSymbolError,
)
from raftbook.formats.json import Json, fields_from_json, value_of_field
from raftbook.serving.api.http.endpoint import Endpoint, EndpointRoute, Handler, HttpAnswer
from raftbook.serving.api.http.idempotency import MissingIds
from raftbook.serving.api.http.reports import answer_to_unaccepted
from raftbook.serving.api.reading.body import read_array, read_fields
from raftbook.serving.api.reading.query import Parameter, Query, by_name, read_stamp
from raftbook.serving.forwarding.upstream import Forwarder
from raftbook.serving.server.formats.problems import malformed
from raftbook.vocabulary.types import Reason


class ForwardingHandlers:
    def __init__(self, forwarder: Forwarder, limits: LimitsConfig) -> None:
        self._forwarder = forwarder
        self._limits = limits

    async def _command(self, op: str, request: Request, query: Query) -> HttpAnswer | Response:
        wait_s = query.submission_wait_s()
        fields = await read_fields(request, query, self._limits)
        if value_of_field(fields.get("op", op)) != op:
            malformed("op", f"must be {op} here; correct it or leave it out")
        report = await self._forwarder.submit_one(MissingIds(request).filled_in({**fields, "op": op}, 0), wait_s)
        if report["status"] == "rejected" and report["origin"] is None and "shards" not in report:
            raise _refusal(report)
        log_index = report["log_index"]
        assert log_index is None or isinstance(log_index, int)
        if report["status"] == "accepted":
            return HttpAnswer(report, log_index)
        return answer_to_unaccepted(report, log_index, wait_s)

    async def _commands(self, request: Request, query: Query) -> HttpAnswer:
        wait_s, ids = query.submission_wait_s(), MissingIds(request)
        commands = await read_array(
            request, self._limits, lambda element, place: ids.filled_in(fields_from_json(bytes(element)), place)
        )
        if (stamp := read_stamp(query["stamp"])) is None:
            ids.check_batch(commands)
        reports = await self._forwarder.submit(commands, wait_s, stamp)
        # Leave out the reports of shards: each shard has its own log, so their log indexes cannot be compared.
        indexes = (report["log_index"] for report in reports if "shard" not in report)
        return answer_with(reports, max((index for index in indexes if isinstance(index, int)), default=None))


def as_on_nodes(declared: Endpoint, handler: Handler, *query: Parameter) -> EndpointRoute:
    """Builds a route that serves a node's endpoint with another handler. `query` overrides or adds parameters."""
    parameters = by_name(*declared.query, *query)
    return EndpointRoute(replace(declared, query=tuple(parameters.values())), handler)


def answer_with(reports: list[Json], log_index: int | None) -> HttpAnswer:
    return HttpAnswer(reports, log_index, 202 if any(report["status"] == "pending" for report in reports) else 200)


def _refusal(report: Json) -> RaftbookError:
    """Converts a refusal from a batch answer into the error that a node would give for that command alone."""
    detail, field = str(report["detail"]), report.get("field")
    if report["reason"] == InvalidCommandError.code:
        return InvalidCommandError(detail, str(field) if field is not None else None)
    if report["reason"] == WrongSymbolError.code:
        return WrongSymbolError(detail, "symbol")
    members = {"shard": report["shard"]} if "shard" in report else {}
    conflicts = (NotEnabledError.code, NothingWaivedError.code, OrdersRefusedError.code, Reason.UNKNOWN_TRADE)
    status = 409 if report["reason"] in conflicts else 403
    return ProblemError(status, str(report["reason"]), detail, members=members)
