"""Guesses which columns of a table hold the fields of orders, from their names and values."""

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final

from raftbook.extras.files.orders.columns import (
    ID_NAME,
    NOT_ENOUGH,
    SKIP,
    Named,
    Words,
    examples,
    given_names,
    look_like_ids,
    options,
    plain_name,
    proposal,
    sampled,
)
from raftbook.extras.files.orders.past import holds_times
from raftbook.formats.json.typed.spellings import NUMBERS, column_named, field_named, is_word_of
from raftbook.formats.json.typed.typed_numbers import is_number, read_number

WORDS: Final = Words(
    "order ord",
    side="side direction buy buying sell selling bid ask supply demand transaction + is or type flag indicator",
    quantity="quantity qty size shares units + number num no of share",
    price="price px prc + limit lmt unit",
    stop_price="stopprice stoppx triggerprice triggerpx",
    symbol="symbol sym ticker instrument stock security product pair + trading currency name code id",
    account="account acct user trader participant customer tenant actor owner + trading name code id number no",
    client_order_id="clientorder clord + id ref number no",
    order_type="type kind + price",
    time_in_force="tif timeinforce validity duration",
)
AT_MARKET: Final = ("mkt", "market")
"""Words in a price cell that mean a market order."""
SIGNED: Final = "signed_quantity"
WITH_SIDE: Final = {SIGNED: "quantity", "is_buy": "side", "is_sell": "side"}
"""Maps the names by which `--column` says how a column gives the side to the field that the column holds."""
_OF_WORDS: Final = ("side", "order_type", "op", "time_in_force")
_TRUTHS: Final = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}
_FEWEST_NAMES: Final = 2
_SUM: Final = re.compile("budget|notional|cash|money|cost|value|worth|total(price|amount|$)")
"""Matches the names of columns that may hold the order's total value, not its unit price."""
_PARTY: Final = re.compile("^(client|firm|agent|member|team|player|bidder|broker|who)(id|name|no|number|code)?$")
"""Matches the names of columns that probably hold accounts."""
_ROLE: Final = re.compile("(?i)customer|tenant|actor|owner")
_TERMS: Final = Words(
    "order is has flag type price px qty quantity size time date at only",
    term="ioc fok fak gtc gtd aon immediateorcancel fillorkill fillandkill allornone goodtill? validuntil expir[a-z]* "
    "postonly makeronly reduceonly hidden iceberg display(ed)? peak min(imum)? stop(loss)? takeprofit trigger "
    "trail(ing)? peg(ged)? oco stp selftrade execinst (is|at)(market|limit) marketorder limitorder tif passive "
    "goodtill?cancel(l?ed)? cancel(l?ed)? delete visible post alo flags",
)
"""Matches column names and cell values that may change how an order trades, such as `IOC` or `post only`."""
_LABELS: Final = (None, "account", "symbol", "order_id", "client_order_id")
_FOR_PAYMENTS: Final = "for payments, use `raftbook submit --op` with deposit, withdraw or transfer"
_NUMBERS_LEFT: Final = (
    "numbers may change an order, so name such a column with --column FIELD=NAME, or delete it if it is no part of one"
)
_BRACKET: Final = (
    "a row is one order, and its stop price triggers that order; a take-profit or a stop-loss needs a bracket, as in "
    "`raftbook submit buy 5 ACME @ 100 --take-profit 110 --stop-loss 95`, or a JSON line with the op new_list"
)
Obstacle = Callable[[Mapping[int, str]], str]
"""A function that tries to read the table with {column index: field}. It returns the first error, or ""."""


def field_for_option(name: str) -> str | None:
    return name if name in WITH_SIDE else field_named(name)


