"""Gives commands to an engine in this process, and reads its books."""

from typing import Final

from raftbook.engine.exchange import Exchange
from raftbook.formats.json import (
    Json,
    book_to_json,
)
from raftbook.vocabulary.commands import Command, Entry, Run
from raftbook.vocabulary.execution import Execution

ORIGIN: Final = "local"


def execute(exchange: Exchange, *commands: Command, timestamp: int = 0) -> list[Execution]:
    """Executes the commands as the next log entry. The result may also list other executions, such as expiries."""
    run = Run(ORIGIN, exchange.watermarks.get(ORIGIN, 0) + 1, commands)
    return exchange.apply(exchange.log_index + 1, Entry(timestamp, (run,)))


def book_of(exchange: Exchange, log_index: int, symbol: str, depth: int | None) -> Json:
    instrument, status = exchange.instruments[symbol], exchange.books[symbol].status
    return book_to_json(
        symbol, log_index, *exchange.depth(symbol, depth), instrument, status, exchange.indication(symbol)
    )
