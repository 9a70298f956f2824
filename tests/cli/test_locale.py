"""Output does not fail if the locale lacks one of its characters."""

import io
import os
import subprocess
import sys

import pytest
from typer.testing import CliRunner

from cli.display.output import print_json
from cli.display.spreadsheet import STANDARD_OUTPUT, Format, exporter_for
from cli.main import app
from tests.cli.served_node import served_node


@pytest.mark.parametrize("charset", ["ascii", "latin-1"])
def test_help_and_messages_replace_characters_that_the_locale_cannot_encode(charset):
    runner = CliRunner(charset=charset)
    result = runner.invoke(app, ["match", "--help"])
    assert (result.exit_code, "lot_size=1," in result.stdout) == (0, True)
    result = runner.invoke(app, ["match", "-o", "table"], input='{"op":"tick","\\u4fa1":1}\n')
    assert (result.exit_code, "'?': unknown field" in result.stdout) == (0, True), result.output


def test_json_output_keeps_a_file_name_that_the_locale_cannot_decode(capsysbinary):
    print_json({"file": "füllen.csv".encode().decode("ascii", errors="surrogateescape")})
    assert capsysbinary.readouterr().out.decode() == '{"file":"füllen.csv"}\n'


def test_an_argument_that_the_locale_cannot_decode_is_a_usage_error():
    with served_node() as url:
        result = CliRunner().invoke(app, ["orders", "--account", "\udcfc", "--url", url])
    assert (result.exit_code, "this locale cannot read" in result.stderr) == (2, True)


@pytest.mark.system
@pytest.mark.parametrize(
    ("charset", "name", "mark"),
    [("CP1252", "Łukasz 王", "\ufeff"), ("CP1252", "Ann", ""), ("ISO-8859-1", "José", ""), ("UTF-8", "José", "")],
)
def test_redirected_csv_is_utf8_and_has_a_bom_only_if_excel_needs_it(tmp_path, charset, name, mark):
    # localedef exits with 1 for its warnings about the bare POSIX locale.
    subprocess.run(["localedef", "-i", "POSIX", "-f", charset, tmp_path / "xx"], capture_output=True, check=False)
    assert (tmp_path / "xx").exists(), "localedef needs Debian's package `locales`"
    program = f"from cli.display.spreadsheet import print_rows; print_rows(['name'], [{{'name': {name!a}}}])"
    environment = {**os.environ, "LOCPATH": str(tmp_path), "LC_ALL": "xx"}
    written = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, check=True).stdout
    assert written.decode() == f"{mark}name\n{name}\n"


@pytest.mark.parametrize("file_format", [Format.CSV, Format.JSONL])
def test_an_export_to_standard_output_keeps_all_letters(monkeypatch, file_format):
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(io.BytesIO(), "cp1252", write_through=True))
    with exporter_for(STANDARD_OUTPUT, file_format, "ledger") as write:
        write([{"explanation": "Łukasz 王"}])
    assert "Łukasz 王" in sys.stdout.buffer.getvalue().decode()