def ways_to_side(names: Sequence[str], values: Mapping[int, Sequence[str]]) -> str:
    """Returns advice for a table without a side, if true and false or a quantity's sign may give it. Otherwise ""."""
    ways = ""
    for at, cells in values.items():
        field = column_named(names[at])[0] or WORDS.field_of(names[at])
        if field in ("side", None) and (side := side_in(names[at], "true")) and holds("side", "is_buy", cells):
            how = options(names, {at: f"is_{side}"})
            ways += f"; or, if {names[at]!r} is true for a {side} and false for the other side, add {how}"
        elif field in ("quantity", None) and any(
            read_number(cell).startswith("-") for cell in filter(is_number, cells)
        ):
            how = options(names, {at: SIGNED})
            ways += f"; or, if {names[at] or at + 1!r} is the quantity, and is negative for a sell, add {how}"
    return ways


def usual_names(cells: Sequence[str]) -> int:
    """Counts the cells that are usual column names. Returns 0 if they are too few for a header row."""
    count = sum(column_named(cell)[0] is not None for cell in cells)
    return count if count >= _FEWEST_NAMES else 0


def fit(cells: Sequence[str], named: Named = ()) -> tuple[int, ...]:
    """Scores the cells as a header row; a greater tuple is a better fit. Empty if they cannot be a header."""
    given, usual = given_names(cells, named), usual_names(cells)
    if given or usual:
        return given, usual
    fields = {*map(WORDS.field_of, cells)} - {None}
    return (0, 0, len(fields)) if len(fields) >= _FEWEST_NAMES and not any(map(is_number, cells)) else ()


def side_in(name: str, cell: str) -> str:
    """Returns the side that a cell gives, or "". True and false count only in a column named like `is_buy`.

    In a column named just `Buy`, false gives no side, because it may mean "do nothing" and not "sell".
    """
    asks = re.fullmatch("(?P<is>is)?((?P<buy>buy|bid)|sell|ask)((?P<ing>ing|side)|order|flag)?", plain_name(name))
    is_true = _TRUTHS.get(cell.casefold())
    if asks and is_true is not None and (is_true or asks["is"] or asks["ing"]):
        return "buy" if is_true == bool(asks["buy"]) else "sell"
    return cell if is_word_of("side", cell) else ""


def holds(field: str, name: str, cells: Collection[str]) -> bool:
    if field == "side":
        return all(side_in(name, cell) for cell in cells)
    if field == "account" and _ROLE.search(name):
        return not all(re.fullmatch("(?i)y|yes|true|n|no|false", cell) for cell in cells)
    if field in NUMBERS:
        return any(is_number(cell) or cell.casefold() in AT_MARKET for cell in cells)
    return field not in _OF_WORDS or any(is_word_of(field, cell) for cell in cells)


def _holds_ids(name: str, cells: Sequence[str]) -> bool:
    """Whether a column holds ids: its name says so, or its cells count up under an unknown name."""
    counts = all(map(str.isdecimal, cells)) and float(cells[-1]) - float(cells[0]) == len(cells) - 1
    return bool(ID_NAME.search(name)) or (counts and look_like_ids(cells) and not WORDS.field_of(name))


def _may_hold_accounts(name: str, cells: Sequence[str]) -> bool:
    """Whether a column may hold accounts: it has names, repeating codes, or ids that are not order ids."""
    if ID_NAME.search(name):
        return not ID_NAME.match(name) and "order" not in name.casefold()
    are_names = all(cell[:1].isalpha() and (" " not in cell or cell.istitle()) for cell in cells)
    are_parties = are_names or (len({*cells}) < len(cells) and all(re.fullmatch("[0-9]{1,7}", one) for one in cells))
    is_one_code = len({*cells}) == 1 and re.fullmatch("[A-Z]+|[0-9]{1,3}", cells[0])  # Such as NYSE.
    are_flags = {*map(str.casefold, cells)} <= _TRUTHS.keys()
    return are_parties and not (is_one_code or are_flags or column_named(name)[0] or WORDS.field_of(name))


def _with_values(name: str | int, cells: Sequence[str]) -> str:
    return f"{name!r} ({examples(cells)})"


def _is_term(name: str, cells: Sequence[str]) -> bool:
    has_terms = bool(_TERMS.field_of(name)) or any(map(_TERMS.field_of, {*cells}))
    return has_terms or (column_named(name)[0] or WORDS.field_of(name)) not in _LABELS


