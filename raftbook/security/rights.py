"""Says which payments need a key for all accounts. Pure."""

from raftbook.vocabulary.commands import Deposit, Transfer, TransferList, Withdraw
from raftbook.vocabulary.types import LegType


def why_all_accounts(payment: object) -> str | None:
    """Returns why a key for the payers' accounts is not enough, or None if it is."""
    legs = payment.legs if isinstance(payment, TransferList) else ()
    if isinstance(payment, Deposit) or any(leg.op is LegType.DEPOSIT for leg in legs):
        return "a deposit makes new money"
    if not isinstance(payment, Withdraw | Transfer | TransferList) or any(leg.hold is not None for leg in legs):
        return "a hold protects the venue or a payee"
    return None
