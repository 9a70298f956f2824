"""Asks for confirmation before an irreversible command that has side effects.

Only a person at a terminal is asked. Without a terminal, the side effects are not even looked up.
"""

import sys
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import Annotated

import typer

from cli.common.access import Access, talk
from cli.display.errors import ExitCode, tell
from raftbook.errors import ProblemError
lazy from raftbook.client import RaftbookClient

Yes = Annotated[bool, typer.Option("--yes", help="Skip the confirmation prompt, which only terminals get.")]


def will_ask(yes: bool) -> bool:
    return not yes and _is_at_terminal()


def _is_at_terminal() -> bool:
    return sys.stdin.isatty() and sys.stderr.isatty()


def ask_first(
    consequence_of: Callable[[RaftbookClient], Awaitable[str | None]], access: Access, *, yes: bool, word: str = "yes"
) -> None:
    """Shows the command's side effects, and exits with 1 unless the user confirms by typing `word`.

    It does not ask if `consequence_of` returns None.
    """
    if not will_ask(yes):
        return
    try:
        consequence = talk(access, consequence_of)
    except ProblemError as problem:
        if problem.status == HTTPStatus.NOT_FOUND:
            return  # The target does not exist, so nothing is at risk. The command itself reports that.
        raise
    if consequence is None:
        return
    print(f"{consequence}\nTo go on, type {word}: ", end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().strip() != word:
        tell(f"you did not type {word}, so nothing was changed; run the command again to confirm")
        raise typer.Exit(ExitCode.FAILED)