def is_doubtful_account(name: str, names: Iterable[str]) -> bool:
    """Whether `name` is a vague account column such as `Customer`, and `names` has a clearer one such as `Trader`."""
    has_clearer = any(WORDS.field_of(one) == "account" and not _ROLE.search(one) for one in names)
    return WORDS.field_of(name) == "account" and bool(_ROLE.search(name)) and has_clearer


def advice(
    names: Sequence[str],
    unknown: Mapping[int, Sequence[str]],
    taken: Collection[str],
    obstacle: Obstacle,
    ways: str = "",
    sample: Sequence[str] = (),
) -> str:
    """Returns advice with `--column` options for the `unknown` columns. `ways` are those of `ways_to_side`.

    It never proposes to skip a column of numbers, which may be a stop-loss. It then shows the row `sample`.
    """
    parties = [at for at in unknown if WORDS.field_of(names[at]) == "account"]
    parties = [at for at in parties if holds("account", names[at], unknown[at])]
    parties = parties or [at for at in unknown if _PARTY.match(plain_name(names[at]))]
    fields = {max(parties, key=lambda at: len(unknown[at])): "account"} if parties and "account" not in taken else {}
    times = [at for at in unknown if holds_times(names[at], unknown[at])]
    sums = [at for at in unknown if at not in times and _SUM.search(plain_name(names[at]))]
    shapes = {"symbol": r"(?=.*[A-Z]{2})[A-Z0-9./_-]+", "client_order_id": r"[A-Za-z]+[_-]?[0-9]+"}

    def rank(field: str, at: int) -> tuple[int, ...]:
        is_text, has_decimals = (any(re.search(one, cell) for cell in unknown[at]) for one in (r"^\D+$", "[.,]"))
        return (
            WORDS.field_of(names[at]) == field,
            is_text,
            not look_like_ids(unknown[at]),
            has_decimals == (field == "price"),
            at,
        )

    ties: dict[str, list[int]] = {}
    # If a column is named like a total, it may hold the price. So assign the quantity first.
    amounts = ("quantity", "price") if sums else ("price", "quantity")
    for field in (*_OF_WORDS, *amounts, "spend", *shapes):
        fitting = [
            at
            for at, cells in unknown.items()
            if at not in fields and holds(field, names[at], cells) and not (field in NUMBERS and at in times)
            if field in _OF_WORDS or not (_TERMS.field_of(names[at]) or all(map(_TERMS.field_of, cells)))
            if field not in NUMBERS or ((field == "spend") == (at in sums) and not _holds_ids(names[at], cells))
            if field not in shapes or all(re.fullmatch(shapes[field], cell[:80]) for cell in cells)
            if field != "client_order_id" or (not names[at] and len({*cells}) == len(cells))
        ]
        rivals = {"quantity": (field, "spend"), "spend": (field, *amounts)}.get(field, (field,))
        if fitting and {*taken, *fields.values()}.isdisjoint(rivals):
            best = max(rank(field, at) for at in fitting)
            fields[best[-1]] = field
            if field in (*amounts, *_OF_WORDS):
                ties[field] = [at for at in fitting if names[at] and rank(field, at)[:-1] == best[:-1]]
    for at, cells in unknown.items():  # If two columns mean one field, take the first.
        meant = column_named(names[at])[0] or WORDS.field_of(names[at])
        if meant and meant not in (*taken, *fields.values()) and holds(meant, names[at], cells):
            fields.setdefault(at, meant)
    for needed in (("side", "op"), ("quantity", "spend", "op")):
        if {*taken, *fields.values()}.isdisjoint(needed):
            how = (
                f" with buy or sell in each row{ways}; {_FOR_PAYMENTS}"
                if "side" in needed
                else ", or name it with --column"
            )
            return f"no column holds the {needed[0]}; add one{how}"
    has_ops = "op" in (*taken, *fields.values())
    ids = [at for at in unknown if has_ops and "client_order_id" not in taken and plain_name(names[at]) == "id"]
    # Do not advise skipping `id`: cancels that refer to its numbers would hit unrelated orders on the exchange.
    if ids and "order_id" in taken:
        return f"if the cancels mean the numbers in {names[ids[0]]!r}, move these into order_id; else delete the column"
    fields |= dict.fromkeys(ids, "order_id")
    if not sums and {*taken, *fields.values()}.isdisjoint(("price", "spend", "stop_price", "order_type", "op")):
        return "no column holds the price; add one, with MKT for a market order, or name it with --column"
    exits = f"{sampled(names, sample)}; {_BRACKET}"
    for field, places in ties.items():
        if places[1:] and not fields.keys() >= {*places}:  # Several columns fit equally well.
            choices = " or ".join(_with_values(names[at], unknown[at]) for at in places)
            # If all these columns affect trading, choosing one does not help: the others would still be refused.
            are_terms = all(_TERMS.field_of(names[at]) for at in places)
            how = f"join them into one column {field}" if are_terms else f"choose one with --column {field}=NAME"
            return f"the {field} may be in {choices}; {how}" + f"; {exits}" * (field == "price")
    others = [(at, cells) for at, cells in unknown.items() if at not in fields]
    if terms := [_with_values(names[at] or at + 1, cells) for at, cells in others if _is_term(names[at], cells)]:
        return (
            f"{' and '.join(terms)} may change how an order trades; give each term in one column that raftbook knows, "
            "such as op, post_only, display_quantity, or time_in_force with ioc or fok; "
            "or delete a column that does not apply"
        ) + f"; {exits}" * any(re.search("stop|profit|trail", plain_name(names[at])) for at, _ in others)
    sums = sums if {*taken}.isdisjoint(("price", "spend")) else []
    how = _tried(names, unknown, fields, sums, obstacle, exits)
    accounts = [at for at in unknown if at not in fields and _may_hold_accounts(names[at], unknown[at])]
    if accounts and "account" not in (*taken, *fields.values()):
        accounts.sort(key=lambda at: ("name" not in plain_name(names[at]), is_number(unknown[at][0])))
        fields[accounts[0]] = "account"
        called = [repr(names[at] or at + 1) for at in accounts[:5]]
        kept = _tried(names, unknown, fields, sums, obstacle, exits)
        if kept.startswith(NOT_ENOUGH):  # The table can be read only if the account column is skipped.
            other = f"; correct column {called[0]}, or delete it if it holds no accounts"
        else:
            other = f"; otherwise, {how}"
        has_other_way = not how.startswith((NOT_ENOUGH, _NUMBERS_LEFT))
        return f"accounts seem to be in column {' or '.join(called)}; {kept}{other * has_other_way}"
    return how


