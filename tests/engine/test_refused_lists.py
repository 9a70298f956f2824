"""A refused list of transfers leaves the whole state as it was, whatever refuses it (rules 83 and 86)."""

import pytest

from raftbook.vocabulary.types import NEWEST_LEVEL, Reason
from tests.engine.script_commands import parse_command
from tests.engine.scripting import Session

LARGEST = 2**63 - 1
BEFORE = (
    "closed_orders_kept 1",
    f"level {NEWEST_LEVEL}",
    *(f"asset {asset} decimals=0" for asset in ("USD", "ORE", "UNUSED")),
    *(f"{account} deposits 100 USD ref=in" for account in ("ann", "debtor", "owner", "blocked")),
    *(f"ann holds 10 USD to {name} ref={name} expire=50" for name in ("whole", "parts", "freed", "later")),
    "ann holds 10 USD ref=payout",
    "ann holds 10 USD ref=endless",
    "owner holds 100 USD ref=all",
    "correct payment 150 USD from debtor to bank ref=fine-1 allow_debt",
    "correct payment 50 USD from owner to bank ref=fine-2 allow_debt",
    "block blocked",
    "at 10",
    "tick",
)
PASSING = (
    "ann captures hold=whole",
    "ann captures 3 hold=parts keep_rest",
    "ann captures 3 hold=parts keep_rest",
    "ann captures 4 hold=payout",
    "ann releases hold=freed",
    "ann extends hold=later expire=20",
    "owner releases hold=all",  # This and the next leg each repay a debt.
    "ann transfers 50 USD to debtor",
    "new deposits 7 UNUSED",
    "new transfers 2 UNUSED to ann",
    "new withdraws 1 UNUSED",
    "nobody withdraws 0 USD",
    f"ann deposits {LARGEST} ORE",
)
LAST_LEGS = {
    Reason.UNKNOWN_ASSET: "ann deposits 1 GOLD",
    Reason.QUANTITY_TOO_PRECISE: "ann captures 0.5 hold=parts",
    Reason.QUANTITY_TOO_LARGE: "ann captures 5 hold=parts",
    Reason.OUT_OF_RANGE: f"ann deposits {LARGEST} USD",  # This check also prunes the index of debts.
    Reason.ACCOUNT_BLOCKED: "blocked withdraws 1 USD",
    Reason.INSUFFICIENT_FUNDS: "ann transfers 999 USD to stranger",
    Reason.HOLD_NOT_OPEN: "ann releases hold=whole",
    Reason.HOLD_NEVER_EXPIRES: "ann extends hold=endless expire=90",
    Reason.EXPIRED: "ann extends hold=parts expire=10",
}


def prepared(*lines):
    session = Session()
    for line in (*BEFORE, *lines):
        session.run([line])
    return session.exchange


def list_of(*more_legs, terms="ref=list"):
    return parse_command(f"ann pays {terms} [{', '.join([*PASSING, *more_legs])}]")


def whole_state(exchange):
    """The snapshot without the table of refusals, and the indexes that a snapshot does not show."""
    exchange.check()
    exchange.registry.drop_idle_accounts()
    exchange.references.refusals.rows.clear()
    debts = [exchange.funds.debts(asset) for asset in exchange.assets]
    indexes = exchange.next_expiry, [*exchange.open_holds.names], sorted(exchange.registry.accounts), debts
    return exchange.to_snapshot()[2:], indexes  # It begins with its version and the log index.


def assert_changes_nothing(exchange, command, reason):
    rows = {**exchange.references.refusals.rows}
    before = whole_state(exchange)
    exchange.references.refusals.rows.update(rows)
    assert [event.reason for event in exchange.submit(command).events] == [reason]
    assert whole_state(exchange) == before


def test_the_legs_before_the_refused_one_all_pass():
    assert prepared().submit(list_of()).accepted


@pytest.mark.parametrize("reason", LAST_LEGS)
def test_a_list_whose_last_leg_is_refused_changes_nothing(reason):
    assert_changes_nothing(prepared(), list_of(LAST_LEGS[reason]), reason)


@pytest.mark.parametrize(
    ("reason", "lines", "command"),
    [
        (Reason.SUBMISSION_EXPIRED, [], list_of(terms="ref=list not_after=9")),
        (Reason.DUPLICATE_REFERENCE, [], list_of(terms="ref=in")),
        (Reason.TOO_MANY_TRANSFERS, ["fill_transfers 46"], list_of()),
        (Reason.TOO_MANY_TRANSFERS, ["fill_refusals 100 bob"], list_of("ann deposits 1 GOLD")),
        (Reason.MALFORMED, [], list_of("ann captures 0 hold=parts")),
    ],
)
def test_a_list_that_is_refused_as_a_whole_changes_nothing(reason, lines, command):
    assert_changes_nothing(prepared(*lines), command, reason)
