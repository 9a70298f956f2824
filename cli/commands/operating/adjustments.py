"""`raftbook correct …`, `raftbook dividend` and `raftbook question …`."""

from functools import partial
from typing import Annotated, Any, Final

import typer

from cli.commands.operating import consequences
from cli.commands.operating.order_bust import bust_order
from cli.common import options
from cli.common.access import Access, talk
from cli.common.confirmation import Yes, ask_first, will_ask
from cli.common.diagnosis import warn_of_account
from cli.common.submission import op_of, submit_and_report, with_plain_numbers
from cli.display.adjustments import ADJUSTMENTS, dry_run_view, questions_view
from cli.display.errors import ExitCode, WrongUsageError, tell, tell_warning
from cli.display.output import OutputFormat, print_result
from cli.display.tables import FittingTable, Json
from raftbook.errors import without_advice
from raftbook.formats.json import KeptConditions, command_from_fields
from raftbook.vocabulary.commands import (
    AddQuestion,
    Command,
    CorrectPayment,
    CorrectQuestion,
    CorrectSettlement,
    CorrectTrade,
    EditQuestion,
    PayDividend,
    RefundQuestion,
    SettleQuestion,
)

app = typer.Typer()
correct_app = typer.Typer(help="Correct mistakes in trades, settlements and balances.", no_args_is_help=True)
question_app = typer.Typer(
    help="Add, edit, settle and list the questions of a prediction market.", no_args_is_help=True
)

_REASON: Final = "The reason, which the traders can read."
_WINNER: Final = "The winning answer's text, or yes or no. Repeat it to split the payout equally."
Winners = Annotated[list[str] | None, typer.Option("--winner", metavar="WINNER", help=_WINNER)]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Change nothing. Show what each account would get.")]
Trade = Annotated[
    Any,
    options.fields_of_command(
        CorrectTrade,
        without=("trade_id",),
        explanation=_REASON,
        symbol="A safety check: bust only if the trade is in this instrument.",
    ),
]
Result = Annotated[
    Any, options.fields_of_command(CorrectQuestion, without=("question", "winner", "winners"), explanation=_REASON)
]
Dividend = Annotated[
    Any,
    options.fields_of_command(
        PayDividend,
        *("asset", "amount", "paid_asset"),
        without=("reference",),
        asset="The asset whose holders are paid, such as GOLD.",
        paid_asset="The asset that is paid out, such as USD.",
        from_account="The account that pays.",
    ),
]
NewQuestion = Annotated[
    Any,
    options.fields_of_command(
        AddQuestion,
        "question",
        without=("answers",),
        end_time="The deadline, such as 2027-05-01T00:00:00Z. Trading ends then.",
        title="The question as traders see it, such as 'Will it rain on 1 May?'",
        fee_account="The account that collects the fees.",
    ),
]
Edited = Annotated[
    Any, options.fields_of_command(EditQuestion, "question", title="The new title.", rules="The new rules.")
]
Settled = Annotated[Any, options.fields_of_command(SettleQuestion, "question", without=("winner", "winners"))]
Payment = Annotated[
    Any,
    options.fields_of_command(
        CorrectPayment,
        *("amount", "asset"),
        without=("reference",),
        explanation=_REASON,
        from_account="The account that pays.",
        to_account="The receiving account.",
    ),
]


def _won_by(winners: list[str] | None) -> Json:
    """Returns the fields that name a question's winning answers.

    A single winner is sent as `winner` instead of `winners`, so that a cluster at feature level 6 accepts it too.
    """
    if not winners:
        return {}
    if len({*winners}) < len(winners):
        raise WrongUsageError("--winner names an answer twice; name each winner once")
    return {"winners": list(winners)} if len(winners) > 1 else {"winner": winners[0]}


def _check_reason(fields: Json) -> None:
    if fields.get("explanation", "why").isspace():
        raise WrongUsageError("--reason is blank; say why, in words that the traders can read")


def _with_line_feeds(fields: Json) -> Json:
    """Converts Windows line ends in the rules, and drops the trailing CR that a shell's `$(cat FILE)` leaves."""
    rules = fields["rules"]
    return {**fields, "rules": rules and rules.replace("\r\n", "\n").removesuffix("\r")}


