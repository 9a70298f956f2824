"""One line of a script as a command; scripting.py says what the lines look like.

Whatever a line says that no command could carry is a ValueError, so that a slip of the pen cannot pass for a question.
"""

import shlex
from typing import TYPE_CHECKING

from raftbook.engine import (
    AccountStatus,
    AddAsset,
    AddInstrument,
    AddNode,
    AddQuestion,
    CancelAfter,
    CancelAll,
    CancelOrder,
    Capture,
    ClearBook,
    Command,
    CorrectPayment,
    CorrectQuestion,
    CorrectSettlement,
    CorrectTrade,
    CreateKey,
    Deposit,
    EditQuestion,
    FeeAsset,
    Hold,
    Leg,
    ListType,
    Malformed,
    NewList,
    NewOrder,
    Number,
    OrderType,
    PayDividend,
    PromoteNode,
    RaiseLevel,
    RefundQuestion,
    Release,
    RemoveNode,
    ReplaceOrder,
    RevokeKey,
    Role,
    SelfTradePrevention,
    SelfTrades,
    SetAccountLimits,
    SetAccountStatus,
    SetCredit,
    SetFees,
    SetLimits,
    SetStatus,
    Settle,
    SettleQuestion,
    Side,
    TimeInForce,
    TradingStatus,
    Transfer,
    TransferList,
    Uncross,
    Withdraw,
)
from raftbook.formats.json import command_from_fields
from raftbook.formats.json.typed.iso_times import parse_time as parse_iso_time
from raftbook.time_zones import with_offsets
from raftbook.vocabulary.commands import COMMANDS, TAIL
from raftbook.vocabulary.fields import Accounts, Amount, Field, Flag, Items, Whole, Word, fields_of
from raftbook.vocabulary.references import terms_of_transfer
from raftbook.vocabulary.types import DAY_NS, LegType, TransferType

if TYPE_CHECKING:
    from collections.abc import Callable


SIDES = {side.label: side for side in Side}
ORDER_TYPES = {order_type.label: order_type for order_type in OrderType}
TIMES_IN_FORCE = {time_in_force.label: time_in_force for time_in_force in TimeInForce}
ROLES = {role.label: role for role in Role}
MODES = {mode.label: mode for mode in SelfTradePrevention}


def parse_command(line: str) -> Command:
    words = shlex.split(line) if '"' in line else line.split()
    if words[0] == "malformed":
        return Malformed(" ".join(words[1:]))
    if words[1:2] == ["pays"]:
        return _transfer_list(*line.removesuffix("]").split("["))
    if "[" in line:
        return _new_list(*line.removesuffix("]").split("["))
    if words[0] == "schedule":
        return _schedule(words[1], words[2:])
    named = dict(word.split("=", 1) for word in words if "=" in word)
    plain = [word for word in words if "=" not in word]
    is_by_fields = len(plain) == 1 and plain[0] in COMMANDS
    command = _by_fields(COMMANDS[plain[0]], named) if is_by_fields else _command(plain, named)
    if "searched" in named:
        command = command._replace(searched_index=int(named.pop("searched")))
    if "found" in named:
        found = named.pop("found")
        own = terms_of_transfer(TransferType.DEPOSIT, command.asset, command.amount, None)
        command = command._replace(found_terms=own if found == "same" else int(found))
    if named:
        raise ValueError(f"no such terms here: {', '.join(named)}, in: {line}")
    return command


def _transfer_list(head: str, legs: str) -> TransferList:
    account, _, *terms = head.split()
    whole = parse_command(" ".join([account, "releases", *terms]))
    return TransferList(account, whole.reference, tuple(map(_leg, legs.split(","))), whole.not_after)


def _leg(text: str) -> Leg:
    """A payment without its reference, or `ann captures 5 hold=h keep_rest`, `ann extends hold=h expire=9`."""
    named = dict(word.split("=") for word in text.split() if "=" in word)
    if "hold" not in named:
        part = parse_command(f"{text} ref=leg")
        return Leg(LegType[type(part).__name__.upper()], *part[:3], getattr(part, "to_account", None))
    account, verb, *terms = (word for word in text.split() if "=" not in word)
    amount = parse_command(f"{account} captures {terms[0]} ref=leg").amount if terms else None
    op, expire_time = LegType[verb.removesuffix("s").upper()], _optional(named, "expire", parse_time)
    return Leg(op, account, None, amount, None, named["hold"], "keep_rest" in terms or None, expire_time)


