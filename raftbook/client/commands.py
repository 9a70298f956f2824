"""The client's commands: orders, the operator's commands, and other requests that change something."""

import logging
from collections.abc import AsyncIterable, AsyncIterator, Iterable, Mapping, Sequence
from contextlib import aclosing
from datetime import date
from typing import Final, Unpack, cast

import msgspec
from msgspec import UNSET

from raftbook.client.connection import Connected
from raftbook.client.sending.sender import DEFAULT_WAIT_S, Mode
from raftbook.client.transport.search import send_once
from raftbook.client.values.answers import document_of
from raftbook.client.values.arguments import (
    CommandLike,
    DeadlineLike,
    NumberLike,
    account_field,
    as_document,
    given,
    is_lazy,
    named,
    new_order,
    number_text,
    order_name,
    quoted,
    seconds,
    shortened,
    texts,
)
from raftbook.client.values.own_ids import AccountLike, IdLike
from raftbook.client.values.plain_values import plain
from raftbook.client.values.tables import documents_of
from raftbook.errors import InvalidCommandError
from raftbook.vocabulary.commands import AddInstrument
lazy from raftbook.client.values.documents import Changes, FixSession, Order, OrderFields, Report

COMPARE_TIMEOUT_S: Final = 600.0
"""The timeout of `compare_checkpoint`. It is long, since the instance may read all its stored block hashes."""

_log = logging.getLogger("raftbook.client")


