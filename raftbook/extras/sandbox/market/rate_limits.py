"""The `rateLimits` of Binance's `exchangeInfo`."""

from typing import Annotated, Final, Literal

from msgspec import Meta, Struct, field

_SECONDS: Final = {"SECOND": 1, "MINUTE": 60, "HOUR": 3_600, "DAY": 86_400}


class Limit(Struct, frozen=True):
    """An entry of `rateLimits`: at most `most` per `number` `unit`s, such as 100 per 10 SECOND.

    Intervals are aligned to the clock: they begin at the full ten seconds, minute or day.
    """

    kind: str = field(name="rateLimitType")
    most: Annotated[int, Meta(ge=0, le=10**15)] = field(name="limit")
    unit: Literal["SECOND", "MINUTE", "HOUR", "DAY"] = field(name="interval")
    number: Annotated[int, Meta(ge=1, le=10**6)] = field(name="intervalNum", default=1)

    @property
    def seconds(self) -> int:
        return self.number * _SECONDS[self.unit]


WEIGHT: Final = Limit("REQUEST_WEIGHT", 6_000, "MINUTE")
USUAL_LIMITS: Final = (
    WEIGHT,
    Limit("ORDERS", 100, "SECOND", 10),
    Limit("ORDERS", 200_000, "DAY"),
    Limit("RAW_REQUESTS", 300_000, "MINUTE", 5),
)
"""Binance's usual limits, as its `exchangeInfo` lists them. Its documentation has older numbers for orders."""
