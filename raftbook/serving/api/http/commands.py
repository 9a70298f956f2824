"""Endpoints that submit commands. Each builds its command from the request's body, path and query."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from raftbook.errors import InvalidCommandError
from raftbook.formats.json import Json
from raftbook.formats.json.documents import Report
from raftbook.formats.json.views import refused_report
from raftbook.serving.api.http import problem_codes
from raftbook.serving.api.http.endpoint import MANY, Endpoint, EndpointRoute, HttpAnswer
from raftbook.serving.api.http.idempotency import MissingIds
from raftbook.serving.api.http.reports import answer_to_unaccepted, status_of
from raftbook.serving.api.reading.body import command_reader, read_array, read_command
from raftbook.serving.api.reading.query import (
    ACCEPT_HISTORY_LOSS,
    ACCOUNT,
    BY_CLIENT_ID,
    BY_ID,
    SIDE,
    STAMP,
    SUBMIT_PARAMETERS,
    SYMBOL,
    VALID_FOR,
    Parameter,
    Query,
    read_stamp,
)
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.disclosure import ReportWriter
from raftbook.serving.service.http_callers import caller_of
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.serving.service.report_warnings import ReportWarnings
from raftbook.serving.service.stamping import with_refusals
from raftbook.serving.service.wrong_names import checked_cancel
from raftbook.vocabulary import execution
from raftbook.vocabulary.commands import COMMANDS, OF_NEW_ORDERS, TABLE
from raftbook.vocabulary.readers.encoded_orders import Submission
from raftbook.vocabulary.types import Role

_Route = tuple[str, str, *tuple[Parameter, ...]]
"""The method, the path, and the parameters of the query."""

_ROLES: Final = {row.op: row.role for row in TABLE}
_NEW: Final = {"symbol": "ACME", "account": "alice", "client_order_id": "a1", "side": "buy", "price": "100.25"}


def _endpoints(command: str, tag: str, description: str, *routes: _Route, example: object = None) -> list[Endpoint]:
    is_one = command != MANY
    return [
        Endpoint(
            method,
            path,
            (Report if is_one else list[Report],),
            tag,
            name=f"{command}_order" if command in ("new", "replace", "cancel") else command,
            description=description,
            statuses=(200, 202),
            query=(*query, *SUBMIT_PARAMETERS),
            command=command,
            example=example,
            problems=(
                problem_codes.SUBMITTING,
                problem_codes.ONE_COMMAND if is_one else problem_codes.STAMPED,
                problem_codes.NEW_ORDERS if not is_one or COMMANDS[command] in OF_NEW_ORDERS else {},
                problem_codes.PAYING if command in ("transfer", "transfer_list") else {},
                problem_codes.WAIVING if command in (MANY, "waive_references") else {},
                problem_codes.WITH_BODY,
            ),
            role=_ROLES[command] if is_one else Role.TRADE,
            # A join token is valid only at /v1/commands, since a joining node submits commands nowhere else.
            is_for_joining=not is_one,
            has_log_index=True,
            headers={"Location": "Of a report that is pending: where to ask again."} if is_one else {},
        )
        for method, path, *query in routes
    ]


COMMAND_ENDPOINTS: Final = (
    *_endpoints(
        "new",
        "Orders",
        """Enters an order. Without `client_order_id` it gets one, which is in the report.

        A trader's command without `account` is for the key's account if that has only one, and otherwise for `default`.

        An order sent again with the same `client_order_id`, or without one but with the same header `Idempotency-Key`,
        is not entered twice: the answer has its current state.""",
        ("POST", "/v1/orders"),
        example={**_NEW, "quantity": "5"},
    ),
    *_endpoints(
        "new_list",
        "Orders",
        """Enters two or three linked orders, all or none. The report has `orders` in place of `order`.

        A list sent again with the same `client_list_id`, or without one but with the same header `Idempotency-Key`, is
        not entered twice: the answer has the current state of its orders. To cancel a list, cancel any of them.""",
        ("POST", "/v1/order-lists"),
        example={
            "list_type": "otoco",
            "symbol": "ACME",
            "account": "alice",
            "client_list_id": "b1",
            "orders": [
                {"side": "buy", "price": "100", "quantity": "5"},
                {"side": "sell", "price": "110"},
                {"side": "sell", "order_type": "stop", "stop_price": "95"},
            ],
        },
    ),
    *_endpoints(
        "replace",
        "Orders",
        """Changes an order. Fields that are not given stay as they are.

        With `symbol`, in the query or in the body, the order changes only if it is in that instrument.

        A replace sent again with the same `replace_id`, or without one but with the same header `Idempotency-Key`,
        changes nothing: the answer has the order's current state.""",
        ("PATCH", BY_ID, ACCOUNT, SYMBOL),
        ("PATCH", BY_CLIENT_ID, SYMBOL),
        example={"price": "100.30", "quantity": "4"},
    ),
    *_endpoints(
        "cancel",
        "Orders",
        """Cancels an order, and the other orders of its list.

        With `symbol`, the order is canceled only if it is in that instrument.""",
        ("DELETE", BY_ID, ACCOUNT, SYMBOL, VALID_FOR),
        ("DELETE", BY_CLIENT_ID, SYMBOL, VALID_FOR),
    ),
    *_endpoints(
        "cancel_all",
        "Orders",
        """Cancels all open orders of an account. `account` is required, so that no orders are canceled by
        mistake.

        Without `symbol`, an unknown account that is named like a symbol, an asset or a question is `malformed`.

        All orders end at once. The report has an event for each of the first 50,000, and its last event counts all. At
        feature level 5, it has the events of the first 1,000 only, and the feeds have the others.""",
        ("DELETE", "/v1/orders", ACCOUNT._replace(required=True), SYMBOL, SIDE, VALID_FOR),
    ),
    *_endpoints(
        MANY,
        "Orders",
        """Submits commands of any kind. Returns their reports in the same order.

        If an element is not a valid command, or the caller's key does not allow it, its report says so. The other
        commands are submitted all the same. The status is 202 if a report is pending.

        A body that cannot be read is refused as a whole. CBOR cannot be read if it has a tag (such as that of an
        integer beyond 64 bits), or a key that is not text.""",
        ("POST", "/v1/commands", STAMP),
        example=[
            {"op": "new", **_NEW, "quantity": "5"},
            {"op": "cancel", "account": "alice", "client_order_id": "a1"},
        ],
    ),
    *_endpoints(
        "add_instrument",
        "Market",
        "Adds an instrument. With `floor_price`, `cap_price` and `quote_asset`, it is a contract.",
        ("POST", "/v1/instruments"),
        example={
            "symbol": "ACME",
            "price_decimals": 2,
            "quantity_decimals": 0,
            "tick_size": "0.01",
            "lot_size": "1",
        },
    ),
    *_endpoints(
        "set_status",
        "Market",
        """Halts, opens or closes an instrument, or starts an auction.

        The status `ended` cancels all its orders, and cannot be undone.""",
        ("PATCH", "/v1/instruments/{symbol}"),
        example={"status": "auction"},
    ),
    *_endpoints(
        "uncross",
        "Market",
        "Ends an auction at its one price. `status` is the status afterwards, by default `trading`.",
        ("POST", "/v1/instruments/{symbol}/uncross"),
        example={"status": "trading"},
    ),
    *_endpoints(
        "set_fees",
        "Market",
        """Changes the fees of an instrument, or with `account` those of one account. Open orders keep their
        fees.

        A fee that is missing becomes 0. With `account` and without fees, the account pays the usual fees again.""",
        ("POST", "/v1/instruments/{symbol}/fees"),
        example={"maker_fee": "0.05", "taker_fee": "0.1"},
    ),
    *_endpoints(
        "set_limits",
        "Market",
        "Changes the limits of an instrument. A limit that is missing stays, and 0 removes one. Open orders stay.",
        ("POST", "/v1/instruments/{symbol}/limits"),
        example={"max_quantity": "1000", "price_band": "5"},
    ),
    *_endpoints(
        "clear_book",
        "Market",
        """Cancels all orders of an instrument, of all accounts. Its status stays.

        All orders end at once. The report has an event for each of the first 50,000, and its last event counts all. At
        feature level 5, it has the events of the first 1,000 only, and the feeds have the others.""",
        ("DELETE", "/v1/instruments/{symbol}/orders", VALID_FOR),
    ),
    *_endpoints(
        "set_schedule",
        "Market",
        """Replaces the whole schedule of an instrument. So repeat an `end_time` to keep it. An empty object removes it.

        Leave out `offsets`: the node adds those of the `time_zone` for the next ten years.""",
        ("POST", "/v1/instruments/{symbol}/schedule"),
        example={
            "time_zone": "Europe/Berlin",
            "days": ["mon", "tue", "wed", "thu", "fri"],
            "phases": [{"at": "09:00", "status": "trading"}, {"at": "17:30", "status": "closed"}],
            "end_time": 4_102_444_800_000_000_000,
        },
    ),
    *_endpoints(
        "settle",
        "Market",
        """Settles a contract that has stopped trading. It never trades again.

        Its holders are paid in this log entry and the next ones, 1,000 in each. Their events are not in the report.""",
        ("POST", "/v1/instruments/{symbol}/settle"),
        example={"price": "1"},
    ),
    *_endpoints(
        "add_question",
        "Market",
        """Adds a question: a contract from 0 to 1 for each of its answers, all or none. Its symbol is QUESTION-ANSWER.

        An answer is free text, and gets a name for its symbol. Without `answers`, it is a
        yes/no question: one contract with the symbol QUESTION.""",
        ("POST", "/v1/questions"),
        example={"question": "RACE", "title": "Who wins?", "answers": ["ANN", "BEN", "CAT"], "quote_asset": "USD"},
    ),
    *_endpoints(
        "edit_question",
        "Market",
        "Replaces the title or the rules of a question that has no result yet. Everybody sees when it was edited.",
        ("POST", "/v1/questions/{question}/edit"),
        example={"title": "Who wins the race?"},
    ),
    *_endpoints(
        "settle_question",
        "Market",
        """Ends the trading in all answers of a question, and settles them in one step.

        The `winner` gets 1, and the others 0. Several `winners` share 1 equally, and with `void` all answers that are
        left. If ticks are left over, the answers that were added first get one each.
        Name a winner by its text or its name. In a yes/no question, it is `yes` or `no`, and `void` pays 0.50.""",
        ("POST", "/v1/questions/{question}/settle"),
        example={"winner": "BEN"},
    ),
    *_endpoints(
        "refund_question",
        "Market",
        """Ends a question without a result, and leaves each account as if it had never traded in it.

        Stakes, gains and fees go back, also in answers that were ruled out. A refund cannot be corrected, so look at
        its dry run first. If the command is sent again, it is answered as a duplicate.""",
        ("POST", "/v1/questions/{question}/refund"),
        example={"allow_debt": True},
    ),
    *_endpoints(
        "correct_trade",
        "Corrections",
        """Busts (takes back) a trade. The effect is that of the opposite trade, and the fees go back. The orders stay.

        A trade is busted only once. If the command is sent again, it is answered as a duplicate.""",
        ("POST", "/v1/trades/{trade_id}/correction"),
        example={"explanation": "The price was mistyped."},
    ),
    *_endpoints(
        "correct_settlement",
        "Corrections",
        "Gives a contract another result, within 30 days of its settlement. Each position gets or pays the difference.",
        ("POST", "/v1/instruments/{symbol}/correction"),
        example={"price": "0", "explanation": "It did not rain."},
    ),
    *_endpoints(
        "correct_question",
        "Corrections",
        """Gives a question another `winner` or `winners`, or makes it `void`, up to 30 days after it was settled.

        Each position gets or pays the difference. Answers that were still open are settled.""",
        ("POST", "/v1/questions/{question}/correction"),
        example={"winner": "ANN", "explanation": "Ben was disqualified."},
    ),
    *_endpoints(
        "correct_payment",
        "Corrections",
        """Moves money from one account to another. Unlike a transfer, it counts as profit and loss.

        Send a payment again with the same `reference` if its answer was lost. It counts once.""",
        ("POST", "/v1/payments"),
        example={
            "asset": "USD",
            "amount": "25.00",
            "from_account": "alice",
            "to_account": "bank",
            "reference": "undo-q1-alice",
            "explanation": "The dividend was mistyped.",
        },
    ),
    *_endpoints(
        "pay_dividend",
        "Corrections",
        """Pays each account `amount` of `paid_asset` for each unit of `asset` that it has. A negative balance pays.

        Send a dividend again with the same `reference` if its answer was lost. It counts once.""",
        ("POST", "/v1/dividends"),
        example={
            "asset": "GOLD",
            "amount": "0.50",
            "paid_asset": "USD",
            "from_account": "bank",
            "reference": "2027-q1",
        },
    ),
    *_endpoints(
        "add_asset",
        "Accounts",
        """Adds an asset, which accounts can then have. It cannot be removed.

        Until it is in use, add it again to correct its `decimals`. That needs feature level 4.""",
        ("POST", "/v1/assets"),
        example={"asset": "USD", "decimals": 4},
    ),
    *_endpoints(
        "deposit",
        "Accounts",
        """Adds money that came from outside to the balance of an account.

        Send a deposit again with the same `reference` if its answer was lost. It counts once.""",
        ("POST", "/v1/deposits"),
        example={"account": "alice", "asset": "USD", "amount": "100.00", "reference": "w1"},
    ),
    *_endpoints(
        "withdraw",
        "Accounts",
        """Takes money out of the balance of an account. Only what is free can leave.

        Send a withdrawal again with the same `reference` if its answer was lost. It counts once.""",
        ("POST", "/v1/withdrawals"),
        example={"account": "alice", "asset": "USD", "amount": "100.00", "reference": "w2"},
    ),
    *_endpoints(
        "transfer",
        "Accounts",
        """Moves money from `account` to `to_account`. Only what is free can leave.

        Send a transfer again with the same `reference` if its answer was lost. It counts once.""",
        ("POST", "/v1/transfers"),
        example={"account": "alice", "to_account": "bob", "asset": "USD", "amount": "5.00", "reference": "t1"},
    ),
    *_endpoints(
        "transfer_list",
        "Accounts",
        """Runs 1 to 100 legs in their order, all or none. A refusal names the leg.

        A leg is a deposit, a withdrawal or a transfer. With a key for all accounts, it can also capture, release or
        extend an open hold.
        Send a list again with the same `reference` if its answer was lost. It counts once.""",
        ("POST", "/v1/transfer-lists"),
        example={
            "account": "alice",
            "reference": "order-17",
            "legs": [
                {"op": "transfer", "asset": "USD", "amount": "9.50", "to_account": "bob"},
                {"op": "transfer", "asset": "USD", "amount": "0.50", "to_account": "fees"},
            ],
        },
    ),
    *_endpoints(
        "hold",
        "Accounts",
        """Sets money aside until it is captured or released, or until `expire_time`. The report has the `hold`.

        Send a hold again with the same `reference` and terms if its answer was lost. It counts once.""",
        ("POST", "/v1/holds"),
        example={"account": "alice", "asset": "USD", "amount": "5.00", "reference": "deal-7", "to_account": "bob"},
    ),
    *_endpoints(
        "capture",
        "Accounts",
        """Pays a hold to its `to_account`. Without one, it withdraws the money. A smaller `amount` frees the rest.

        A repeat counts once. After `hold_ended`, the `status` of the report's `hold` says what has happened.""",
        ("POST", "/v1/holds/capture"),
        example={"account": "alice", "reference": "deal-7"},
    ),
    *_endpoints(
        "release",
        "Accounts",
        "Ends a hold, and frees its money. A repeat counts once, also after the hold has expired.",
        ("POST", "/v1/holds/release"),
        example={"account": "alice", "reference": "deal-7"},
    ),
    *_endpoints(
        "waive_references",
        "History",
        """Lets payments go on, though all nodes have lost some references of the last 30 days.

        A repeat of a lost payment then pays again. It is refused while a member knows them, or cannot be asked. It
        covers no later loss.""",
        ("POST", "/v1/history/waive-references"),
        example={},
    ),
    *_endpoints(
        "set_credit",
        "Accounts",
        "Sets how far the balance of an account may fall below zero in one asset.",
        ("POST", "/v1/accounts/{account}/credit"),
        example={"asset": "USD", "credit_limit": "500.00"},
    ),
    *_endpoints(
        "set_account_status",
        "Accounts",
        """Blocks an account, or unblocks it. `blocked` cancels all its orders, and refuses its orders and payments.

        The venue can still correct its balance, and capture the holds that are open. The `warning` names those.""",
        ("PATCH", "/v1/accounts/{account}"),
        example={"status": "blocked"},
    ),
    *_endpoints(
        "set_account_limits",
        "Accounts",
        """Sets how many open orders and how much allowance every account has, or with `account` one of them.

        A limit that is missing stays, and 0 means none. With only `account`, it has the venue's limits again.""",
        ("POST", "/v1/account-limits"),
        example={"account": "alice", "max_open_orders": 50_000},
    ),
    *_endpoints(
        "cancel_after",
        "Accounts",
        """Cancels all orders of the account after `timeout_s` seconds, unless this is repeated before.
        0 stops it.""",
        ("POST", "/v1/accounts/{account}/cancel-after"),
        example={"timeout_s": 60},
    ),
    *_endpoints(
        "create_key",
        "API keys",
        """Creates a key. Its user creates the secret, and sends only the public key.

        `raftbook account create` does both.""",
        ("POST", "/v1/keys"),
        example={
            "key_id": "k3m9x2p7",
            "name": "alice@desk-1",
            "role": "trade",
            "accounts": ["alice"],
            "public_key": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo",
        },
    ),
    *_endpoints(
        "revoke_key",
        "API keys",
        "Revokes a key. Each node refuses the key as soon as it has applied this command.",
        ("DELETE", "/v1/keys/{key_id}", VALID_FOR),
    ),
    *_endpoints(
        "raise_level",
        "Cluster",
        """Raises the feature level. It cannot be lowered, so no node can go back to a release that does
        not know it.

        It is refused with `feature_not_enabled` while a node runs such a release, or while this node has not heard
        from one.""",
        ("POST", "/v1/cluster/level"),
        example={"level": 2},
    ),
    *_endpoints(
        "add_node",
        "Cluster",
        "Adds a node, or changes the addresses of one. Without `is_voter`, a new node is an observer.",
        ("POST", "/v1/cluster/nodes"),
        example={"node_id": "n4", "peer_address": "10.0.0.4:7101", "api_address": "10.0.0.4:8101"},
    ),
    *_endpoints(
        "promote_node",
        "Cluster",
        "Gives an observer a vote. It gets it as soon as it has caught up.",
        ("POST", "/v1/cluster/nodes/{node_id}/promote"),
        example={},
    ),
    *_endpoints(
        "remove_node",
        "Cluster",
        """Removes a node. It loses its vote and then stops.

        It is refused if that node may have the only copy of a part of the history. So ask another node, whose
        history has no gap, or set `accept_history_loss`.""",
        ("DELETE", "/v1/cluster/nodes/{node_id}", VALID_FOR, ACCEPT_HISTORY_LOSS),
    ),
)


