"""The types of single fields, with their JSON Schema."""

from typing import Annotated

from msgspec import Meta

from raftbook.vocabulary.stamp_bytes import PASSED, TOO_EARLY, TOO_LATE
from raftbook.vocabulary.types import Reason

DecimalText = Annotated[str, Meta(pattern=r"^(?:0|[1-9][0-9]*)(?:\.[0-9]+)?$", examples=["100.25"])]
SignedDecimalText = Annotated[str, Meta(pattern=r"^-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?$", examples=["-5.00"])]
Digest = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}$")]
Origin = Annotated[str, Meta(pattern=r"^[A-Za-z0-9._:\-]{1,64}$", examples=["n1.3"])]
ReasonWord = Annotated[str, Meta(extra_json_schema={"enum": [reason.value for reason in Reason]})]
ReportReasonWord = Annotated[
    str,
    Meta(
        extra_json_schema={
            "enum": [reason.value for reason in Reason]
            + ["forbidden", "orders_refused", "too_many_payees", TOO_EARLY, TOO_LATE, PASSED]
        }
    ),
]
PriceLevel = Annotated[
    list[SignedDecimalText],
    Meta(min_length=2, max_length=2, description="Price, displayed quantity.", examples=[["100.25", "3"]]),
]
TrueIfPresent = Annotated[bool, "A node leaves it out if it is false."]
