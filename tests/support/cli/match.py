"""Runs `raftbook match` on a file of one instrument."""

import json

from typer.testing import CliRunner

from cli.main import app

ACME = "ACME,price_decimals=2,quantity_decimals=0,tick_size=0.01,lot_size=1"


def match(*lines, arguments=("--instrument", ACME)):
    """What `raftbook match` answers to these lines; a line is a command, or text or bytes as they are."""
    encoded = [
        line if isinstance(line, bytes) else line.encode() if isinstance(line, str) else json.dumps(line).encode()
        for line in lines
    ]
    result = CliRunner().invoke(app, ["match", *arguments], input=b"".join(line + b"\n" for line in encoded))
    assert result.exit_code == 0, result.stderr
    return [json.loads(line) for line in result.stdout.splitlines()]
