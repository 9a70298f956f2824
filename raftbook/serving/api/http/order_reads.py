"""Endpoints that read orders, and the outcomes of submissions."""

from collections.abc import Iterator, Mapping
from functools import partial
from itertools import islice
from typing import Final

from msgspec import Raw, msgpack
from starlette.requests import Request

from raftbook.basics.near_names import MOST_COMPARED, nearest
from raftbook.errors import NotHeldError, ProblemError
from raftbook.formats.json import Json, decimal_text, documents
from raftbook.formats.json.answers import EndedOrder
from raftbook.formats.json.numbers import price_text
from raftbook.formats.json.report_text import order_text
from raftbook.queries import State
from raftbook.queries.order_search import Conditions, found_orders, is_first_page, search_size
from raftbook.queries.orders import (
    earlier_fees_of,
    has_legacy_rules,
    latest_client_order_ids,
    remembered_order,
    trigger_price_of,
)
from raftbook.queries.venue import instruments_of
from raftbook.serving.api.http import problem_codes
from raftbook.serving.api.http.endpoint import Endpoint, Handlers, HttpAnswer, read_endpoint
from raftbook.serving.api.http.history import (
    CURSOR,
    CURSOR_HEADER,
    FROM_TIME,
    HEADERS,
    SORT,
    TO_TIME,
    answer_from_history,
    ended_order_document,
)
from raftbook.serving.api.http.reports import status_of
from raftbook.serving.api.reading.query import (
    ACCOUNT,
    BY_CLIENT_ID,
    BY_ID,
    SIDE,
    SIDES,
    SYMBOL,
    Query,
    choice_parameter,
    integer_parameter,
    seconds_parameter,
    settle_read,
)
from raftbook.serving.server.formats import slices
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.server.formats.slices import SMALL_READING, Items
from raftbook.serving.service.disclosure import may_read
from raftbook.serving.service.http_callers import caller_of
from raftbook.serving.service.report_warnings import later_warning
from raftbook.vocabulary.event_bytes import decode_order, encode_plain
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.execution import Report
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import FEE_DECIMALS, LIVE_STATUSES, OrderStatus

MAX_ORDERS_PER_ANSWER: Final = 10_000
NEXT_HEADER: Final = "Raftbook-Next-Order-Id"
_TAG: Final = "Orders"

_ENDED: Final = (OrderStatus.FILLED, OrderStatus.CANCELED, OrderStatus.EXPIRED)
_STATUSES: Final = {
    **{status.label: (status,) for status in OrderStatus},
    "open": LIVE_STATUSES,
    "closed": _ENDED,
    "all": tuple(OrderStatus),
}
"""The statuses that each value of `status` selects. Open orders include untriggered stops and inactive exits."""

_STATUS: Final = choice_parameter(
    "status",
    "`open` returns all orders that have not ended, also `untriggered` stops and `inactive` exits. "
    "`closed` returns all that have ended, from the history.",
    _STATUSES,
    "open",
)
_LIMIT: Final = integer_parameter(
    "limit",
    "How many orders to return at most.",
    minimum=1,
    maximum=MAX_ORDERS_PER_ANSWER,
    default=MAX_ORDERS_PER_ANSWER,
)
_SORT: Final = SORT._replace(
    description="Which orders come first: by order id, or in the history by the time when they ended."
)
_FROM_ORDER_ID: Final = integer_parameter("from_order_id", "The order id at which the page starts.", default=0)
_COUNT: Final = integer_parameter(
    "count",
    "How many submissions to return, as an array, starting with this one.",
    minimum=1,
    default=1,
)._replace(limit="max_commands_per_request")
_WAIT_S: Final = seconds_parameter("wait_s", "How long to wait for the execution.", 0.0)


