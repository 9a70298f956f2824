"""`raftbook fix …`: FIX sessions."""

from functools import partial
from typing import Annotated, Final

import typer

from cli.commands.operating import consequences
from cli.common import options
from cli.common.access import VARIABLE, Access, api_key_option, talk
from cli.common.confirmation import Yes, ask_first
from cli.display.errors import WrongUsageError, tell
from cli.display.output import OutputFormat, print_json, print_result
from cli.display.tables import Cell, Column, FittingTable, Json, utc_time
from raftbook.errors import InvalidKeyError
from raftbook.vocabulary.types import IDENTIFIER_PATTERN, account_of_fix_sender
lazy from raftbook.security.signing import fix_text_to_sign, parse_key, sign

app = typer.Typer(help="Work with FIX sessions.", no_args_is_help=True)

Sender = Annotated[str, typer.Argument(metavar="SENDER", help="The client's SenderCompID: alice, or alice@desk2.")]
Target = Annotated[str, typer.Argument(metavar="TARGET", help="The client's TargetCompID: RAFTBOOK or RAFTBOOK-DC.")]
AcceptLoss = Annotated[
    bool, typer.Option("--accept-report-loss", help="Proceed even if the client may miss execution reports.")
]


@app.command()
def password(
    sender: str = typer.Argument(
        metavar="SENDER", help="Your SenderCompID: the account, such as alice or alice@desk2."
    ),
    target: str = typer.Argument(metavar="TARGET", help="Your TargetCompID: RAFTBOOK, RAFTBOOK-DC or RAFTBOOK-MD."),
    api_key: Annotated[str | None, api_key_option("An API key for SENDER's account.")] = None,
    output: options.Output = None,
) -> None:
    """Prints the Password (554) with which your API key logs on to one FIX session.

    The Username (553) is the id of the key. The password opens this session and nothing else. No node is asked.
    """
    if api_key is None:
        raise WrongUsageError(f"the password is made from your API key; set {VARIABLE}, or give --api-key @FILE")
    try:
        key = parse_key(api_key)
    except InvalidKeyError as error:
        raise WrongUsageError(str(error)) from error
    _check_names(sender, target)
    if sender.startswith("RAFTBOOK") and not target.startswith("RAFTBOOK"):
        tell(f"the CompIDs seem to be swapped; did you mean `raftbook fix password {target} {sender}`?")
    signature = sign(key.secret, fix_text_to_sign(sender, target))
    if output is OutputFormat.JSON:
        print_json({"sender": sender, "target": target, "username": key.key_id, "password": signature})
    else:  # Print only the password, also in a pipe, so that a script can put it into a configuration.
        print(signature)
        tell(f"use it with the Username (553) {key.key_id}")


def _check_names(sender: str, target: str) -> None:
    if account_of_fix_sender(sender) is None:
        raise WrongUsageError("SENDER must be ACCOUNT or ACCOUNT@NAME, each with 1 to 36 of A-Z a-z 0-9 . _ : -")
    if IDENTIFIER_PATTERN.fullmatch(target) is None:
        raise WrongUsageError("TARGET must be a TargetCompID, such as RAFTBOOK or RAFTBOOK-DC")


def _waiting(session: Json) -> Cell:
    count = str(session["waiting_reports"])
    return (f"{count}, some lost", "bold red") if session["has_lost_reports"] else count


SESSIONS: Final = (
    Column("sender", "sender"),
    Column("target", "target"),
    Column("node", lambda session: session["node"] or "-", rank=1),
    Column("next in", "next_incoming", right=True, rank=2),
    Column("next out", "next_outgoing", right=True, rank=2),
    Column("open orders", "open_orders", right=True, rank=4),
    Column("waiting reports", _waiting, right=True, rank=3),
    Column("resendable reports", "resendable_reports", right=True, rank=5),
    Column("cancel on disconnect", lambda session: "yes" if session["cancel_on_disconnect"] else "", rank=6),
    Column("forgotten on", lambda session: utc_time(at)[:10] if (at := session["forget_at"]) else "", rank=7),
)


@app.command()
@options.grouped
def sessions(
    *,
    account: str | None = options.text("--account", "ACCOUNT", "Only the sessions of this account."),
    read: options.Read,
    access: Access,
    output: options.Output = None,
) -> None:
    """Lists the trading and drop copy sessions with their sequence numbers, and the node that has each connection.

    A connected session's numbers may lag, since they omit its latest heartbeats.
    """
    found = talk(access, lambda client: client.fix_sessions(account=options.or_unset(account), **read._asdict()))
    print_result(found, output, lambda found: FittingTable("FIX sessions", SESSIONS, found))


@app.command()
@options.grouped
def end(*, sender: Sender, target: Target, yes: Yes = False, access: Access, output: options.Output = None) -> None:
    """Closes the connection of a session. Its client can log on again, and loses no report.

    If its Logon had 8013=Y (cancel on disconnect), its orders are canceled. To keep the client out, revoke its key.
    """
    _check_names(sender, target)
    ask_first(partial(consequences.of_disconnecting, sender, target), access, yes=yes)
    session = talk(access, lambda client: client.end_fix_session(sender, target))
    print_result(session, output, lambda _: f"The connection of {sender} {target} is closed.")


@app.command()
@options.grouped
def reset(
    *,
    sender: Sender,
    target: Target,
    accept_loss: AcceptLoss = False,
    yes: Yes = False,
    access: Access,
    output: options.Output = None,
) -> None:
    """Closes the connection of a session, and sets both sequence numbers to 1.

    Unsent execution reports follow the next Logon. Reports already sent can no longer be resent. If any were sent, or
    the client is connected, you need --accept-report-loss.
    """
    _check_names(sender, target)
    ask_first(partial(consequences.of_disconnecting, sender, target), access, yes=yes)
    session = talk(access, lambda client: client.reset_fix_session(sender, target, accept_report_loss=accept_loss))
    print_result(session, output, lambda _: f"{sender} {target} is reset. Its client must log on with MsgSeqNum 1.")


@app.command()
@options.grouped
def forget(
    *,
    sender: Sender,
    target: Target,
    accept_loss: AcceptLoss = False,
    yes: Yes = False,
    access: Access,
    output: options.Output = None,
) -> None:
    """Disconnects a FIX session, and deletes it with its execution reports.

    Its open orders stay, and belong to no session. A later Logon creates a new session, so it needs MsgSeqNum 1.
    """
    _check_names(sender, target)
    ask_first(partial(consequences.of_disconnecting, sender, target), access, yes=yes)
    session = talk(access, lambda client: client.forget_fix_session(sender, target, accept_report_loss=accept_loss))
    told = f"{sender} {target} is forgotten. Open orders that it leaves: {session['open_orders']:,}."
    print_result(session, output, lambda _: told)
