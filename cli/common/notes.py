"""Helpers to fetch, read and print notes: statements that a majority of the voters has signed."""

from collections.abc import Awaitable, Callable
from pathlib import Path

import typer

from cli.common.access import Access, talk
from cli.display.errors import ExitCode, sentence_of, tell
from cli.display.output import OutputFormat, print_json, write_lines
from raftbook.errors import InvalidNoteError, NoQuorumError, ProblemError, UnreachableError
lazy from raftbook.client import RaftbookClient
lazy from raftbook.notary.notes import MOST_NOTE_BYTES


def read_note[ReadT](path: Path, read: Callable[[bytes], ReadT]) -> ReadT:
    """Parses the file with `read`. Raises InvalidNoteError, which names the file."""
    try:
        with path.open("rb") as file:
            return read(file.read(MOST_NOTE_BYTES + 1))
    except OSError as error:
        raise InvalidNoteError(f"cannot read {path}: {(error.strerror or str(error)).lower()}") from error
    except InvalidNoteError as error:
        raise InvalidNoteError(f"{path}: {error}") from error


def collect(access: Access, conversation: Callable[[RaftbookClient], Awaitable[str]]) -> str:
    """Returns the signed note of `conversation`. If no majority answers, it exits with code 3."""
    try:
        return talk(access, conversation)
    except (NoQuorumError, UnreachableError, ProblemError) as error:
        if isinstance(error, ProblemError) and error.status < 500:
            raise
        tell(sentence_of(error))
        raise typer.Exit(ExitCode.OUTCOME_UNKNOWN) from error


def print_note(note: str, output: OutputFormat | None) -> None:
    """Prints the note as UTF-8 in every locale, since the signatures cover exactly these bytes."""
    if output is OutputFormat.JSON:
        print_json({"note": note})
    else:
        write_lines(note.encode().splitlines())
