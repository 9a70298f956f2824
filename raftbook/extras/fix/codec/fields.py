"""Classifies each FIX 4.4 field of the messages D, E, F, G and q as used, harmless, or refused.

A test compares these tables with the dictionary of the standard. Tags are strings, as in a message.
"""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

Fields = Sequence[tuple[str, str]]


class Only(NamedTuple):
    """A field that is accepted only with values that ask for what raftbook does anyway."""

    name: str
    values: str
    """A regular expression."""
    advice: str


def _tags(*rows: str) -> tuple[str, ...]:
    return tuple(tag for row in rows for tag in row.split())


USED: Final = _tags(
    "1 11 37 41 55 54 40 59 18 38 152 44 99 110 111 126 432",  # An order.
    "211 835 836",  # A trailing stop.
    "66 67 68 69 73 433",  # A list.
    "530",  # A mass cancel.
)
"""The tags from which the command is built."""

COMPARED: Final = ("15", "120", "22", "48", "79")
"""Tags that must match the order: Currency, SettlCurrency, SecurityIDSource, SecurityID and AllocAccount."""

ONLY: Final = {
    "167": Only("SecurityType", r"CS|FOR|FXSPOT|SPOT|FUT|NONE|\?", "CS, FOR, FUT or NONE"),
    "460": Only("Product", r"2|4|5|12", "2, 4, 5 or 12"),
    "461": Only("CFICode", r"(E[SX]|F.|IF|IT|MR|RC|XX).{0,4}", "that of a common share, a currency or a future"),
    "228": Only("Factor", r"1(\.0*)?", "1"),
    "231": Only("ContractMultiplier", r"1(\.0*)?", "1"),
    "423": Only("PriceType", r"2", "2, per unit"),
    "468": Only("RoundingDirection", r"1", "1, down"),
    "840": Only("PegScope", r"1", "1, local"),
    "336": Only("TradingSessionID", r"(?i)1|DAY|REGULAR|CORE|NORMAL", "1, DAY, REGULAR, CORE or NORMAL"),
    "63": Only("SettlType", r"0|1", "0 or 1, since a trade settles at once"),
    "544": Only("CashMargin", r"1", "1, cash"),
    "775": Only("BookingType", r"0", "0, regular"),
    "12": Only("Commission", r"0+(\.0*)?", "0, since the exchange sets the fees"),
    "114": Only("LocateReqd", r"N", "N"),
    "121": Only("ForexReq", r"N", "N"),
    "414": Only("ProgRptReqs", r"1|3", "1 or 3"),
    "893": Only("LastFragment", r"Y", "Y, with the whole list in one message"),
    "232": Only("NoStipulations", r"0", "0"),
    "711": Only("NoUnderlyings", r"0", "0"),
    "864": Only("NoEvents", r"0", "0"),
}

HARMLESS: Final = _tags(
    "58 354 355 352 353 60 75 229 586 140",  # Texts, times, and the last close.
    "526 583 376 513 494",  # The client's own references.
    "453 448 447 452 802 523 803 539 524 525 538 804 545 805",  # Parties.
    "660 581 528 529 582 377 480 481 497 203 77",  # The client's type and capacity. Positions are netted.
    "70 78 80 467 661 736 589 590 591 427 81 160 635 13 479",  # How the client books its trades.
    "21 100 207 386 394 854",  # Irrelevant with one automated venue and a multiplier of 1.
    "454 455 456 106 348 349 107 350 351 255 470 471 472 543",  # Descriptions of the instrument.
)
"""The tags that are ignored: whatever their values, the order trades in the same way."""

