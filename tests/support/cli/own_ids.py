"""Runs `raftbook match` on files whose orders have their own ids."""

import json

from typer.testing import CliRunner

from cli.main import app
from raftbook.extras.files.orders.reader import OrderFileReader


def match(text, *options):
    """The prices of the bids that are left, and all output."""
    command = ["match", "--instrument", "A,price_decimals=0,quantity_decimals=0", "--book", "-o", "json"]
    result = CliRunner().invoke(app, [*command, *options], text)
    bids = json.loads(result.stdout.splitlines()[-1]).get("bids", ())
    return [int(price) for price, _ in bids], result.output


def lines(text):
    reader = OrderFileReader({"symbol": "A"})
    return reader.feed(text.encode()) + reader.finish()