def _by_fields(kind: type[Command], named: dict[str, str]) -> Command:
    """Any command of TABLE, with `name=value` for each field. Takes out of `named` whatever it has use for."""
    values = {field.name: None for field in fields_of(kind) if field.is_optional}
    values |= {field.name: _value(field, named.pop(field.name)) for field in fields_of(kind) if field.name in named}
    return kind(**values)


def _schedule(symbol: str, words: list[str]) -> Command:
    named = dict(word.split("=", 1) for word in words if not word[0].isdigit())
    phases = []
    for at, _, status in (word.partition("=") for word in words if word[0].isdigit()):
        status, _, every_s = status.partition("/")  # noqa: PLW2901
        phases.append({"at": at, "status": status, "every_s": int(every_s) if every_s else None})
    fields = {
        "symbol": symbol,
        "time_zone": named.pop("zone", None),
        "days": _optional(named, "days", lambda text: text.split(",")),
        "holidays": _optional(named, "holidays", lambda text: text.split(",")),
        "phases": phases,
        "volatility_auction_s": _optional(named, "volatility", int),
        "end_time": _optional(named, "end", parse_time),
        "not_after": _optional(named, "not_after", parse_time),
    }
    if named:
        raise ValueError(f"no such terms in a schedule: {', '.join(named)}")
    return with_offsets(command_from_fields("set_schedule", fields), parse_time("2027-01-01T00:00"))


def _new_list(head: str, orders: str) -> NewList:
    account, list_type, symbol, *terms = head.split()
    named = dict(term.split("=") for term in terms)
    name, not_after = named.pop("id", "list"), _optional(named, "not_after", parse_time)
    is_legacy = _optional(named, "legacy_rules", {"true": True}.__getitem__)
    if named:
        raise ValueError(f"no such terms here: {', '.join(named)}, in: {head}")
    parsed = []
    for number, order in enumerate(orders.split(","), 1):
        side, *words = order.split()
        quantity = [words.pop(0)] if words and words[0][0].isdigit() else []
        words += [] if " id=" in order else [f"id={name}-{number}"]
        parsed.append(parse_command(" ".join([account, side, *quantity, symbol, *words])))
    return NewList(symbol, account, name, ListType[list_type.upper()], tuple(parsed), not_after, is_legacy)


def parse_time(text: str) -> int:
    """`50`, `60s`, or relative to midnight: `1d` is the first midnight, `1d-1` the nanosecond before, `1d+5`.

    Or a time in UTC, such as `2027-03-25T07:00`.
    """
    if "T" in text:
        return parse_iso_time(f"{text}Z")
    if text.endswith("s"):
        return int(text[:-1]) * 10**9
    days, of_day, nanoseconds = text.partition("d")
    return int(days) * DAY_NS + int(nanoseconds or 0) if of_day else int(text)