def _carry_out(
    kind: type[Command], fields: Json, access: Access, output: OutputFormat | None, *, dry_run: bool, yes: bool
) -> bool:
    """Submits a correction, a dividend or a question's result, or with `dry_run` only previews it.

    Exits with 1 if the command would be refused. Returns True only after a dry run that shows that the command would
    change something.
    """
    _check_reason(fields)
    if dry_run or will_ask(yes):
        fields = with_plain_numbers(fields, access)
        # Validate locally first: unlike the node's errors, local ones name the command-line options.
        command_from_fields(op_of(kind), fields, admit=KeptConditions())
        tried: Json = talk(
            access, lambda client: client.dry_run({**fields, "op": op_of(kind)}, consistency="linearizable")
        )
        if dry_run:
            print_result(tried, output, dry_run_view)
        if tried["shortfalls"]:
            talk(access, lambda client: warn_of_account(client, fields.get("from_account")))
        if "to_account" in fields:
            talk(access, lambda client: warn_of_account(client, fields["to_account"]))
        if tried["shortfalls"] and not dry_run:
            tell_warning(tried)
        if tried["outcome"] == "refused":
            detail = tried["detail"].replace("set allow_debt", "add --allow-debt")
            if "open holds of " in tried.get("warning", ""):  # A debt is no remedy then.
                detail = without_advice(detail)
            tell(f"it would be refused with {tried['reason']}: {detail}")
            raise typer.Exit(ExitCode.FAILED)
        if dry_run:
            return bool(tried["outcome"] == "possible")
        if tried["outcome"] == "possible":
            ask_first(partial(consequences.of_adjusting, tried), access, yes=yes)
    submit_and_report(kind, fields, access=access, output=output)
    return False


@correct_app.command()
@options.grouped
def trade(
    *,
    trade_id: int | None = typer.Argument(
        None, metavar="[TRADE_ID]", help="The id of the trade.", parser=options.whole_number(1)
    ),
    order_id: int | None = options.number("--order-id", "Instead of one trade: bust all trades of this order."),
    fields: Trade,
    dry_run: DryRun = False,
    yes: Yes = False,
    access: Access,
    output: options.Output = None,
) -> None:
    """Busts (takes back) a trade. The effect is that of the opposite trade, and the fees go back. The orders stay."""
    if (trade_id is None) == (order_id is None):
        raise WrongUsageError("say what to correct: give the id of one trade, or --order-id for all trades of an order")
    if order_id is None:
        _carry_out(CorrectTrade, {"trade_id": trade_id, **fields}, access, output, dry_run=dry_run, yes=yes)
    else:
        _check_reason(fields)
        bust_order(order_id, fields, access, output, dry_run=dry_run, yes=yes)


@correct_app.command()
@options.grouped
def settlement(
    *,
    name: str = typer.Argument(metavar="SYMBOL", help="The contract, or the prediction market question."),
    fields: Result,
    winners: Winners = None,
    price: str | None = options.text("--price", "PRICE", "The new settlement price.", parser=options.amount("price")),
    dry_run: DryRun = False,
    yes: Yes = False,
    access: Access,
    output: options.Output = None,
) -> None:
    """Corrects a settlement's result within 30 days. Each position gets or pays the difference."""
    if [price, winners or None, fields["void"]].count(None) != 2:
        raise WrongUsageError(
            "give one new result: --price for a contract, or either --winner or --void for a question"
        )
    if price is None:
        fields = {"question": name, **fields, **_won_by(winners)}
    else:
        fields = {
            "symbol": name,
            "price": price,
            **{one: fields[one] for one in ("explanation", "allow_debt", "valid_for_s")},
        }
    _carry_out(
        CorrectQuestion if price is None else CorrectSettlement, fields, access, output, dry_run=dry_run, yes=yes
    )


@correct_app.command()
@options.grouped
def payment(
    *,
    fields: Payment,
    reference: str = options.text("--reference", "REFERENCE", "Your payment id. Each id pays only once.", default=...),
    dry_run: DryRun = False,
    yes: Yes = False,
    access: Access,
    output: options.Output = None,
) -> None:
    """Moves money from one account to another. Unlike a transfer, it counts as profit and loss."""
    if not reference:
        raise WrongUsageError("--reference is empty; give an id for this payment, such as undo-q1-alice")
    _carry_out(CorrectPayment, {**fields, "reference": reference}, access, output, dry_run=dry_run, yes=yes)


@correct_app.command("list")
@options.grouped
def list_adjustments(*, read: options.Read, access: Access, output: options.Output = None) -> None:
    """Lists all corrections and dividends, oldest first."""
    found = talk(access, lambda client: client.adjustments(**read._asdict()))
    print_result(found, output, partial(FittingTable, "corrections and dividends", ADJUSTMENTS))