REFUSED: Final = {
    "names another instrument than Symbol (55) alone": _tags(
        "65 762 200 541 201 202 947 206 667",  # Classes of shares, options and futures.
        "223 224 225 226 227 239 240 691 873 874 875 876 865 866 867 868",  # Bonds and repos.
        "311 312 309 305 457 458 459 462 463 310 763 313 542 315 241 242 243 244 245 246 256",  # An underlying.
        "595 592 593 594 247 316 941 317 436 435 308 306 362 363 307 364 365 877 878 318 879 810",
        "882 883 884 885 886 887 888 889",
    ),
    "asks for a price or a quantity of a kind that raftbook does not have": _tags(
        "218 220 221 222 662 663 699 761 235 236 701 696 697 698",  # Spreads and yields.
        "516 469 192 640",  # A share of a holding, rounding to a multiple, and the second leg of a swap.
    ),
    "asks for a way to trade that raftbook does not have": _tags(
        "168 625 210 837 838 388 389 841 842 843 844 846 847 848 849",
        "23 117 390 391 401 415 765 766 767",  # Quotes, and bids for a list.
    ),
    "sets terms of settlement, and a trade in raftbook settles at once": _tags(
        "64 193 233 234 913 914 915 918 788 916 917 919 898"
    ),
}
"""Maps the reason that the client is given to the tags that are refused for it."""

OF_OTHER_VERSIONS: Final = _tags(
    "205 1079",  # The day and the time of maturity.
    "957 1089 1090 1093 1094 1096 1097 1098 1099 1385 1629 2362 2964",  # Strategies, pegs, lists and self-trades.
    "1083 1084 1085 1086 1087 1088",  # How an iceberg refreshes its displayed quantity.
    "1100 1101 1102 1103 1104 1107 1109 1110 1111 1112 1113",  # Triggers.
)
"""Fields of FIX 4.2 and 5.0 that would change an order. They are refused too."""

_REASONS: Final = {
    **{tag: reason for reason, tags in REFUSED.items() for tag in tags},
    **dict.fromkeys(OF_OTHER_VERSIONS, "is not of FIX 4.4, and would change the order"),
}
_PATTERNS: Final = {tag: re.compile(only.values) for tag, only in ONLY.items()}
CHECKED: Final = frozenset((*COMPARED, *ONLY, *_REASONS))
"""The tags that can make `problem_in` or `problem_with_assets` refuse a request."""


def problem_in(fields: Fields, account: str) -> str | None:
    """Returns why the request's fields are refused for any instrument, or None. Empty fields are ignored."""
    values = dict(fields)
    for tag, value in fields:
        if not value or tag not in CHECKED:
            continue
        if tag in _REASONS:
            return f"tag {tag} {_REASONS[tag]}; leave it out"
        if tag in ONLY and _PATTERNS[tag].fullmatch(value) is None:
            return f"{ONLY[tag].name} ({tag}) must be {ONLY[tag].advice}; correct it, or leave it out"
        if tag == "79" and value != account:
            return f"all trades go to the account {account}; leave out AllocAccount (79)"
        if tag == "48" and values.get("22") == "8" and value != values.get("55"):
            return "with 22=8, SecurityID (48) must be the same as Symbol (55); correct it, or leave it out"
    return None


OF_ASSETS: Final = frozenset(("15", "120", "167", "461"))
"""The tags that `problem_with_assets` checks: Currency, SettlCurrency, SecurityType and CFICode."""


def problem_with_assets(fields: Fields, base_asset: str | None, quote_asset: str | None) -> str | None:
    """Returns why the request's currency or security type does not fit the instrument's assets, or None.

    In FX, Currency (15) is the unit of OrderQty (38). So the base asset is accepted too, except with CashOrderQty.
    """
    has_amount = any(tag == "152" for tag, _ in fields)
    assets = [asset.upper() for asset in (quote_asset, None if has_amount else base_asset) if asset]
    for tag, value in fields:
        if tag in ("15", "120") and value and assets and value.upper() not in assets:
            return f"the instrument is quoted in {quote_asset}; correct tag {tag}, or leave it out"
        if base_asset is not None and ((tag, value) == ("167", "FUT") or (tag, value[:1]) == ("461", "F")):
            return f"the instrument is not a future; correct tag {tag}, or leave it out"
    return None
