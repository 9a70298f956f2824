"""Read endpoints for corrections, dividends and questions. The commands for them are in http/commands.py."""

import os
from typing import Final

from starlette.requests import Request

from raftbook.formats.json import Json, command_from_fields, documents, order_to_json, record_to_json
from raftbook.formats.json.numbers import number_text, price_text
from raftbook.queries import State
from raftbook.queries.adjustments import (
    AdjustmentPreview,
    QuestionFacts,
    adjustments_of,
    dry_run,
    facts_of_question,
    orders_of_debtors,
    size_of_dry_run,
    warning_of_dividends,
)
from raftbook.queries.listings import answer_symbols, chosen_questions
from raftbook.queries.markets import Ticker, result_of, ticker_of
from raftbook.queries.rehearsal import rehearse
from raftbook.queries.venue import instruments_of
from raftbook.serving.api.http import problem_codes
from raftbook.serving.api.http.endpoint import MANY, Copy, Endpoint, Handlers, HttpAnswer, read_endpoint
from raftbook.serving.api.http.history import CURSOR_HEADER, SORT
from raftbook.serving.api.http.listings import ENDED, filters_of, reader_of, size_of
from raftbook.serving.api.reading.body import command_reader, read_array
from raftbook.serving.api.reading.query import (
    ASSET,
    PATH_PARAMETERS,
    READ_PARAMETERS,
    SYMBOL,
    TRUE,
    Parameter,
    Query,
    choice_parameter,
    flag_parameter,
    integer_parameter,
    settle_read,
)
from raftbook.serving.server.formats.long_lists import Parts
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.http_callers import caller_of
from raftbook.serving.service.money_warnings import warning_of_dry_run
from raftbook.serving.service.report_warnings import ReportWarnings
from raftbook.vocabulary.commands import (
    COMMANDS,
    AddNode,
    CorrectPayment,
    CorrectQuestion,
    CorrectSettlement,
    CorrectTrade,
    PayDividend,
    PromoteNode,
    RaiseLevel,
    RefundQuestion,
    RemoveNode,
    SettleQuestion,
)
from raftbook.vocabulary.types import MAX_INTEGER, Number, Role, Side

_TAG: Final = "Corrections"
_CURSOR: Final = integer_parameter("cursor", f"The {CURSOR_HEADER} of the page before.", minimum=1)
_LIMIT: Final = integer_parameter("limit", "How many to return at most.", minimum=1, maximum=10_000, default=100)

_OF_CLUSTER: Final = (RaiseLevel, AddNode, PromoteNode, RemoveNode)
"""Commands that a dry run refuses, since their outcomes depend on more than the state."""
_QUESTIONS_AT_ONCE: Final = 8
"""The number of questions per part of a listing. It is small, since a question may have many answers."""
_TRIED: Final = (
    CorrectTrade,
    CorrectSettlement,
    CorrectQuestion,
    CorrectPayment,
    PayDividend,
    SettleQuestion,
    RefundQuestion,
)
_OP: Final = choice_parameter("op", "The command.", [op for op, kind in COMMANDS.items() if kind in _TRIED])
_QUESTION: Final = PATH_PARAMETERS["question"]._replace(required=False)
_FLAGS: Final = ("void", "allow_debt")
_FIELDS: Final = (
    PATH_PARAMETERS["trade_id"]._replace(required=False),
    _QUESTION,
    SYMBOL,
    ASSET,
    *(flag_parameter(name, "As in the command.") for name in _FLAGS),
    Parameter("winners", {"type": "string"}, "As in the command, with commas between them, or a line feed after each."),
    *(
        Parameter(name, {"type": "string"}, "As in the command.")
        for name in ("price", "winner", "amount", "paid_asset", "from_account", "to_account", "reference")
    ),
)
_ROWS: Final = integer_parameter(
    "limit", "How many `amounts`, and how many `shortfalls`, to return at most.", maximum=1_000_000, default=1_000
)


