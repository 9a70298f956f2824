"""`raftbook fix …`: FIX sessions."""

from __future__ import annotations

from typing import Annotated

import typer

from cli.common import options
from cli.common.access import VARIABLE, api_key_option
from cli.display.errors import WrongUsageError, tell
from cli.display.output import OutputFormat, print_json
from raftbook.errors import InvalidKeyError

app = typer.Typer(help="Work with FIX sessions.", no_args_is_help=True)


@app.command()
def password(
    sender: str = typer.Argument(
        metavar="SENDER", help="Your SenderCompID: the account, such as alice or alice@desk2."
    ),
    target: str = typer.Argument(metavar="TARGET", help="Your TargetCompID: RAFTBOOK, RAFTBOOK-DC or RAFTBOOK-MD."),
    api_key: Annotated[str | None, api_key_option("A key for that account.")] = None,
    output: options.Output = None,
) -> None:
    """Prints the Password (554) with which your API key logs on to one FIX session.

    The Username (553) is the id of the key. The password opens this session and nothing else. No node is asked.
    """
    from raftbook.doors.fix.protocol.logon import account_of
    from raftbook.security.signing import fix_text_to_sign, parse_key, sign

    if api_key is None:
        raise WrongUsageError(f"the password is made from your API key; set {VARIABLE}, or give --api-key @FILE")
    try:
        key = parse_key(api_key)
    except InvalidKeyError as error:
        raise WrongUsageError(str(error)) from error
    if account_of(sender) is None:
        raise WrongUsageError("SENDER must be ACCOUNT or ACCOUNT@NAME, each with 1 to 36 of A-Z a-z 0-9 . _ : -")
    signature = sign(key.secret, fix_text_to_sign(sender, target))
    if output is OutputFormat.JSON:
        print_json({"sender": sender, "target": target, "username": key.key_id, "password": signature})
    else:  # Also in a pipe, so that a script can put it into a configuration.
        print(signature)
        tell(f"use it with the Username (553) {key.key_id}")
