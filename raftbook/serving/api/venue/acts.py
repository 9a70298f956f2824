"""The endpoints that say what an API key did, and which keys sent an order or a payment."""

from typing import Final

from msgspec import Raw, structs
from starlette.requests import Request

from raftbook.cluster.offline.views import logged_to_json
from raftbook.errors import NotEnabledError, ProblemError
from raftbook.formats.json import Json, documents
from raftbook.formats.json.report_text import event_text, order_text
from raftbook.queries.orders import remembered_order
from raftbook.queries.venue import feature_level_of, instruments_of
from raftbook.records.history.items import decode_end, ended_order_of
from raftbook.records.history.lookups import Act, Acts, FindActs, FindEnds, Page
from raftbook.records.history.selection import order_id_in
from raftbook.serving.api.http.endpoint import Handlers, HttpAnswer, read_endpoint
from raftbook.serving.api.http.history import (
    CURSOR,
    FROM_TIME,
    HEADERS,
    LIMIT,
    OF_ACCOUNT,
    OWNER,
    REFERENCE,
    TO_TIME,
    headers_of,
    of_payment,
    page_question,
    settle_page,
)
from raftbook.serving.api.http.rows import FillWriter
from raftbook.serving.api.reading.query import Query, integer_parameter
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.http_callers import caller_of
from raftbook.vocabulary.command_bytes import decode_logged
from raftbook.vocabulary.event_bytes import encode_plain
from raftbook.vocabulary.key_bytes import UNKNOWN_KEY, key_json
from raftbook.vocabulary.types import KEYS_LEVEL, Role

_ORDER_ID: Final = integer_parameter("order_id", "The order. A fill has the keys of its order.", minimum=1)


class ActHandlers(Handlers):
    @read_endpoint(
        "/v1/keys/{key_id}/activity",
        list[documents.Act],
        query=(FROM_TIME, TO_TIME, CURSOR, LIMIT),
        problems={409: ("feature_not_enabled",)},
        role=Role.ADMIN,
        tag="API keys",
        headers=HEADERS,
    )
    async def key_activity(self, _: Request, query: Query) -> HttpAnswer:
        """What a key did in a period, oldest first, from feature level 11 on. The key may be revoked or forgotten.

        An order or a replace has its `fills`, also those after the period. A page may be empty and still have a cursor.
        """
        page, history = page_question(query, "orders"), self._reads.history
        log_index = await settle_page(self._service, query, page)
        if (level := feature_level_of(self._reads.state)) < KEYS_LEVEL:
            advice = "raise it with `raftbook cluster upgrade`; the keys of earlier commands stay unknown"
            raise NotEnabledError(
                f"the cluster has feature level {level}, and notes keys from {KEYS_LEVEL} on; {advice}"
            )
        found = await history.ask(FindActs(page, query["key_id"]), Acts, timeout_s=query["wait_s"])
        # Read the state first: an order that it has forgotten has ended, and so is in the history by then.
        known = {
            act.order_id: remembered_order(self._reads.state, act.order_id)
            for act in found.acts
            if act.action == "order"
        }
        orders = {order_id: encode_plain(order) for order_id, order in known.items() if order is not None}
        ends = await history.ask(FindEnds(None, (*known.keys() - orders.keys(),)), Page, timeout_s=query["wait_s"])
        orders |= {order_id_in(end.item): bytes(ended_order_of(end.item).order) for end in ends.answers}
        fills = FillWriter(self._reads)

        def write(act: Act) -> Json:
            json = self._document(act)
            if act.action == "order" and act.order_id in orders:
                json["order"] = Raw(order_text(orders[act.order_id], instruments_of(self._reads.state)))
            if act.action in ("order", "replace"):
                json["fills"] = [*map(fills.text, act.fills)]
            return json

        return HttpAnswer(Items(found.acts, write), log_index, headers=headers_of(found))

    @read_endpoint(
        "/v1/sent-by",
        list[documents.Act],
        query=(_ORDER_ID, OF_ACCOUNT, REFERENCE, OWNER, CURSOR, LIMIT),
        problems={404: ("unknown_order", "unknown_payment")},
        tag="API keys",
        headers=HEADERS,
    )
    async def sent_by(self, request: Request, query: Query) -> HttpAnswer:
        """Which keys placed, replaced and canceled an order, or sent a payment, oldest first.

        Name an `order_id` or a `reference`. Only a key for the account that acted or paid gets the answer, no payee.
        """
        caller, wait_s, held_at = caller_of(request.scope), query["wait_s"], None
        if (query["order_id"] is None) == (query["reference"] is None):
            malformed("order_id", "name either an order_id or the reference of a payment")
        conditions = of_payment(query, caller)
        page = page_question(query, "payment", **conditions)
        log_index = await settle_page(self._service, query, page)
        if page.reference is not None:
            since, until, _, hold = await self._service.whereabouts_of(
                conditions["accounts"][0], page.reference, wait_s
            )
            held_at = None if hold is None else hold.created_at
            page = structs.replace(page, from_time=held_at or since, to_time=until)
        elif not await self._has_order(query["order_id"], page.accounts, wait_s):
            page = structs.replace(page, order_id=None)
        found = await self._reads.history.ask(FindActs(page, None, held_at), Acts, timeout_s=wait_s)
        acts, what = found.acts, "order" if page.reference is None else "payment"
        if not acts and page.cursor is None:
            if not found.complete_from:
                who = "no account has sent an" if page.accounts is None else "the account has sent no"
                name = "id" if page.reference is None else "reference"
                raise ProblemError(404, f"unknown_{what}", f"{who} accepted {what} with this {name}")
            acts = [Act(0, 0, UNKNOWN_KEY, what)]
        return HttpAnswer(Items(acts, self._document), log_index, headers=headers_of(found))

    async def _has_order(self, order_id: int, accounts: tuple[str, ...] | None, wait_s: float) -> bool:
        if (order := remembered_order(self._reads.state, order_id)) is not None:
            return accounts is None or order.account in accounts
        ends = (await self._reads.history.ask(FindEnds(None, (order_id,)), Page, timeout_s=wait_s)).answers
        return any(accounts is None or decode_end(end.item).order.account in accounts for end in ends)

    def _document(self, act: Act) -> Json:
        given = {"log_index": act.log_index, "timestamp": act.timestamp, "order_id": act.order_id}
        json: Json = {
            "action": act.action,
            **{name: value for name, value in given.items() if value},
            **key_json(act.key),
        }
        if act.event:
            json["event"] = Raw(event_text(act.event, instruments_of(self._reads.state)))
        if act.command:
            json["command"] = logged_to_json(decode_logged(act.command))
        return json