def _command(plain: list[str], named: dict[str, str]) -> Command:
    """Takes out of `named` whatever it has use for."""
    not_after = _optional(named, "not_after", parse_time)
    match plain:
        case ["instrument", symbol]:
            return _add_instrument(symbol, named, not_after)
        case ["status", symbol, status]:
            return SetStatus(symbol, TradingStatus[status.upper()], not_after)
        case ["uncross", symbol]:
            return Uncross(symbol, not_after=not_after)
        case ["uncross", symbol, status]:
            return Uncross(symbol, TradingStatus[status.upper()], not_after)
        case ["settle", symbol, price]:
            return Settle(symbol, _number(price), not_after)
        case ["limits", symbol]:
            numbers = [_optional(named, name, _number) for name in SetLimits._fields[1:-3]]
            orders, position = _optional(named, "max_open_orders", int), _optional(named, "max_position", _number)
            return SetLimits(symbol, *numbers, orders, not_after, position)
        case ["question" | "correct" | "dividend", *_]:
            return _adjustment(plain, named)._replace(not_after=not_after)
        case ["account_limits", *accounts]:
            [account] = accounts or [None]
            orders, allowance = _optional(named, "max_open_orders", int), _optional(named, "allowance", int)
            return SetAccountLimits(account, orders, allowance, not_after)
        case ["clear", symbol]:
            return ClearBook(symbol, not_after)
        case ["key", "revoke", key_id]:
            return RevokeKey(key_id, not_after)
        case ["key", key_id, role, *accounts]:
            public_key = named.pop("public", key_id).rjust(42, "A") + "A"
            return CreateKey(key_id, named.pop("name", "ann"), ROLES[role], tuple(accounts), public_key, not_after)
        case ["level", level]:
            return RaiseLevel(int(level), not_after)
        case ["node", node_id, *voter]:
            assert voter in ([], ["voter"]), voter
            peer_address, api_address = named.pop("peer", f"{node_id}:1"), named.pop("api", f"{node_id}:2")
            invitation = named.pop("invitation", None)
            key = named.pop("key").ljust(43, "A") if "key" in named else None
            return AddNode(node_id, peer_address, api_address, voter == ["voter"], invitation, not_after, key)
        case ["promote", node_id]:
            return PromoteNode(node_id, not_after)
        case ["remove", node_id]:
            return RemoveNode(node_id, not_after)
        case ["asset", asset]:
            return AddAsset(asset, int(named.pop("decimals")), not_after)
        case [_, "deposits" | "withdraws" | "transfers" | "holds" | "captures" | "releases", *_]:
            return _payment(plain, named.pop("ref"), named)._replace(not_after=not_after)
        case ["fees", symbol, *accounts]:
            [account] = accounts or [None]
            maker_fee, taker_fee = _optional(named, "maker", _number), _optional(named, "taker", _number)
            return SetFees(symbol, maker_fee, taker_fee, account, not_after)
        case ["credit", account, limit, asset]:
            return SetCredit(account, asset, _number(limit), not_after)
        case [("block" | "unblock") as what, account]:
            status = AccountStatus.BLOCKED if what == "block" else AccountStatus.ACTIVE
            return SetAccountStatus(account, status, not_after)
        case [account, "cancel_after", timeout_s]:
            return CancelAfter(account, int(timeout_s), not_after)
        case [account, "cancel", name]:
            return CancelOrder(account, *_order_name(name), not_after)
        case [account, "cancel_all", *rest]:
            side = SIDES[rest.pop()] if rest and rest[-1] in SIDES else None
            [symbol] = rest or [None]
            return CancelAll(account, symbol, side, not_after)
        case [account, "replace", name]:
            return ReplaceOrder(
                account,
                *_order_name(name),
                _optional(named, "price", _number),
                _optional(named, "quantity", _number),
                not_after,
                _optional(named, "stop", _number),
                _optional(named, "display", _number),
                _optional(named, "expire", parse_time),
                named.pop("replace_id", None),
            )
        case [account, ("buy" | "sell") as side, symbol, *terms] if symbol[0].isalpha():
            terms = ["market", *terms] if "spend" in named or "proceeds" in named else terms
            spend = _optional(named, "spend", _number)
            order = _new_order(account, SIDES[side], "0", symbol, terms, named, not_after)
            return order._replace(spend=spend)
        case [account, ("buy" | "sell") as side, quantity, symbol, *terms]:
            return _new_order(account, SIDES[side], quantity, symbol, terms, named, not_after)
    raise ValueError(f"no command: {' '.join(plain)}")


def _payment(plain: list[str], reference: str, named: dict[str, str]) -> Command:
    match plain:
        case [account, ("deposits" | "withdraws") as what, amount, asset]:
            return (Deposit if what == "deposits" else Withdraw)(account, asset, _number(amount), reference)
        case [account, "transfers", amount, asset, "to", to_account]:
            return Transfer(account, asset, _number(amount), reference, to_account)
        case [account, "holds", amount, asset, *payee] if payee[:-1] in ([], ["to"]):
            terms = payee[-1] if payee else None, _optional(named, "expire", parse_time)
            return Hold(account, asset, _number(amount), reference, *terms)
        case [account, "captures", *amounts]:
            [amount] = [*map(_number, amounts)] or [None]
            return Capture(account, reference, amount)
        case [account, "releases"]:
            return Release(account, reference)
    raise ValueError(f"no command: {' '.join(plain)}")


