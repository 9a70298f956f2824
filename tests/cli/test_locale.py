"""Output does not fail if the locale lacks one of its characters."""

from __future__ import annotations

import pytest
from typer.testing import CliRunner

from cli.display.output import print_json
from cli.main import app
from tests.cli.served_node import served_node


@pytest.mark.parametrize("charset", ["ascii", "latin-1"])
def test_help_and_messages_get_other_characters(charset):
    runner = CliRunner(charset=charset)
    result = runner.invoke(app, ["match", "--help"])
    assert (result.exit_code, "lot_size=1," in result.stdout) == (0, True)
    result = runner.invoke(app, ["match", "-o", "table"], input='{"op":"tick","\\u4fa1":1}\n')
    assert (result.exit_code, "'?': unknown field" in result.stdout) == (0, True), result.output


def test_json_holds_the_name_of_a_file_that_the_locale_cannot_read(capsysbinary):
    print_json({"file": "füllen.csv".encode().decode("ascii", errors="surrogateescape")})
    assert capsysbinary.readouterr().out.decode() == '{"file":"füllen.csv"}\n'


def test_an_argument_that_the_locale_cannot_read_is_wrong_usage():
    with served_node() as url:
        result = CliRunner().invoke(app, ["orders", "--account", "\udcfc", "--url", url])
    assert (result.exit_code, "this locale cannot read" in result.stderr) == (2, True)