@app.command()
@options.grouped
def dividend(
    *,
    fields: Dividend,
    reference: str = options.text(
        "--reference", "REFERENCE", "Your id, such as 2027-q1. Each id pays once per asset.", default=...
    ),
    dry_run: DryRun = False,
    yes: Yes = False,
    access: Access,
    output: options.Output = None,
) -> None:
    """Pays each account an amount per unit that it holds of an asset. Negative balances are charged."""
    if not reference:
        raise WrongUsageError("--reference is empty; give an id for this dividend, such as 2027-q1")
    _carry_out(PayDividend, {**fields, "reference": reference}, access, output, dry_run=dry_run, yes=yes)


@question_app.command()
@options.grouped
def add(
    *,
    fields: NewQuestion,
    answers: list[str] | None = options.text("--answer", "TEXT", "One of the possible answers. Omit for yes/no."),
    access: Access,
    output: options.Output = None,
) -> None:
    """Adds a prediction market question. Each answer is a contract from 0 to 1, with the symbol QUESTION-ANSWER.

    A yes/no question is one contract, with the symbol QUESTION.
    """
    if sorted(one.lower() for one in answers or ()) == ["no", "yes"]:
        tell("warning: each answer gets its own book; for a yes/no question with one book, leave out --answer")
    fields = _with_line_feeds(fields)
    submit_and_report(AddQuestion, {**fields, "answers": list(answers or ()) or None}, access=access, output=output)


@question_app.command()
@options.grouped
def edit(*, fields: Edited, access: Access, output: options.Output = None) -> None:
    """Changes the title or rules of an unsettled prediction market question. Everybody sees when it was edited."""
    if fields["title"] is None and fields["rules"] is None:
        raise WrongUsageError("nothing to change; nothing to change; give --title, --rules or both")
    submit_and_report(EditQuestion, _with_line_feeds(fields), access=access, output=output)


@question_app.command()
@options.grouped
def settle(
    *,
    fields: Settled,
    winners: Winners = None,
    refund: bool = options.flag("--refund", "Undo all trades and fees, with no winner. This is final."),
    allow_debt: bool = options.flag(
        "--allow-debt", "With --refund: take back gains that were already spent, leaving a debt."
    ),
    dry_run: DryRun = False,
    yes: Yes = False,
    access: Access,
    output: options.Output = None,
) -> None:
    """Ends trading in a prediction market question, and pays out. Winning answers share a price of 1; others get 0.

    --refund cannot be undone, so in a script it needs --yes.
    """
    if sum(map(bool, (winners, fields["void"], refund))) != 1:
        raise WrongUsageError("give one result: --winner, --void or --refund")
    if not refund:
        if allow_debt:
            raise WrongUsageError("--allow-debt needs --refund; a result leaves no debt")
        _carry_out(SettleQuestion, {**fields, **_won_by(winners)}, access, output, dry_run=dry_run, yes=yes)
        return
    fields = {"question": fields["question"], "allow_debt": allow_debt or None, "valid_for_s": fields["valid_for_s"]}
    cannot_ask = not (dry_run or yes or will_ask(yes))
    is_left = _carry_out(RefundQuestion, fields, access, output, dry_run=dry_run or cannot_ask, yes=yes)
    if allow_debt and yes and not dry_run:
        tell("note: an account that could not pay now has a debt; `raftbook balances` shows it as a negative amount")
    if cannot_ask and is_left:
        tell("nothing was changed; a refund cannot be corrected, so confirm it with --yes")
        raise typer.Exit(ExitCode.FAILED)


@question_app.command("list")
@options.grouped
def list_questions(
    *,
    name: str | None = typer.Argument(None, metavar="[QUESTION]", help="Only this question, with its rules."),
    ended: options.Ended = None,
    read: options.Read,
    access: Access,
    output: options.Output = None,
) -> None:
    """Lists the prediction market questions, with the prices and the results of their answers."""
    if name is None:
        found = list(talk(access, lambda client: client.questions(ended=ended, **read._asdict())))
    elif ended is not None:
        raise WrongUsageError("--ended limits the list of all questions; leave it out to show one question")
    elif one := talk(access, lambda client: client.question(name, **read._asdict())):
        found = [one]
    else:
        tell(f"there is no question {name}; `raftbook question list` shows the questions that exist")
        raise typer.Exit(ExitCode.FAILED)
    print_result(found, output, questions_view)