class AdjustmentHandlers(Handlers):
    @read_endpoint(
        "/v1/adjustments",
        list[documents.Adjustment],
        query=(SORT, _CURSOR, _LIMIT),
        tag=_TAG,
        headers={CURSOR_HEADER: "If there is more: the `cursor` of the next page."},
        role=Role.ADMIN,
    )
    async def list_adjustments(self, _: Request, query: Query) -> HttpAnswer:
        """All corrections, dividends, payments and refunds. An account's ledger shows the money that they moved."""
        log_index = await settle_read(self._service, query)
        records, cursor, limit = adjustments_of(self._reads.state), query["cursor"], query["limit"]
        if query["sort"] == "oldest":
            ids = range(cursor or 1, len(records) + 1)
        else:
            ids = range(min(cursor or len(records), len(records)), 0, -1)
        headers = {CURSOR_HEADER: str(ids[limit])} if len(ids) > limit else {}
        page = [records[one - 1] for one in ids[:limit]]
        return HttpAnswer(Items(page, record_to_json), log_index, headers=headers)

    @read_endpoint(
        "/v1/dry-run",
        documents.DryRun,
        query=(_OP._replace(required=True), *_FIELDS, _ROWS),
        problems=problem_codes.DRY_RUN,
        tag=_TAG,
        role=Role.ADMIN,
    )
    async def dry_run(self, request: Request, query: Query) -> Copy:
        """What each account would get from a correction, a dividend or the result of a question. This changes nothing.

        Give the `op` and the fields of the command, without its `explanation`.
        """
        await settle_read(self._service, query)
        op, caller = query["op"], caller_of(request.scope)
        fields = {one.name: query[one.name] for one in _FIELDS if one.name in query}
        for flag in _FLAGS:
            if fields.pop(flag, None) in TRUE:
                fields[flag] = True
        if "winners" in fields:
            text = fields["winners"]
            fields["winners"] = text[:-1].split("\n") if text.endswith("\n") else text.split(",")
        if "explanation" in COMMANDS[op]._fields:
            fields["explanation"] = "dry run"
        given = command_from_fields(op, fields, decimals=self._service.decimals(caller))
        self._service.check_level(given)
        command = await self._service.with_trade_terms(caller, given)
        assert isinstance(command, _TRIED)

        def make() -> Json:
            state = self._reads.state
            document = _outcome_document(state, outcome := dry_run(state, command), query["limit"])
            if isinstance(command, CorrectTrade) and command.trade_log_index is not None:
                document["trade"] = _trade_document(command)
            if isinstance(command, RefundQuestion):
                document |= {"results": [], "refund": command.question}
            of_holds = warning_of_dry_run(state, outcome)
            if warning := "\n".join(filter(None, (warning_of_dividends(state, command), of_holds))):
                document["warning"] = warning
            return document

        return Copy(size_of_dry_run(self._reads.state, command), lambda: self._reads.state.index, make)

    @Endpoint(
        "POST",
        "/v1/dry-run",
        (list[documents.DryRunReport],),
        _TAG,
        query=READ_PARAMETERS,
        command=MANY,
        example=[{"op": "correct_trade", "trade_id": 1, "explanation": "The price was mistyped."}],
        problems=(problem_codes.READING, problem_codes.DRY_RUN, problem_codes.WITH_BODY),
        role=Role.ADMIN,
        has_log_index=True,
    )
    async def dry_run_many(self, request: Request, query: Query) -> Copy:
        """What `POST /v1/commands` would do. Each command sees the effects of those before it. This changes nothing."""
        service, reads, caller, node_process = self._service, self._reads, caller_of(request.scope), os.getpid()
        await settle_read(service, query)
        commands, errors = await service.sort_out(
            caller, await read_array(request, service.limits, command_reader(service, caller))
        )
        if any(isinstance(command, _OF_CLUSTER) for command in commands):
            malformed("op", "a dry run cannot change the nodes or the feature level; leave such commands out")
        commands = await service.searched(commands)
        now, warnings = reads.log_time_now, ReportWarnings(reads, caller, commands)
        warnings.look_at_receivers()

        def make() -> list[Json]:
            outcomes = [*rehearse(reads.state, commands, now, is_copy=os.getpid() != node_process)]
            for command, outcome in zip(commands, outcomes, strict=True):
                if outcome["status"] == "accepted" and (warning := warnings.of_funding(command)):
                    outcome["warning"] = f"{warning}\n{outcome.get('warning', '')}".strip()
            # The positions are ascending, so each error lands at its original position.
            for place, error in errors.items():
                outcomes.insert(place, {"status": "rejected", "reason": error.code, "detail": str(error), "events": []})
            return outcomes

        # The huge size forces a fork, which is the cheapest way to copy the whole state.
        return Copy(MAX_INTEGER, lambda: reads.state.index, make)

    @read_endpoint("/v1/questions", list[documents.Question], query=(_QUESTION, ENDED), tag="Market")
    async def list_questions(self, request: Request, query: Query) -> HttpAnswer:
        """The questions, oldest first, with the prices and the results of their answers.

        With `question`, the one row also has the rules.
        """
        reads, filters = self._reads, filters_of(query, "question")
        await settle_read(self._service, query)
        async with self._service.reading(caller_of(request.scope), size_of(reads.state, *filters)):
            chosen = chosen_questions(reads.state, *filters)
            read = reader_of(chosen, lambda question: _answers(reads.state, question))
        rows = Parts.of(
            chosen.names, lambda question: _question(reads.state, *read(question), has_rules="question" in query)
        )
        return HttpAnswer(rows._replace(at_once=_QUESTIONS_AT_ONCE), reads.state.index)