class OrderReadHandlers(Handlers):
    @Endpoint(
        "GET",
        "/v1/submissions/{origin}/{sequence}",
        (documents.Report, list[documents.Report]),
        _TAG,
        statuses=(200, 202),
        query=(_COUNT, _WAIT_S),
        problems=(problem_codes.NOT_HELD,),
        has_log_index=True,
    )
    async def submission(self, request: Request, query: Query) -> HttpAnswer:
        """The report of a submission. With `count`, an array of the reports of that many submissions in a row.

        The status is 202 while one of them is pending.
        """
        count = query["count"]
        most = self._service.limits.max_commands_per_request
        if count > most:
            malformed("count", f"{count} is more than this node returns at a time; ask for at most {most}")
        if count > SMALL_READING:
            await self._service.slices.yield_now()
        reports = await self._reads.submissions.submission(
            query["origin"], query["sequence"], count, wait_s=query["wait_s"]
        )
        caller = caller_of(request.scope)
        for report in reports:
            if not may_read(report, caller):
                name = f"{report.origin}/{report.sequence}"
                raise NotHeldError(f"submission {name} does not belong to an account of this key")
        writer = self._service.writer(caller)

        def write(report: Report) -> Json | Raw:
            warning = later_warning(self._reads, report.execution)
            return writer.document(report) if warning is None else {**writer.json(report), "warning": warning}

        document = Items(reports, write) if "count" in query else write(reports[0])
        return HttpAnswer(document, self._reads.state.index, status_of(reports))

    @read_endpoint(
        "/v1/orders",
        list[documents.Order],
        list[EndedOrder],
        query=(ACCOUNT, SYMBOL, SIDE, _STATUS, _LIMIT, _FROM_ORDER_ID, FROM_TIME, TO_TIME, _SORT, CURSOR),
        tag=_TAG,
        headers={NEXT_HEADER: "If there are more orders: the order id of the next page (`from_order_id`).", **HEADERS},
    )
    async def list_orders(self, request: Request, query: Query) -> HttpAnswer:
        """Orders by rising order id, or with `sort=newest` by falling id. Without `status`, those that have not ended.

        The exchange remembers the last 500,000 ended orders of all accounts. The history has older ones, in the
        order in which they ended: with the status `closed`, with `cursor` or a time, or with `sort` and a status of
        ended orders. There, the newest come first by default.

        Without `account`, the answer has the orders of all accounts that the caller's key is for.
        """
        if is_about_ended(query):
            return await self._ended_orders(request, query)
        accounts = caller_of(request.scope).accounts_for(query["account"])
        symbol, limit = query["symbol"], query["limit"]
        await settle_read(self._service, query)
        log_index, is_falling = 0, "sort" in query and query["sort"] == "newest"
        conditions = Conditions(
            accounts, symbol, SIDES.get(query["side"]), _STATUSES[query["status"]], query["from_order_id"], is_falling
        )

        def begin() -> Iterator[bytes]:
            nonlocal log_index
            state = self._reads.state
            log_index = state.index
            return (_listed(order, state) for order in islice(found_orders(state, conditions), limit + 1))

        size = search_size(self._reads.state, conditions, limit + 1)
        if is_first_page(conditions):  # A fork would cost more than skipping the ended orders.
            size = min(size, max(limit + 1, slices.LARGEST_COPY))
        page = await self._service.slices.values(caller_of(request.scope).name, size, begin)
        headers = {NEXT_HEADER: str(decode_order(_unlisted(page[limit])[0]).order_id)} if len(page) > limit else {}
        instruments = instruments_of(self._reads.state)
        listed = Items(range(min(limit, len(page))), lambda at: _text(page[at], instruments))
        return HttpAnswer(listed, log_index, headers=headers)

    async def _ended_orders(self, request: Request, query: Query) -> HttpAnswer:
        statuses, side = _STATUSES[query["status"]], SIDES.get(query["side"])
        if not {*statuses} <= {*_ENDED}:
            malformed("status", "only orders that have ended are in the history; set status to closed, for example")
        if "from_order_id" in query:
            malformed("from_order_id", f"the history has other pages; use the {CURSOR_HEADER} of the last answer")
        accounts = caller_of(request.scope).accounts_for(query["account"])
        return await answer_from_history(
            self._service,
            query,
            "orders",
            partial(ended_order_document, reads=self._reads),
            accounts=accounts,
            side=side,
            statuses=statuses,
        )

    @read_endpoint(BY_ID, documents.Order, query=(ACCOUNT,), problems=problem_codes.UNKNOWN_ORDER, tag=_TAG)
    @read_endpoint(BY_CLIENT_ID, documents.Order, problems=problem_codes.UNKNOWN_ORDER, tag=_TAG)
    async def get_order(self, request: Request, query: Query) -> HttpAnswer:
        """Returns an order in its current state. Closed orders are kept until many others have closed."""
        caller = caller_of(request.scope)
        account, name = query.named_order()
        if account is not None:
            caller.check_account(account)
        log_index = await settle_read(self._service, query)
        state = self._reads.state
        order = remembered_order(state, name, account)
        if order is None or not caller.is_for(order.account):  # Do not reveal that another account has such an order.
            raise _unknown_order(state, account, name)
        return HttpAnswer(_text(_listed(order, state), instruments_of(state)), log_index)


def is_about_ended(query: Query) -> bool:
    """Whether a request for orders asks for ended orders, and so must be answered from the history."""
    is_sorted = "sort" in query and {*_STATUSES[query["status"]]} <= {*_ENDED}
    return is_sorted or query["status"] == "closed" or any(name in query for name in ("cursor", "from_time", "to_time"))


def _unknown_order(state: State, account: str | None, name: int | str) -> ProblemError:
    """Returns a 404 problem that suggests similar client order ids from the account's latest open orders. O(1)."""
    latest = latest_client_order_ids(state, str(account), MOST_COMPARED) if isinstance(name, str) else []
    near = nearest(str(name), latest)
    of_account = "" if account is None else f" of account {account}"
    detail = f"there is no order {name}{of_account}; GET /v1/orders lists the open orders"
    return ProblemError(404, "unknown_order", detail, members={"near": near})


def _listed(order: OrderState, state: State) -> bytes:
    """Encodes an order together with its current trigger price, its own fee rates and its list's rules.

    These are read now, since they may change before the answer is sent.
    """
    order_id = order.order_id
    trigger_price, fees = trigger_price_of(state, order_id), earlier_fees_of(state, order_id)
    return msgpack.encode((encode_plain(order), trigger_price, fees, has_legacy_rules(state, order_id)))


_unlisted: Final = msgpack.Decoder(tuple[bytes, int | None, tuple[int, int] | None, bool]).decode


def _text(listed: bytes, instruments: Mapping[str, Instrument]) -> Raw:
    order, trigger_price, fees, is_legacy = _unlisted(listed)
    text = order_text(order, instruments)
    if trigger_price is not None:
        price = price_text(trigger_price, instruments[decode_order(order).symbol])
        text = b'%s,"trigger_price":"%s"}' % (text[:-1], price.encode())
    if fees is not None:
        maker, taker = (decimal_text(rate, FEE_DECIMALS).encode() for rate in fees)
        text = b'%s,"maker_fee":"%s","taker_fee":"%s"}' % (text[:-1], maker, taker)
    return Raw(b'%s,"legacy_rules":true}' % text[:-1] if is_legacy else text)
