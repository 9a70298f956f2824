"""Adds the original trade's terms to a `correct_trade`, since the state keeps only the latest trades."""

from raftbook.errors import NoQuorumError, NotReadyError, ProblemError
from raftbook.queries.adjustments import kept_trade, lacks_terms, symbol_of_trade, with_terms
from raftbook.queries.venue import progress_of
from raftbook.records.history.extent import Extent
from raftbook.records.history.lookups import Find, FindExtent, Page
from raftbook.serving.service.node import Service
from raftbook.serving.service.order_pasts import PATIENCE_S
from raftbook.serving.service.other_trades import add_other_trades
from raftbook.vocabulary.commands import CorrectTrade
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.types import Reason


class Lookups:
    """What the corrections of one batch share. The node catches up for the first unknown trade, and not for each."""

    has_caught_up = False


async def with_trade_terms(service: Service, command: CorrectTrade, lookups: Lookups | None = None) -> CorrectTrade:
    """Returns the correction with all trade data that the engine needs. Check the client's rights first.

    Raises:
        ProblemError: the named instrument has no such trade, or the history has pruned it.
        NotReadyError: this node cannot look the trade up, but another node may be able to.
    """
    completed = await _with_own_terms(service, command, lookups or Lookups())
    symbol = symbol_of_trade(service.state, completed)
    if command.symbol not in (None, symbol):
        detail = f"trade {command.trade_id} is a trade of {symbol}, not of {command.symbol}; check its id"
        raise ProblemError(409, Reason.UNKNOWN_TRADE.value, detail)
    return await add_other_trades(service, completed)


async def _with_own_terms(service: Service, command: CorrectTrade, lookups: Lookups) -> CorrectTrade:
    trade_id = command.trade_id
    if not service.has_joined:
        await service.wait_joined(timeout_s=PATIENCE_S)
    service.submissions.check_level(command)
    if trade_id > progress_of(service.state).last_trade_id:
        if not lookups.has_caught_up:
            await _catch_up(service, trade_id)
            lookups.has_caught_up = True
        if trade_id > (last := progress_of(service.state).last_trade_id):
            latest = f"the latest trade has the id {last}" if last else "nothing has traded yet"
            raise ProblemError(409, Reason.UNKNOWN_TRADE.value, f"there is no trade {trade_id}; {latest}")
    if not lacks_terms(service.state, command):
        return command
    if (trade := kept_trade(service.state, trade_id)) is not None:
        return with_terms(service.state, command, trade)
    # Ask for the history's gaps before the trade. In the other order, a gap could hide the trade and then be filled
    # before we ask, so we would not notice it.
    extent = await service.history.ask(FindExtent(), Extent, timeout_s=PATIENCE_S)
    page = await service.history.ask(Find("trades", 1, from_trade_id=trade_id), Page, timeout_s=PATIENCE_S)
    following = decode_trade(page.answers[0].item) if page.answers else None
    if following is not None and following.trade_id == trade_id:
        return with_terms(service.state, command, following)
    if (trade := kept_trade(service.state, trade_id, is_ended=True)) is not None:
        return with_terms(service.state, command, trade)
    # Catch up with the log: the trade may just have been busted through another node.
    await _catch_up(service, trade_id)
    if not lacks_terms(service.state, command):
        return command
    if any(following is None or gap.after < following.log_index for gap in extent.gaps):
        raise NotReadyError(
            f"the history of this node has a gap, and lacks trade {trade_id}; ask another node. If no node has the "
            "trade, correct the money with payments"
        )
    raise ProblemError(
        409,
        Reason.UNKNOWN_TRADE.value,
        f"trade {trade_id} has happened, but the history of this node no longer keeps it; ask a node that keeps more, "
        "or correct the money with payments",
    )


async def _catch_up(service: Service, trade_id: int) -> None:
    try:
        await service.submissions.barrier(timeout_s=PATIENCE_S)
    except NoQuorumError as error:
        raise NotReadyError(f"this node cannot look up trade {trade_id}, so it has taken nothing: {error}") from error
