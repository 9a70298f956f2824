"""The participants' program of this release: program.py, with the market maker of the examples and a customer."""

from random import Random
from typing import Final

import msgspec

from tests.support import quoting
from tests.system.chaos.participants import program
from tests.system.chaos.participants.program import Document, Trader, Trading, tell

SYMBOLS: Final = {"maker": "DIRECT", "alice-maker": "RELAYED"}
"""Each maker has its own instrument, since two would follow each other's quotes."""
TRADERS: Final = (
    Trader("maker", "submit_many", steps=("quote",)),
    Trader("alice-maker", "submit_many", "alice", steps=("quote",)),
    Trader(quoting.CUSTOMER, "submit_many", steps=("take",), rests_before=0, pause_s=0.4),
)


class Renewal(msgspec.Struct, tag=True):
    """A maker's client sends `cancel_after`. The ledger must know each command of the log."""

    account: str
    timeout_s: int


class Quoting(Trading):
    """Also knows the step `take` of the customer, and the step `quote`. A maker leaves when it is told to rest."""

    async def _trade(self) -> None:
        account, cancel_after = self._trader.account, self._client.cancel_after
        if account not in SYMBOLS:
            await super()._trade()
            return

        async def renew(account: str, timeout_s: int):
            tell(Renewal(account, timeout_s))
            return await cancel_after(account, timeout_s)

        async def send(commands: list[Document]) -> bool:
            return (await self._call("quote", self._named(commands))).is_answered

        self._client.cancel_after = renew
        await self._may_trade.wait()
        tell(await quoting.quote(self._client, account, SYMBOLS[account], send, lambda: not self._may_trade.is_set()))

    def _commands(self, step: str) -> list[Document]:
        if step != "take":
            return super()._commands(step)
        draw = Random(next(self._ids))
        return self._named([one for symbol in SYMBOLS.values() for one in quoting.customer_commands(symbol, draw)])

    def _named(self, commands: list[Document]) -> list[Document]:
        return [one | {"client_order_id": next(self._ids)} if one["op"] == "new" else one for one in commands]


if __name__ == "__main__":
    program.run(Quoting)
