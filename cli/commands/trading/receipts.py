"""`raftbook receipt …`: statements that a majority of the voters signs, and that anybody can check."""

from pathlib import Path
from typing import Annotated, Final

import typer

from cli.common import options
from cli.common.access import Access
from cli.common.notes import collect, print_note, read_note
from cli.display.errors import ExitCode, tell
from cli.display.output import print_result
from raftbook.errors import FormerVotersError
lazy from raftbook.notary.notes import Note
lazy from raftbook.notary.receipts import list_that_signed
lazy from raftbook.notary.voters import Voters

app = typer.Typer(help="Get a signed receipt for a fill or a balance, and check it offline.", no_args_is_help=True)

_ACCOUNT: Final = "The account. It may be left out if your API key has only one account."


@app.command()
@options.grouped
def fill(
    trade_id: Annotated[int, typer.Argument(metavar="TRADE_ID", min=1, help="The trade id, from `raftbook fills`.")],
    *,
    account: str | None = options.text("--account", "ACCOUNT", _ACCOUNT),
    access: Access,
    output: options.OutputOfNote = None,
) -> None:
    """Prints a signed receipt for your fill. The exit code is 3 if no majority of the voting nodes answers."""
    print_note(collect(access, lambda client: client.fill_receipt(trade_id, options.or_unset(account))), output)


@app.command()
@options.grouped
def balance(
    *,
    at: int | None = options.text(
        "--at", "TIME", "Certify the balances as of just before this time. Default: now.", parser=options.bound
    ),
    account: str | None = options.text("--account", "ACCOUNT", _ACCOUNT),
    access: Access,
    output: options.OutputOfNote = None,
) -> None:
    """Prints a signed receipt for an account's holdings. The exit code is 3 if no majority of voting nodes answers."""
    print_note(collect(access, lambda client: client.balance_receipt(options.or_unset(account), before=at)), output)


@app.command()
def check(
    file: Annotated[Path, typer.Argument(metavar="FILE", parser=Path, help="The receipt.")],
    voters: Annotated[
        Path,
        typer.Option(
            "--voters",
            metavar="FILE",
            parser=Path,
            help="The operator's published list of voting nodes and their keys.",
        ),
    ],
    output: options.Output = None,
) -> None:
    """Checks a receipt offline, and prints what is signed.

    The exit code is 1 if it is not valid. It is 3 if its signers are former voting nodes that --voters cannot confirm.
    """
    newest, published = read_note(voters, lambda content: (Voters.parse(content), content))

    def checked(content: bytes) -> tuple[Note, Voters]:
        note = Note.parse(content)
        try:
            return note, list_that_signed(note, published)
        except FormerVotersError as error:
            tell(f"{file}: {error}")
            raise typer.Exit(ExitCode.OUTCOME_UNKNOWN) from error

    note, signing = read_note(file, checked)
    signers = signing.signers(note)
    shown = f"{note.text}\nvalid: signed by {', '.join(signers)}"
    if signing != newest:
        shown += f", with the keys of version {signing.version} of the list, which was replaced later"
    found = {"valid": True, "signed_by": signers, "voters_version": signing.version, "text": note.text}
    print_result(found, output, lambda _: shown)