def command_routes(service: NodeExchangeService) -> list[EndpointRoute]:
    many = partial(_submit_many, service)
    return [
        EndpointRoute(declared, many if declared.command == MANY else partial(_submit, service, str(declared.command)))
        for declared in COMMAND_ENDPOINTS
    ]


async def _submit(service: NodeExchangeService, op: str, request: Request, query: Query) -> HttpAnswer | Response:
    """Submits one command. Answers 200 with the report if it was accepted; otherwise see `answer_to_unaccepted`."""
    caller, wait_s = caller_of(request.scope), query.submission_wait_s()
    ids = MissingIds(request)
    command = service.completed(caller, await read_command(request, query, op, service, ids.at(0)))
    command = ids.with_replace_id(command, 0)
    if op == "correct_trade":
        command = await service.with_trade_terms(caller, command)
    caller.count_payees(command)
    warnings = ReportWarnings(service.reads, caller, [command])
    (report,) = await service.submit(caller, [command], wait_s, warnings.look_at_receivers)
    log_index, writer = service.reads.state.index, service.writer(caller)
    if (report := checked_cancel(service.reads.state, caller, command, report)).refusal is not None:
        raise InvalidCommandError(report.refusal.detail, report.refusal.field)
    warning = warnings.of([report]).get(0)
    if report.execution is not None and report.execution.accepted:
        return HttpAnswer(writer.document(report) if warning is None else _warned(writer, report, warning), log_index)
    return answer_to_unaccepted(_warned(writer, report, warning), log_index, wait_s)


