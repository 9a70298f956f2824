"""A state machine with a tape, which takes the lines of the engine's scripts."""

from raftbook.engine import Command, Entry, Run
from raftbook.state_machine import StateMachine
from raftbook.tape.mirror import Mirror
from raftbook.tape.records import encode_books
from tests.engine.script_commands import parse_command

SECOND = 1_000_000_000
ACME = "instrument ACME price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1"
FUNDS = ("asset USD decimals=2", "alice deposits 99 USD ref=r", "bob deposits 99 USD ref=r")


def traded_contract(symbol: str) -> tuple[str, ...]:
    """The lines that list a contract, and make one trade in it. They need the FUNDS."""
    return (
        f"instrument {symbol} price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1 quote=USD floor=0 cap=1",
        f"bob sell 1 {symbol} @ 0.50 id={symbol}",
        f"alice buy 1 {symbol} @ 0.50 id={symbol}",
    )


class TapedVenue:
    def __init__(self, machine: StateMachine | None = None) -> None:
        self.machine = machine or StateMachine()
        if machine is None:
            self.enter("level 5", ACME)

    def enter(self, *lines: str | Command, after_s: int = 0):
        """The result of an entry with these commands."""
        exchange = self.machine.exchange
        commands = tuple(parse_command(line) if isinstance(line, str) else line for line in lines)
        run = Run("n1.1", exchange.watermarks.get("n1.1", 0) + 1, commands)
        return self.machine.apply_entry(self.machine.index + 1, Entry(exchange.time + after_s * SECOND, (run,)))

    def mirror(self) -> Mirror:
        exchange = self.machine.exchange
        return Mirror(encode_books(exchange), self.machine.index, exchange.time)