def _tried(
    names: Sequence[str],
    unknown: Mapping[int, Sequence[str]],
    fields: dict[int, str],
    sums: list[int],
    obstacle: Obstacle,
    exits: str,
) -> str:
    """Returns advice to use `fields`, if every row can be read that way. `sums` are columns that look like totals.

    `exits` is the advice for a table with more numbers than an order has.
    """
    total = sums[:1] if {*fields.values()}.isdisjoint(("price", "spend")) else []  # It may be the price.
    if any(at not in (*fields, *total) and all(map(is_number, filter(None, unknown[at]))) for at in unknown):
        return f"{_NUMBERS_LEFT}; {exits}"
    if total:
        priced = {at: fields.get(at, SKIP) for at in unknown} | {sums[0]: "price"}
        if fault := obstacle(priced):
            return f"{NOT_ENOUGH}: {fault}"
        how = options(names, priced)
        return f"if {names[sums[0]]!r} is the price of one unit, add {how}; if it is a sum, add a column with the price"
    choices = [{at: fields.get(at, SKIP) for at in sorted(unknown)}]
    if (swapped := {"price": "quantity", "quantity": "price"}).keys() <= {*fields.values()}:
        choices.append({at: swapped.get(field, field) for at, field in choices[0].items()})
    faults = list(map(obstacle, choices))
    if all(faults):
        return f"{NOT_ENOUGH}: {faults[0]}"
    working = (one for one, fault in zip(choices, faults, strict=True) if not fault)
    return "; ".join(proposal(names, one, unknown) for one in working)