async def _submit_many(service: NodeExchangeService, request: Request, query: Query) -> HttpAnswer:
    caller, wait_s = caller_of(request.scope), query.submission_wait_s()
    stamp, ids = read_stamp(query["stamp"]), MissingIds(request)
    allowed: Sequence[Submission]
    commands = await read_array(request, service.limits, command_reader(service, caller, ids.at))
    commands = [ids.with_replace_id(command, place) for place, command in enumerate(commands)]
    if stamp is None:
        ids.check_batch(commands)
    allowed, errors = await service.sort_out(caller, commands)
    if stamp is not None:
        allowed, errors = with_refusals(caller, allowed, errors), {}
    warnings = ReportWarnings(service.reads, caller, allowed)
    look = warnings.look_at_receivers if wait_s else lambda: None  # A pending report has no warning.
    reports = await service.submit(caller, allowed, wait_s, look, stamp) if allowed else ()
    writer = service.writer(caller)
    reports = [checked_cancel(service.reads.state, caller, *both) for both in zip(allowed, reports, strict=True)]
    told: list[execution.Report | Json | Callable[[], Json]] = [*reports]
    for place, warning in warnings.of(reports).items():
        # Build this report later, when its part of the answer is encoded.
        told[place] = partial(_warned, writer, reports[place], warning)
    for place, error in errors.items():  # The positions are ascending, so each error lands at its original position.
        told.insert(place, refused_report(error))
    documents = Items(told, lambda one: one() if callable(one) else writer.document(one))
    return HttpAnswer(documents, service.reads.state.index, status_of(reports))


def _warned(writer: ReportWriter, report: execution.Report, warning: str | None) -> Json:
    json = writer.json(report)
    return json if warning is None else {**json, "warning": warning}
