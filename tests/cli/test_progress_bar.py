"""A progress bar is drawn on standard error, and leaves standard output alone."""

import io
import sys

from cli.display.output import progress_bar


class Terminal(io.StringIO):
    def isatty(self):
        return True


def print_beside_a_bar(monkeypatch, stdout):
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(sys, "stdout", stdout)
    monkeypatch.setattr(sys, "stderr", stderr := Terminal())
    with progress_bar("submitting", 1, while_printing=True) as advance:
        print("accepted")
        advance()
    return stdout.getvalue(), stderr.getvalue()


def test_lines_that_are_sent_to_a_file_reach_that_file(monkeypatch):
    in_file, on_screen = print_beside_a_bar(monkeypatch, io.StringIO())
    assert in_file == "accepted\n"
    assert "submitting" in on_screen
    assert "accepted" not in on_screen


def test_lines_on_the_terminal_take_the_place_of_the_bar(monkeypatch):
    assert print_beside_a_bar(monkeypatch, Terminal()) == ("accepted\n", "")