def _outcome_document(state: State, found: AdjustmentPreview, limit: int) -> Json:
    instruments = instruments_of(state)
    document: Json = {"outcome": found.outcome}
    if found.refusal is not None:
        reason, detail = found.refusal
        document |= {"reason": reason.value, "detail": detail or reason.value.replace("_", " ")}
    elif found.shortfalls:
        debts: dict[str, Number] = {}
        for _, asset, (units, decimals) in found.shortfalls:
            debts[asset] = Number(units + (debts[asset].mantissa if asset in debts else 0), decimals)
        orders = orders_of_debtors(state, found)
        document["debts"] = {asset: number_text(total) for asset, total in debts.items()}
        document["debtor_order_count"] = len(orders)
        document["debtor_orders"] = Items(orders[:limit], lambda order: order_to_json(order, instruments))
    return document | {
        "results": [{"symbol": one, "price": price_text(price, instruments[one])} for one, price in found.prices],
        "amount_count": len(found.amounts),
        "amounts": Items(found.amounts[:limit], _amount_document),
        "shortfall_count": len(found.shortfalls),
        "shortfalls": Items(found.shortfalls[:limit], _amount_document),
    }


def _amount_document(row: tuple[str, str, Number]) -> Json:
    return {"account": row[0], "asset": row[1], "amount": number_text(row[2])}


def _trade_document(command: CorrectTrade) -> Json:
    assert command.trade_price is not None
    assert command.trade_quantity is not None
    accounts = command.taker_account, command.maker_account
    buyer, seller = accounts if command.taker_side is Side.BUY else accounts[::-1]
    price, quantity = number_text(command.trade_price), number_text(command.trade_quantity)
    return {"symbol": command.symbol, "price": price, "quantity": quantity, "buyer": buyer, "seller": seller}


def _answers(state: State, question: str) -> tuple[list[tuple[str, Ticker, int | None]], QuestionFacts]:
    """Returns the symbol, ticker and result of each answer of a question, and the question's facts."""
    found = [(symbol, ticker_of(state, symbol), result_of(state, symbol)) for symbol in answer_symbols(state, question)]
    return found, facts_of_question(state, question)


def _question(
    state: State, found: list[tuple[str, Ticker, int | None]], facts: QuestionFacts, *, has_rules: bool
) -> Json:
    first = instruments_of(state)[found[0][0]]
    wording, names, winners, undecided, end_time = facts
    document: Json = {"question": wording.question, "title": wording.title, "quote_asset": first.quote_asset}
    if undecided or not winners:
        document["status"] = undecided or "open"
    else:
        document |= {"status": "settled", "winner": winners[0], **({"winners": winners} if winners[1:] else {})}
    optional = {
        "yes_no": wording.is_yes_no,
        "rules": has_rules and wording.rules,
        "end_time": end_time,
        "edited_at": wording.edited_at,
    }
    document |= {name: value for name, value in optional.items() if value}
    rows = []
    for (symbol, ticker, result), answer, text in zip(found, names, wording.answer_texts or names, strict=True):
        bid, ask = (None if level is None else level[0] for level in (ticker.best_bid, ticker.best_ask))
        prices = {"bid": bid, "ask": ask, "last_price": ticker.last_price, "settlement_price": result}
        texts = {name: price_text(price, first) for name, price in prices.items() if price is not None}
        named = {"answer": answer} if text == answer else {"answer": answer, "text": text}
        rows.append({**named, "symbol": symbol, "status": ticker.status.label, **texts})
    return {**document, "answers": rows}