class Commands(Connected):
    """The methods of RaftbookClient that change something."""

    async def buy(
        self,
        /,
        symbol: str,
        quantity: NumberLike | None = None,
        *,
        price: NumberLike | msgspec.UnsetType | None = UNSET,
        account: AccountLike = UNSET,
        wait_s: float = DEFAULT_WAIT_S,
        **fields: Unpack[OrderFields],
    ) -> Report:
        """Submits an order to buy, and returns its definite report. Without a `price`, it is a market order.

        `fields` are the other fields of a new order, such as `client_order_id`, `time_in_force`, `post_only`,
        `expire_time` or `spend`. With a `stop_price` or a `trailing_percent` it is a stop, and with a `peg` a limit
        order. None counts as a missing field. But an `account` of None raises TypeError, and so does a price of None,
        unless you give the `order_type`. Raises the errors of `submit_many`.
        """
        order = new_order("buy", symbol, {"quantity": quantity, "price": price, "account": account, **fields})
        return await self.submit(order, wait_s=wait_s)

    async def sell(
        self,
        /,
        symbol: str,
        quantity: NumberLike | None = None,
        *,
        price: NumberLike | msgspec.UnsetType | None = UNSET,
        account: AccountLike = UNSET,
        wait_s: float = DEFAULT_WAIT_S,
        **fields: Unpack[OrderFields],
    ) -> Report:
        """Submits an order to sell, with the arguments of `buy`."""
        order = new_order("sell", symbol, {"quantity": quantity, "price": price, "account": account, **fields})
        return await self.submit(order, wait_s=wait_s)

    async def submit(self, command: CommandLike, *, wait_s: float = DEFAULT_WAIT_S) -> Report:
        """Submits one command and returns its definite report.

        `command` is a mapping such as `{"op": "new", "symbol": "ACME", "account": "alice", "side": "buy", "price":
        "100.25", "quantity": "5"}`. A new order without a `client_order_id` gets a random one. Raises the errors of
        `submit_many`.

        Commands that follow each other within 10 seconds share a WebSocket.
        """
        connection = self._connection
        documents = await connection.filled([as_document(command, connection.http.new_id)])
        (report,) = await connection.submit(documents, seconds(wait_s=wait_s))
        return report

    async def submit_list(
        self,
        list_type: str,
        orders: Sequence[Mapping[str, object]],
        *,
        symbol: str,
        account: AccountLike = UNSET,
        client_list_id: IdLike | None = None,
        legacy_rules: bool = False,
        wait_s: float = DEFAULT_WAIT_S,
    ) -> Report:
        """Submits linked orders, all or none. The report has `orders` in place of `order`.

        `list_type` is "oco" (a pair), "oto" (an entry order and an exit) or "otoco" (an entry order and a pair of
        exits). Each order has the fields of a new order, without `op`, `symbol` and `account`. A list without a
        `client_list_id` gets a random one. A list that is sent again with the same id is entered once. `legacy_rules`
        asks for the rules of feature level 8. Raises what `submit_many` does.
        """
        names = {
            **texts(list_type=list_type, symbol=symbol),
            **account_field(account),
            **given(client_list_id=client_list_id),
            **({"legacy_rules": legacy_rules} if legacy_rules else {}),
        }
        return await self.submit({"op": "new_list", **names, "orders": orders}, wait_s=wait_s)

    async def submit_many(self, commands: Sequence[CommandLike], *, wait_s: float = DEFAULT_WAIT_S) -> list[Report]:
        """Submits `commands` together and returns their definite reports, in the same order.

        `commands` may be a data frame of pandas, with a column for each field. An empty cell is a field that is not
        given, unless None is refused there. `submit_list`, `submit_once` and `pipeline` take a data frame too.

        One node gets all the commands and executes them in order. If it fails, or does not execute them in time, the
        client submits them to the next node, for up to `wait_s` in total. Each command runs only once, and its report
        is that of this run. Below feature level 8 and at a shard gateway, the client resends only the commands that are
        safe without a stamp: `new`, `new_list`, `cancel`, `add_instrument`, `add_asset`, `settle`, `settle_question`
        and transfers.

        A command is valid for 5 seconds unless it has a `valid_for_s` or a `not_after`. If a node is busy, the client
        tries again for up to `timeout_s`.

        Raises:
            OutcomeUnknownError: some commands have no definite answer; the error lists them.
            UnreachableError: no node answers. None of the commands will run.
            ProblemError: the node refused the request. None of the commands will run.
            InvalidCommandError: a command has a value that cannot be sent.
            TypeError: `commands` is not a list of commands.
        """
        documents = await self._connection.filled(self._connection.documents(commands))
        return await self._connection.submit(documents, seconds(wait_s=wait_s)) if documents else []

    async def submit_once(
        self, commands: Sequence[CommandLike], *, wait_s: float = 0.0, busy_timeout_s: float | None = None
    ) -> list[Report]:
        """Submits `commands` to one node, once. Commands not executed within `wait_s` have a pending report.

        `collect` fetches the final reports later. If a node refuses the request, the client tries the next one. If a
        node is busy, the client tries again for up to `busy_timeout_s`, by default `timeout_s`.

        Later commands of this client do not overtake pending ones. If the client has changed nodes, later commands wait
        until the pending ones are executed or past their time limit. They wait at most 10 seconds, counted only while
        the new node has a majority. If a command's own timeout ends first, it is not sent, and the error is `busy`.

        Raises:
            OutcomeUnknownError: the answer was lost.
            UnreachableError: no node answers. None of the commands will run.
            ProblemError: the node refused the request. None of the commands will run.
        """
        documents = await self._connection.filled(self._connection.documents(commands))
        return await self._connection.submit(documents, seconds(wait_s=wait_s), Mode.ONCE, busy_timeout_s)

    async def collect(self, origin: str, first_sequence: int, count: int, *, wait_s: float = 0.0) -> list[Report]:
        """Returns the reports of `count` consecutive submissions. Waits up to `wait_s` for pending ones.

        `origin` and `first_sequence` are the `origin` and `origin_sequence` of the first report. Any node can answer
        once it has executed the commands.
        """
        path = f"/v1/submissions/{quoted(origin=origin)}/{number_text(first_sequence)}"
        wait_s = seconds(wait_s=wait_s)
        answer = await self._connection.get(
            path, {"count": str(plain(count)), "wait_s": f"{wait_s:.3f}"}, wait_s=wait_s
        )
        return self._connection.http.outcomes.reported(cast("list[Report]", documents_of(answer)))

    async def pipeline(
        self,
        commands: Iterable[CommandLike] | AsyncIterable[CommandLike],
        *,
        window: int = 4_000,
        batch: int | None = None,
        stall_timeout_s: float = 60.0,
    ) -> AsyncIterator[tuple[int, Report]]:
        """Submits any number of commands in order, and yields (position in the input, report) in the same order.

        Up to `window` commands are in flight at once, in requests of up to `batch`. That is 250 by default, or 1,000
        orders and payments, and fewer if a node allows fewer. If their node fails, the client sends them to another
        one, as `submit_many` does. A command's time limit counts from when it is first sent.

        Raises OutcomeUnknownError if no command is executed for `stall_timeout_s`, or if a command with an unknown
        outcome is unsafe to resend. The error lists the positions without an answer. No command after the last of these
        positions will run.
        """
        await self._connection.choose_node()
        with self._connection.pipeline(window, batch, stall_timeout_s) as pipeline:
            async with aclosing(pipeline.run(commands)) as lists:
                async for answers in lists:
                    for answer in answers:
                        yield answer

    async def cancel(
        self,
        account: AccountLike | Order | Report = UNSET,
        *,
        client_order_id: IdLike | None = None,
        order_id: int | None = None,
        symbol: str | None = None,
    ) -> Report:
        """Cancels one order, and the other orders of its list.

        Give the order or the report that entered it, as in `cancel(report)`. A report without one accepted order raises
        ValueError. Or give its `client_order_id` or its `order_id`; a text as the first argument is its account.
        Give its `symbol` too if you use a gateway to several shards and more than one has an order with this id.
        """
        return await self.submit({"op": "cancel", **order_name(account, client_order_id, order_id, symbol)})

    async def cancel_all(
        self, account: AccountLike = UNSET, *, symbol: str | None = None, side: str | None = None
    ) -> Report:
        """Cancels all open orders of an account, or only those of one `symbol` or `side` ("buy" or "sell").

        That includes the orders of this client's canceled calls that are still on their way. Raises
        InvalidCommandError if `account` is not an account but, for example, a symbol.
        """
        report = await self._submit_for(account, {"op": "cancel_all", **given(symbol=symbol, side=side)})
        if account is not UNSET and report.get("field") == "account":
            raise InvalidCommandError(report["detail"], "account")
        if account is not UNSET and "warning" in report:
            _log.warning("cancel_all(account=%r): %s", account, report["warning"])
        return report

    async def _submit_for(self, account: AccountLike, command: dict[str, object]) -> Report:
        """Submits a command that needs an account, by default the account of the API key.

        It bypasses `submit` after looking that account up. `submit` could wait for the lookup again, and later calls
        could overtake the command meanwhile.
        """
        if account is not UNSET:
            return await self.submit({**command, **account_field(account)})
        command["account"] = await self._connection.needed_account()
        (report,) = await self._connection.submit(self._connection.documents([command]), DEFAULT_WAIT_S)
        return report

    async def replace(
        self,
        account: AccountLike | Order | Report = UNSET,
        *,
        client_order_id: IdLike | None = None,
        order_id: int | None = None,
        symbol: str | None = None,
        replace_id: IdLike | None = None,
        **changes: Unpack[Changes],
    ) -> Report:
        """Changes the given fields of one order. Name the order as for `cancel`.

        A replace that is sent again with the same `replace_id` counts once.
        """
        name = order_name(account, client_order_id, order_id, symbol)
        return await self.submit({"op": "replace", **name, **given(replace_id=replace_id), **named(**changes)})

    async def add_instrument(self, instrument: CommandLike) -> Report:
        """Adds an instrument, such as `{"symbol": "ACME", "price_decimals": 2, "quantity_decimals": 0}`."""
        if isinstance(instrument, Mapping):
            return await self.submit({"op": "add_instrument", **instrument})
        if isinstance(instrument, AddInstrument):
            return await self.submit(instrument)
        raise TypeError(
            'instrument: expected a mapping such as {"symbol": "ACME", "price_decimals": 2, "quantity_decimals": 0}; '
            f"got {shortened(instrument)}"
        )

    async def set_status(self, symbol: str, status: str) -> Report:
        """Sets the trading status of an instrument: "trading", "auction", "halted", "closed", or for good "ended"."""
        return await self.submit({"op": "set_status", **texts(symbol=symbol, status=status)})

    async def uncross(self, symbol: str, status: str = "trading") -> Report:
        """Ends an instrument's auction and executes its trades. The new status is "trading", "closed" or "auction"."""
        return await self.submit({"op": "uncross", **texts(symbol=symbol, status=status)})

    async def set_schedule(
        self,
        symbol: str,
        *,
        time_zone: str | None = None,
        days: Sequence[str] | None = None,
        holidays: Sequence[str | date] | None = None,
        phases: Sequence[Mapping[str, object]] | None = None,
        volatility_auction_s: int | None = None,
        end_time: DeadlineLike | None = None,
    ) -> Report:
        """Replaces the whole schedule of an instrument. With the symbol alone, it removes the schedule.

        A phase is a mapping such as `{"at": "09:00", "status": "trading"}`. The phases apply on the `days`, "mon" to
        "sun", that are no `holidays`. At `end_time`, the instrument ends for good. That needs a time of day and a zone.
        """
        fields = named(
            time_zone=time_zone,
            days=days,
            holidays=holidays,
            phases=phases,
            volatility_auction_s=volatility_auction_s,
            end_time=end_time,
        )
        return await self.submit({"op": "set_schedule", **texts(symbol=symbol), **fields})

    async def settle(self, symbol: str, price: NumberLike) -> Report:
        """Settles a contract that has stopped trading, and so pays its holders. It never trades again."""
        return await self.submit({"op": "settle", **texts(symbol=symbol), "price": price})

    async def add_question(
        self,
        question: str,
        answers: Sequence[str] | None = None,
        *,
        title: str,
        quote_asset: str,
        maker_fee: NumberLike | None = None,
        taker_fee: NumberLike | None = None,
        fee_account: IdLike | None = None,
        self_trades: str | None = None,
        max_position: NumberLike | None = None,
        rules: str | None = None,
        end_time: DeadlineLike | None = None,
    ) -> Report:
        """Adds a contract from 0 to 1 for each answer, all or none. Its symbol is QUESTION-ANSWER.

        Answers are free text. Without them, it is a yes/no question: one contract with the symbol QUESTION.
        `rules` say how it is decided. Trading ends at `end_time`.
        """
        names = texts(question=question, title=title, quote_asset=quote_asset)
        fees = named(maker_fee=maker_fee, taker_fee=taker_fee, fee_account=fee_account)
        terms = named(self_trades=self_trades, max_position=max_position, rules=rules, end_time=end_time)
        return await self.submit({"op": "add_question", **names, **named(answers=answers), **fees, **terms})

    async def edit_question(self, question: str, *, title: str | None = None, rules: str | None = None) -> Report:
        """Replaces the title or the rules of a question that has no result yet. Everybody sees when it was edited."""
        return await self.submit({"op": "edit_question", **texts(question=question), **given(title=title, rules=rules)})

    async def settle_question(
        self, question: str, *, winner: str | None = None, winners: Sequence[str] | None = None, void: bool = False
    ) -> Report:
        """Ends the trading in all answers of a question, and settles them. The `winner` settles at 1.

        Several `winners` split the 1 equally. With `void`, all answers that were not ruled out split it.
        """
        return await self.submit({"op": "settle_question", **_result(question, winner, winners, void)})

    async def refund_question(self, question: str, *, allow_debt: bool = False) -> Report:
        """Ends a question without a result, and leaves each account as if it had never traded in it. This is final.

        It needs `allow_debt` if an account has spent its gain.
        """
        return await self._adjust("refund_question", allow_debt, **texts(question=question))

    async def correct_trade(
        self, trade_id: int, *, explanation: str, symbol: str | None = None, allow_debt: bool = False
    ) -> Report:
        """Busts a trade: reverses it with its fees, at most once. Both sides can read the `explanation`.

        With a `symbol`, a trade of another instrument is refused.
        With `allow_debt`, an account may fall below its credit. Every correction has this option.
        """
        return await self._adjust(
            "correct_trade", allow_debt, trade_id=trade_id, **texts(explanation=explanation), **given(symbol=symbol)
        )

    async def correct_settlement(
        self, symbol: str, price: NumberLike, *, explanation: str, allow_debt: bool = False
    ) -> Report:
        """Gives a contract another result, within 30 days. Each position gets or pays the difference."""
        names = texts(symbol=symbol, explanation=explanation)
        return await self._adjust("correct_settlement", allow_debt, **names, price=price)

    async def correct_question(
        self,
        question: str,
        *,
        winner: str | None = None,
        winners: Sequence[str] | None = None,
        void: bool = False,
        explanation: str,
        allow_debt: bool = False,
    ) -> Report:
        """Gives a question another `winner` or `winners`, or makes it `void`, within 30 days."""
        result = _result(question, winner, winners, void)
        return await self._adjust("correct_question", allow_debt, **result, **texts(explanation=explanation))

    async def correct_payment(
        self,
        amount: NumberLike,
        asset: str,
        *,
        from_account: IdLike,
        to_account: IdLike,
        reference: IdLike,
        explanation: str,
        allow_debt: bool = False,
    ) -> Report:
        """Moves money between two accounts, as profit and loss. The same `reference` counts once."""
        accounts = texts(from_account=from_account, to_account=to_account)
        names = texts(asset=asset, reference=reference, explanation=explanation)
        return await self._adjust("correct_payment", allow_debt, **accounts, **names, amount=amount)

    async def pay_dividend(
        self,
        asset: str,
        amount: NumberLike,
        paid_asset: str,
        *,
        from_account: IdLike,
        reference: IdLike,
        allow_debt: bool = False,
    ) -> Report:
        """Pays each account `amount` of `paid_asset` for each unit of `asset`. The same `reference` counts once."""
        names = texts(asset=asset, paid_asset=paid_asset, from_account=from_account, reference=reference)
        return await self._adjust("pay_dividend", allow_debt, **names, amount=amount)

    async def _adjust(self, op: str, allow_debt: bool, /, **fields: object) -> Report:
        """Submits a correction or a dividend."""
        return await self.submit({"op": op, **fields, **({"allow_debt": allow_debt} if allow_debt else {})})

    async def set_limits(
        self,
        symbol: str,
        *,
        min_quantity: NumberLike | None = None,
        max_quantity: NumberLike | None = None,
        min_notional: NumberLike | None = None,
        max_notional: NumberLike | None = None,
        price_band: NumberLike | None = None,
        market_protection: NumberLike | None = None,
        max_open_orders: int | None = None,
        max_position: NumberLike | None = None,
    ) -> Report:
        """Changes the given limits of an instrument. 0 removes a limit. Open orders stay."""
        limits = named(
            min_quantity=min_quantity,
            max_quantity=max_quantity,
            min_notional=min_notional,
            max_notional=max_notional,
            price_band=price_band,
            market_protection=market_protection,
            max_open_orders=max_open_orders,
            max_position=max_position,
        )
        return await self.submit({"op": "set_limits", **texts(symbol=symbol), **limits})

    async def clear_book(self, symbol: str) -> Report:
        """Cancels all orders of an instrument, of all accounts. Its status stays."""
        return await self.submit({"op": "clear_book", **texts(symbol=symbol)})

    async def add_asset(self, asset: str, decimals: int) -> Report:
        """Adds an asset, which accounts can then have. Until it is in use, add it again to correct its `decimals`."""
        return await self.submit({"op": "add_asset", **texts(asset=asset), "decimals": decimals})

    async def deposit(self, account: IdLike, asset: str, amount: NumberLike, *, reference: IdLike) -> Report:
        """Adds money that came from outside to the balance of an account.

        The same `reference` counts once. So it is safe to repeat a deposit whose outcome is unknown.
        """
        return await self.submit(_transfer("deposit", account, asset, amount, reference))

    async def withdraw(self, account: IdLike, asset: str, amount: NumberLike, *, reference: IdLike) -> Report:
        """Takes money out of the balance of an account. The same `reference` counts once."""
        return await self.submit(_transfer("withdraw", account, asset, amount, reference))

    async def transfer(
        self, account: IdLike, to_account: IdLike, asset: str, amount: NumberLike, *, reference: IdLike
    ) -> Report:
        """Moves money from `account` to `to_account`. The same `reference` counts once."""
        command = _transfer("transfer", account, asset, amount, reference)
        return await self.submit({**command, **texts(to_account=to_account)})

    async def transfer_list(
        self, account: IdLike, legs: Iterable[Mapping[str, object]], *, reference: IdLike
    ) -> Report:
        """Runs 1 to 100 legs in their order, all or none. The same `reference` counts once.

        A `deposit`, `withdraw` or `transfer` is like `{"op": "transfer", "asset": "USD", "amount": 5, "to_account":
        "bob"}`. One of 0 does nothing. A leg on an open hold is like `{"op": "capture", "hold": "deal-7"}`. A `capture`
        may have an `amount`, and with `"keep_rest": True` the rest stays held. A `release` frees the hold, and an
        `extend` gives it another `expire_time`. A leg's `account` defaults to that of the list.
        """
        rows = [*legs] if is_lazy(legs) else legs
        return await self.submit({"op": "transfer_list", **texts(account=account, reference=reference), "legs": rows})

    async def hold(
        self,
        account: IdLike,
        asset: str,
        amount: NumberLike,
        *,
        reference: IdLike,
        to_account: AccountLike = UNSET,
        expire_time: DeadlineLike | None = None,
    ) -> Report:
        """Sets money aside until `capture` or `release`. The same `reference` counts once.

        A capture pays it to `to_account`, or withdraws it if that is left out. The venue releases it at `expire_time`.
        The report has the `hold`.
        """
        payee = {} if to_account is UNSET else texts(to_account=to_account)
        command = _transfer("hold", account, asset, amount, reference)
        return await self.submit({**command, **payee, **named(expire_time=expire_time)})

    async def capture(
        self, account: IdLike, *, reference: IdLike, amount: NumberLike | msgspec.UnsetType = UNSET
    ) -> Report:
        """Makes the payment that a hold has announced. A smaller `amount` frees the rest. A repeat counts once."""
        if amount is None:
            raise TypeError("amount: got None, so nothing was sent; give an amount, or leave it out to capture all")
        part = {} if amount is UNSET else {"amount": amount}
        return await self.submit({"op": "capture", **texts(account=account, reference=reference), **part})

    async def release(self, account: IdLike, *, reference: IdLike) -> Report:
        """Ends a hold, and frees its money. A repeat counts once, also after the hold has expired."""
        return await self.submit({"op": "release", **texts(account=account, reference=reference)})

    async def set_fees(
        self,
        symbol: str,
        *,
        maker_fee: NumberLike | None = None,
        taker_fee: NumberLike | None = None,
        account: AccountLike = UNSET,
    ) -> Report:
        """Changes the fees of an instrument, in percent, or with `account` those of one account in it.

        With `account` and without fees, the account pays the usual fees again. Otherwise give both fees.
        """
        if (maker_fee is None) != (taker_fee is None):
            raise ValueError("one fee is missing; give both maker_fee and taker_fee")
        fees = {} if maker_fee is None else {"maker_fee": maker_fee, "taker_fee": taker_fee}
        return await self.submit({"op": "set_fees", **texts(symbol=symbol), **account_field(account), **fees})

    async def set_credit(self, account: IdLike, asset: str, credit_limit: NumberLike) -> Report:
        """Sets how far the balance of an account may fall below zero in an asset."""
        names = texts(account=account, asset=asset)
        return await self.submit({"op": "set_credit", **names, "credit_limit": credit_limit})

    async def set_account_status(self, account: IdLike, status: str) -> Report:
        """Blocks an account ("blocked"), or unblocks it ("active"). A block cancels its orders.

        Money then leaves the account only by a correction, or by a capture of a hold that is open already.
        """
        return await self.submit({"op": "set_account_status", **texts(account=account, status=status)})

    async def set_account_limits(
        self, account: IdLike | None, *, max_open_orders: int | None = None, allowance: int | None = None
    ) -> Report:
        """Sets the limits of an account, or with None those of the venue. A limit of 0 means no limit.

        A limit that you do not name stays. If you name none, the account has the venue's limits again.
        """
        fields = named(account=account, max_open_orders=max_open_orders, allowance=allowance)
        return await self.submit({"op": "set_account_limits", **fields})

    async def cancel_after(self, account: AccountLike = UNSET, timeout_s: int | None = None) -> Report:
        """Sets a timer that cancels all orders of an account after `timeout_s`. A new call resets it; 0 stops it."""
        if timeout_s is None:
            raise TypeError("timeout_s: missing; name it, as in cancel_after(timeout_s=30)")
        return await self._submit_for(account, {"op": "cancel_after", "timeout_s": timeout_s})

    async def transfer_leader(self, node_id: str | None = None) -> str:
        """Transfers leadership to the voter `node_id`, and returns the new leader's id once it leads.

        Without `node_id`, the voter with the most of the log takes over.

        It needs an admin key. Raises ProblemError with the code `transfer_refused` if the node cannot lead, and
        OutcomeUnknownError if the transfer was not confirmed in time.
        """
        answer = await self._connection.send_once("POST", "/v1/cluster/leader", given(node_id=node_id))
        return str(answer["leader"])

    async def end_fix_session(self, sender: str, target: str) -> FixSession:
        """Closes the connection of a FIX session. Its client can log on again, and loses no report.

        `sender` and `target` are the CompIDs that the client sends. Requires an admin key. Raises ProblemError if the
        session is unknown or has no connection, and OutcomeUnknownError if the answer is lost.
        """
        return await self._control_session("POST", sender, target, "/end", accept_report_loss=False)

    async def reset_fix_session(self, sender: str, target: str, *, accept_report_loss: bool = False) -> FixSession:
        """Ends a FIX session like `end_fix_session`, and resets both sequence numbers to 1. It needs no connection.

        Sent reports cannot be resent afterwards. If the client could miss one, this raises ProblemError with the code
        `reports_at_risk`, unless you set `accept_report_loss`.
        """
        return await self._control_session("POST", sender, target, "/reset", accept_report_loss=accept_report_loss)

    async def forget_fix_session(self, sender: str, target: str, *, accept_report_loss: bool = False) -> FixSession:
        """Deletes a FIX session with all its reports. Its open orders stay. Raises like `reset_fix_session`."""
        return await self._control_session("DELETE", sender, target, "", accept_report_loss=accept_report_loss)

    async def _control_session(
        self, method: str, sender: str, target: str, action: str, *, accept_report_loss: object
    ) -> FixSession:
        if not isinstance(accepts := plain(accept_report_loss), bool):
            raise TypeError(f"accept_report_loss: expected True or False; got {shortened(accept_report_loss)}")
        path = f"/v1/fix/sessions/{quoted(sender=sender)}/{quoted(target=target)}{action}"
        parameters = {"accept_report_loss": "true"} if accepts else {}
        return cast("FixSession", await self._connection.send_once(method, path, parameters))

    async def compare_checkpoint(self, checkpoint: str) -> int:
        """Compares another participant's checkpoint with the history of an instance.

        Returns the number of blocks that the checkpoint covers.

        Raises ProblemError with the code `history_forked` if the histories differ; the instance then stops. The code is
        `not_held` if the instance has not stored the block hashes for this checkpoint, and `note_invalid` if no
        majority has signed the checkpoint.
        """
        path, parameters = "/v1/instance/compare", texts(checkpoint=checkpoint)
        answer = await send_once(
            self._connection.http, self._connection.nodes, "POST", path, parameters, timeout_s=COMPARE_TIMEOUT_S
        )
        return cast("dict[str, int]", document_of(answer))["size"]


def _result(question: str, winner: str | None, winners: Sequence[str] | None, void: bool) -> dict[str, object]:
    if winners is not None:
        if winner is not None or void or isinstance(winners, str) or not winners:
            raise ValueError("winners must be a list of answers, without winner and void")
        return {**texts(question=question), "winners": list(winners)}
    if (winner is not None) == void:
        raise ValueError("the result is missing or given twice; give either winner or void=True")
    return {**texts(question=question), **({"void": True} if void else texts(winner=winner))}


def _transfer(op: str, account: IdLike, asset: str, amount: NumberLike, reference: IdLike) -> dict[str, object]:
    return {"op": op, "amount": amount, **texts(account=account, asset=asset, reference=reference)}
