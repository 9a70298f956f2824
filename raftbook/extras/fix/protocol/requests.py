# Compiled with mypyc.
"""Turns a FIX order request into a command for the Raft log, or a refusal. extras/fix/codec/orders.py parses it."""

import re
from typing import Final, NamedTuple

from raftbook.extras.fix.codec import kinds, tags
from raftbook.extras.fix.codec.codec import SECOND_NS, Message
from raftbook.extras.fix.codec.echoes import label_of
from raftbook.extras.fix.codec.orders import (
    ONE_SYMBOL,
    OrderRequest,
    RefusedError,
    known_value,
    orders_of,
    side_of,
    translated,
)
from raftbook.vocabulary.commands import SessionRequest
from raftbook.vocabulary.types import Reason

_SHORT_NUMBER: Final = re.compile(r"-?[0-9]{1,20}(\.[0-9]{0,20})?")


class Named(NamedTuple):
    """The ClOrdID, Symbol and Side of a refused request, as the client wrote them. The reject echoes them."""

    client_order_id: str
    symbol: str | None = None
    side: str | None = None


class Refusal(NamedTuple):
    """A refused request of the MsgType `kind`. `named` has the ClOrdID, Symbol and Side of each of its orders.

    `reference` is the OrigClOrdID of a cancel or replace, the ListID of a list, or tag 530 of a mass cancel. For a new
    order, it holds the quantity, encoded by `label_of`. `order` is the (OrderID, OrdStatus) of the order that a cancel
    or replace names, if the session knows that order.
    """

    kind: str
    named: tuple[Named, ...]
    reference: str | None
    reason: str
    detail: str | None
    order: tuple[str, str] | None = None


def request_of(
    message: Message, account: str, max_resent_age_s: float, *, ages_cancels: bool = False
) -> OrderRequest | Refusal:
    """Translates an order request into a command for `account`, or into a refusal. Raises FieldError.

    A resent request older than `max_resent_age_s` is refused. Cancels are exempt, unless `ages_cancels` is set.
    """
    try:
        request = translated(message, account)
        if ages_cancels or message.kind not in (kinds.ORDER_CANCEL_REQUEST, kinds.ORDER_MASS_CANCEL_REQUEST):
            _check_age(message, max_resent_age_s)
    except RefusedError as error:
        return refusal_of(message, error.reason, str(error))
    return request


def _check_age(message: Message, max_resent_age_s: float) -> None:
    if message.flag(tags.POSS_DUP_FLAG):
        age_ns = message.time(tags.SENDING_TIME) - message.time(tags.ORIG_SENDING_TIME)
        if age_ns > max_resent_age_s * SECOND_NS:
            detail = f"it was first sent more than {max_resent_age_s:g} s ago; send a new one if you still want it"
            raise RefusedError(Reason.SUBMISSION_EXPIRED, detail)


def step_of(request: OrderRequest, session_id: int, connection: int, next_incoming: int) -> SessionRequest:
    """Returns the `SessionRequest` for the Raft log. The node fills in its `command` later, when it sets a deadline."""
    terms = request.terms
    return SessionRequest(
        session_id=session_id,
        connection=connection,
        next_incoming=next_incoming,
        command=b"",
        name=request.name,
        symbol=terms.symbol,
        side=terms.side,
        order_type=terms.order_type,
        time_in_force=terms.time_in_force,
        post_only=terms.post_only,
        self_trade_prevention=terms.self_trade_prevention,
        trailing_percent=terms.trailing_percent,
    )


def refusal_of(message: Message, reason: str, detail: str) -> Refusal:
    """Builds the Refusal of a request. Raises FieldError if a field that the reject must echo is invalid."""
    kind = message.kind
    if kind == kinds.NEW_ORDER_SINGLE:
        return Refusal(kind, (_named_order(message),), label_of(_quantities_of(message)), reason, detail)
    if kind == kinds.NEW_ORDER_LIST:
        named = tuple([_named_order(part) for part in orders_of(message)])
        return Refusal(kind, named, message.name(tags.LIST_ID), reason, detail)
    name = message.name(tags.CL_ORD_ID)
    if kind != kinds.ORDER_MASS_CANCEL_REQUEST:
        return Refusal(kind, (Named(name),), message.name(tags.ORIG_CL_ORD_ID), reason, detail)
    scope = known_value(message, tags.MASS_CANCEL_REQUEST_TYPE)
    symbol = message.name(tags.SYMBOL) if scope == ONE_SYMBOL else None
    return Refusal(kind, (Named(name, symbol, side_of(message)),), scope, reason, detail)


def _quantities_of(message: Message) -> list[tuple[str, str]]:
    """Returns OrderQty and CashOrderQty as the client wrote them, skipping any that is not a short number."""
    texts = [(str(tag), message.unchecked(tag) or "") for tag in (tags.ORDER_QTY, tags.CASH_ORDER_QTY)]
    return [(tag, text) for tag, text in texts if _SHORT_NUMBER.fullmatch(text)]


def _named_order(message: Message) -> Named:
    return Named(message.name(tags.CL_ORD_ID), message.name(tags.SYMBOL), known_value(message, tags.SIDE))