def _adjustment(plain: list[str], named: dict[str, str]) -> Command:
    if plain[-1] == "allow_debt":
        return _adjustment(plain[:-1], named)._replace(allow_debt=True)
    why = named.pop("why", "mistake") if plain[0] == "correct" else None
    match plain:
        case ["question", name, "answers", *answers]:
            fee, most = _optional(named, "taker", _number), _optional(named, "max_position", _number)
            added = AddQuestion(
                name, "Who?", tuple(answers) or None, named.pop("quote"), taker_fee=fee, max_position=most
            )
            return added._replace(rules=named.pop("rules", None), end_time=_optional(named, "end", parse_time))
        case ["question", name, "edit"]:
            return EditQuestion(name, named.pop("title", None), named.pop("rules", None))
        case ["question", name, "won_by", winner]:
            return SettleQuestion(name, winner)
        case ["question", name, "won_by", *winners]:
            return SettleQuestion(name, winners=tuple(winners))
        case ["question", name, "refund"]:
            return RefundQuestion(name)
        case ["question", name, "void"]:
            return SettleQuestion(name, void=True)
        case ["correct", "trade", trade_id]:
            return CorrectTrade(int(trade_id), why)
        case ["correct", name, "won_by", winner]:
            return CorrectQuestion(name, why, winner)
        case ["correct", name, "won_by", *winners]:
            return CorrectQuestion(name, why, winners=tuple(winners))
        case ["correct", "payment", amount, asset, "from", payer, "to", payee]:
            return CorrectPayment(asset, _number(amount), payer, payee, named.pop("ref"), why)
        case ["correct", name, "void"]:
            return CorrectQuestion(name, why, void=True)
        case ["correct", symbol, price]:
            return CorrectSettlement(symbol, _number(price), why)
        case ["dividend", asset, amount, paid_asset, "from", account]:
            return PayDividend(asset, _number(amount), paid_asset, account, named.pop("ref"))
    raise ValueError(f"no command: {' '.join(plain)}")


def _add_instrument(symbol: str, named: dict[str, str], not_after: int | None) -> AddInstrument:
    return AddInstrument(
        symbol,
        int(named.pop("price_decimals")),
        int(named.pop("quantity_decimals")),
        _number(named.pop("tick_size")),
        _number(named.pop("lot_size")),
        not_after,
        _optional(named, "min_quantity", _number),
        _optional(named, "max_quantity", _number),
        _optional(named, "min_notional", _number),
        _optional(named, "price_band", _number),
        _optional(named, "market_protection", _number),
        _optional(named, "max_open_orders", int),
        _optional(named, "self_trade_prevention", MODES.__getitem__),
        named.pop("base", None),
        named.pop("quote", None),
        _optional(named, "maker", _number),
        _optional(named, "taker", _number),
        named.pop("fee_account", None),
        _optional(named, "max_notional", _number),
        _optional(named, "fee_asset", lambda word: FeeAsset[word.upper()]),
        _optional(named, "floor", _number),
        _optional(named, "cap", _number),
        named.pop("title", None),
        _optional(named, "self_trades", lambda word: SelfTrades[word.upper()]),
        _optional(named, "max_position", _number),
    )


def _new_order(
    account: str,
    side: Side,
    quantity: str,
    symbol: str,
    terms: list[str],
    named: dict[str, str],
    not_after: int | None,
) -> NewOrder:
    price = None
    if "@" in terms:
        position = terms.index("@")
        price = _number(terms[position + 1])
        del terms[position : position + 2]
    stop_price = _optional(named, "stop", _number)
    order_type, time_in_force, post_only = OrderType.LIMIT, TimeInForce.GTC, False
    if stop_price is not None or "trailing_percent" in named:
        order_type = OrderType.STOP if price is None else OrderType.STOP_LIMIT
    for word in terms:
        if word == "post_only":
            post_only = True
        elif word in ORDER_TYPES:
            order_type = ORDER_TYPES[word]
        else:
            time_in_force = TIMES_IN_FORCE[word]
    return NewOrder(
        symbol,
        account,
        named.pop("id"),
        side,
        order_type,
        time_in_force,
        price,
        _number(quantity),
        post_only,
        not_after,
        stop_price,
        _optional(named, "display", _number),
        _optional(named, "expire", parse_time),
        _optional(named, "stp", MODES.__getitem__),
        **{field.name: _value(field, named.pop(field.name)) for field in TAIL if field.name in named},
    )


def _value(field: Field, text: str) -> object:
    if isinstance(field.kind, Word):
        return field.kind.labels[text]
    if isinstance(field.kind, Items | Accounts):
        return tuple(text.split(","))
    return {Whole: parse_time, Amount: _number, Flag: {"true": True}.__getitem__}.get(type(field.kind), str)(text)


def _optional[Value](named: dict[str, str], name: str, parse: Callable[[str], Value]) -> Value | None:
    text = named.pop(name, None)
    return None if text is None else parse(text)


def _order_name(word: str) -> tuple[int | None, str | None]:
    return (int(word[1:]), None) if word.startswith("#") else (None, word)


def _number(text: str) -> Number:
    whole, _, fraction = text.partition(".")
    return Number(int(whole + fraction), len(fraction))
