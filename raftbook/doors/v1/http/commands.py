"""Endpoints that change something. Each submits the command in its body, path and query."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from raftbook.desk.disclosure import ReportWriter
from raftbook.desk.node_desk import NodeDesk
from raftbook.desk.report_warnings import ReportWarnings
from raftbook.doors.callers import caller_of
from raftbook.doors.v1.http import problem_codes
from raftbook.doors.v1.http.endpoint import MANY, Answer, Endpoint, EndpointRoute
from raftbook.doors.v1.http.reports import answer_to_unaccepted, status_of
from raftbook.doors.v1.reading.body import command_reader, read_array, read_command
from raftbook.doors.v1.reading.query import (
    ACCOUNT,
    BY_CLIENT_ID,
    BY_ID,
    SIDE,
    SUBMIT_PARAMETERS,
    SYMBOL,
    VALID_FOR,
    Parameter,
    Query,
)
from raftbook.json_format import Json
from raftbook.json_format.answers import Report
from raftbook.json_format.views import refused_report
from raftbook.server.formats.slices import Items
from raftbook.vocabulary import execution
from raftbook.vocabulary.commands import COMMANDS, OF_TRADERS
from raftbook.vocabulary.types import Role

_ABOUT: Final[Mapping[str, str]] = {
    "new": """Enters an order. Without `client_order_id` it gets a random one, which is in the report.

        An order sent again with the same `client_order_id` is not entered twice: the answer has its current state.""",
    "replace": """Changes an order. Fields that are not given stay as they are. The account is `default` if none is
        given.

        With `symbol`, in the query or in the body, the order changes only if it is in that instrument.""",
    "cancel": """Cancels an order. The account is `default` if none is given.

        With `symbol`, the order is canceled only if it is in that instrument.""",
    "cancel_all": """Cancels all open orders of an account. `account` is required, so that no orders are canceled by
        mistake.

        If there are more than 250 orders, most of them are canceled one by one first, with the reason `requested`.
        The report has all of them, and the answer waits for it, whatever `wait` says.""",
    MANY: """Submits commands of any kind. Returns their reports in the same order.

        If an element is not a valid command, or the caller's key does not allow it, its report says so. The other
        commands are submitted all the same. The status is 202 if a report is pending.

        A body that cannot be read is refused as a whole. CBOR cannot be read if it has a tag (such as that of an
        integer beyond 64 bits), or a key that is not text.""",
    "add_instrument": "Adds an instrument. It cannot be removed.",
    "set_status": """Halts, opens or closes an instrument, or starts an auction. Nothing else about an instrument
        can change.""",
    "uncross": "Ends an auction at its one price. `status` is the status afterwards, by default `trading`.",
    "set_fees": """Changes the fees of an instrument, or with `account` those of one account. Open orders keep their
        fees.

        A fee that is missing becomes 0. With `account` and without fees, the account pays the usual fees again.""",
    "add_asset": """Adds an asset, which accounts can then have. It cannot be removed.

        Until it is in use, add it again to correct its `decimals`. That needs feature level 4.""",
    "deposit": """Adds money that came from outside to the balance of an account.

        Send a deposit again with the same `reference` if its answer was lost. It counts once.""",
    "withdraw": """Takes money out of the balance of an account. Only what is free can leave.

        Send a withdrawal again with the same `reference` if its answer was lost. It counts once.""",
    "transfer": """Moves money from `account` to `to_account`. Only what is free can leave.

        Send a transfer again with the same `reference` if its answer was lost. It counts once.""",
    "set_credit": "Sets how far the balance of an account may fall below zero in one asset.",
    "set_account_status": "Blocks an account, or lets it trade again. `blocked` also cancels all its orders.",
    "cancel_after": """Cancels all orders of the account after `timeout_s` seconds, unless this is repeated before.
        0 stops it.""",
    "create_key": """Creates a key. Its user creates the secret, and sends only the public key.

        `raftbook account create` does both.""",
    "revoke_key": "Revokes a key. Each node refuses the key as soon as it has applied this command.",
    "raise_level": """Raises the feature level. It cannot be lowered, so no node can go back to a release that does
        not know it.

        It is refused with `feature_not_enabled` while a node runs such a release, or while this node has not heard
        from one.""",
    "add_node": "Adds a node, or changes the addresses of one. Without `is_voter`, a new node is an observer.",
    "promote_node": "Gives an observer a vote. It gets it as soon as it has caught up.",
    "remove_node": "Removes a node. It loses its vote and then stops.",
}
"""By command: what its endpoints do."""


def _endpoint(method: str, path: str, command: str, tag: str, *query: Parameter) -> Endpoint:
    is_one = command != MANY
    return Endpoint(
        method,
        path,
        (Report if is_one else list[Report],),
        tag,
        name=f"{command}_order" if command in ("new", "replace", "cancel") else command,
        description=_ABOUT[command],
        statuses=(200, 202),
        query=(*query, *SUBMIT_PARAMETERS),
        command=command,
        problems=(
            problem_codes.SUBMITTING,
            problem_codes.ONE_COMMAND if is_one else {},
            problem_codes.WITH_BODY,
        ),
        role=Role.ADMIN if is_one and COMMANDS[command] not in OF_TRADERS else Role.TRADE,
        is_for_joining=not is_one,  # The client uses only /v1/commands.
        has_log_index=True,
        headers={"Location": "Of a report that is pending: where to ask again."} if is_one else {},
    )


COMMAND_ENDPOINTS: Final = (
    _endpoint("POST", "/v1/orders", "new", "Orders"),
    _endpoint("PATCH", BY_ID, "replace", "Orders", ACCOUNT, SYMBOL),
    _endpoint("PATCH", BY_CLIENT_ID, "replace", "Orders", SYMBOL),
    _endpoint("DELETE", BY_ID, "cancel", "Orders", ACCOUNT, SYMBOL, VALID_FOR),
    _endpoint("DELETE", BY_CLIENT_ID, "cancel", "Orders", SYMBOL, VALID_FOR),
    _endpoint("DELETE", "/v1/orders", "cancel_all", "Orders", ACCOUNT._replace(required=True), SYMBOL, SIDE, VALID_FOR),
    _endpoint("POST", "/v1/commands", MANY, "Orders"),
    _endpoint("POST", "/v1/instruments", "add_instrument", "Market"),
    _endpoint("PATCH", "/v1/instruments/{symbol}", "set_status", "Market"),
    _endpoint("POST", "/v1/instruments/{symbol}/uncross", "uncross", "Market"),
    _endpoint("POST", "/v1/instruments/{symbol}/fees", "set_fees", "Market"),
    _endpoint("POST", "/v1/assets", "add_asset", "Accounts"),
    _endpoint("POST", "/v1/deposits", "deposit", "Accounts"),
    _endpoint("POST", "/v1/withdrawals", "withdraw", "Accounts"),
    _endpoint("POST", "/v1/transfers", "transfer", "Accounts"),
    _endpoint("POST", "/v1/accounts/{account}/credit", "set_credit", "Accounts"),
    _endpoint("PATCH", "/v1/accounts/{account}", "set_account_status", "Accounts"),
    _endpoint("POST", "/v1/accounts/{account}/cancel-after", "cancel_after", "Accounts"),
    _endpoint("POST", "/v1/keys", "create_key", "API keys"),
    _endpoint("DELETE", "/v1/keys/{key_id}", "revoke_key", "API keys", VALID_FOR),
    _endpoint("POST", "/v1/cluster/level", "raise_level", "Cluster"),
    _endpoint("POST", "/v1/cluster/nodes", "add_node", "Cluster"),
    _endpoint("POST", "/v1/cluster/nodes/{node_id}/promote", "promote_node", "Cluster"),
    _endpoint("DELETE", "/v1/cluster/nodes/{node_id}", "remove_node", "Cluster", VALID_FOR),
)


def command_routes(desk: NodeDesk) -> list[EndpointRoute]:
    many = partial(_submit_many, desk)
    return [
        EndpointRoute(declared, many if declared.command == MANY else partial(_submit, desk, str(declared.command)))
        for declared in COMMAND_ENDPOINTS
    ]


async def _submit(desk: NodeDesk, op: str, request: Request, query: Query) -> Answer | Response:
    """Answers 200 with the report if the command was accepted. For the rest, see `answer_to_unaccepted`."""
    caller, wait_s = caller_of(request.scope), query.submission_wait_s()
    command = await read_command(request, query, op, desk)
    warnings = ReportWarnings(desk.reads, caller, [command])
    (report,) = await desk.submit(caller, [command], wait_s, warnings.look_at_receivers)
    log_index, writer = desk.reads.state.index, desk.writer(caller)
    warning = warnings.of([report]).get(0)
    if report.execution is not None and report.execution.accepted:
        return Answer(writer.document(report) if warning is None else _warned(writer, report, warning), log_index)
    return answer_to_unaccepted(_warned(writer, report, warning), log_index, wait_s)


async def _submit_many(desk: NodeDesk, request: Request, query: Query) -> Answer:
    caller, wait_s = caller_of(request.scope), query.submission_wait_s()
    allowed, errors = desk.sort_out(caller, await read_array(request, desk.limits, command_reader(desk, caller)))
    warnings = ReportWarnings(desk.reads, caller, allowed)
    reports = await desk.submit(caller, allowed, wait_s, warnings.look_at_receivers) if allowed else ()
    writer = desk.writer(caller)
    told: list[execution.Report | Json | Callable[[], Json]] = [*reports]
    for place, warning in warnings.of(reports).items():
        told[place] = partial(_warned, writer, reports[place], warning)  # Written when its slice has its turn.
    for place, error in errors.items():  # In rising order, so that each gets its own place.
        told.insert(place, refused_report(error))
    documents = Items(told, lambda one: one() if callable(one) else writer.document(one))
    return Answer(documents, desk.reads.state.index, status_of(reports))


def _warned(writer: ReportWriter, report: execution.Report, warning: str | None) -> Json:
    json = writer.json(report)
    return json if warning is None else {**json, "warning": warning}
