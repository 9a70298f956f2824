"""Serves the non-spot Binance endpoints that programs need: the wallet, and empty futures and margin markets."""

from datetime import UTC, datetime
from decimal import Decimal
from typing import Final

from raftbook.extras.binance.common.calls import END_TIME, FLAG, NUMBER, START_TIME, TEXT, Call, Request, up_to
from raftbook.extras.binance.common.shapes import MILLISECOND_NS
from raftbook.formats.json import Json, decimal_text
from raftbook.queries.accounts import balances_of
from raftbook.queries.markets import last_price_of
from raftbook.queries.venue import assets_of, instruments_of
from raftbook.queries.worth import priced_symbols
from raftbook.vocabulary.snapshot_rows import IdempotencyRecord
from raftbook.vocabulary.types import Number, Role, TransferType

_DECIMALS: Final = 8
_NOTHING: Final = Number(0, 0)
_BITCOIN: Final = "BTC"
_STATUSES: Final = {TransferType.DEPOSIT: 1, TransferType.WITHDRAW: 6}
"""Binance's numbers for a deposit and a withdrawal that are complete."""


def _decimal(amount: Number) -> Decimal:
    return Decimal(amount.mantissa).scaleb(-amount.decimals)


def _text(amount: Decimal) -> str:
    """Formats an amount, rounded down to Binance's eight decimals."""
    return decimal_text(int(amount.scaleb(_DECIMALS)), _DECIMALS)


def _balances(call: Call) -> dict[str, tuple[Decimal, Decimal]]:
    state = call.reads.state
    known = {one.asset: (one.free, one.held) for one in balances_of(state, call.known_signer.account)}
    amounts = {asset: known.get(asset, (_NOTHING, _NOTHING)) for asset in assets_of(state)}
    return {asset: (_decimal(free), _decimal(held)) for asset, (free, held) in amounts.items()}


def _amounts(free: Decimal, locked: Decimal) -> Json:
    return {"free": _text(free), "locked": _text(locked), "freeze": "0", "withdrawing": "0", "ipoable": "0"}


async def _coins(call: Call) -> list[Json]:
    """Lists all assets. Their network lists are empty, since this API cannot deposit or withdraw."""
    closed = {"depositAllEnable": False, "withdrawAllEnable": False, "networkList": [], "ipoing": "0", "storage": "0"}
    return [
        {"coin": asset, "name": asset, **_amounts(*amounts), **closed, "isLegalMoney": False, "trading": True}
        for asset, amounts in _balances(call).items()
    ]


async def _own_assets(call: Call) -> list[Json]:
    wanted, needs_value = call.values["asset"], call.values["needBtcValuation"]
    return [
        {
            "asset": asset,
            **_amounts(free, locked),
            "btcValuation": _text((free + locked) * _in_bitcoin(call, asset)) if needs_value else "0",
        }
        for asset, (free, locked) in _balances(call).items()
        if free + locked > 0 and wanted in (None, asset)
    ]


def _in_bitcoin(call: Call, asset: str) -> Decimal:
    """Returns the asset's price in BTC, from last trades, via as few markets as possible. 0 if there is no route."""
    rates, state = [], call.reads.state
    for symbol in priced_symbols(state):
        instrument, last_price = instruments_of(state)[symbol], last_price_of(state, symbol)
        if last_price and instrument.base_asset and instrument.quote_asset:
            price = _decimal(Number(last_price, instrument.price_decimals))
            base, quote = instrument.base_asset, instrument.quote_asset
            rates += [(base, quote, price), (quote, base, 1 / price)]
    prices = {_BITCOIN: Decimal(1)}
    while more := {one: rate * prices[other] for one, other, rate in rates if other in prices and one not in prices}:
        prices |= more
    return prices.get(asset, Decimal(0))


def _transfers(call: Call, kind: TransferType) -> list[IdempotencyRecord]:
    """Returns the requested page of the account's deposits or withdrawals, newest first."""
    values, (from_time, to_time) = call.values, call.times()
    known = call.reads.state.exchange.references.by_account.get(call.known_signer.account)
    found = [
        one
        for one in reversed([*known.values()] if known else [])
        if (one.op, one.reason) == (kind, None)
        and from_time <= one.time < to_time
        and values["coin"] in (None, one.asset)
        and values["status"] in (None, _STATUSES[kind])
        and values["txId" if kind is TransferType.DEPOSIT else "withdrawOrderId"] in (None, one.reference)
    ]
    return found[values["offset"] or 0 :][: values["limit"]]


def _transfer(one: IdempotencyRecord) -> Json:
    names = {"id": one.reference, "txId": one.reference, "coin": one.asset, "network": one.asset, "address": ""}
    return {
        **names,
        "amount": _text(_decimal(Number(*one.amount or (0, 0)))),
        "status": _STATUSES[one.op or TransferType.DEPOSIT],
        "transferType": 1,
    }


async def _deposits(call: Call) -> list[Json]:
    return [
        {**_transfer(one), "addressTag": "", "insertTime": at, "completeTime": at, "walletType": 0}
        for one in _transfers(call, TransferType.DEPOSIT)
        for at in [one.time // MILLISECOND_NS]
    ]


async def _withdrawals(call: Call) -> list[Json]:
    return [
        {**_transfer(one), "withdrawOrderId": one.reference, "transactionFee": "0", "applyTime": at, "completeTime": at}
        for one in _transfers(call, TransferType.WITHDRAW)
        for at in [f"{datetime.fromtimestamp(one.time // 10**9, UTC):%Y-%m-%d %H:%M:%S}"]
    ]


async def _status(_: Call) -> Json:
    return {"data": "Normal"}


async def _permissions(call: Call) -> Json:
    """Returns the key's permissions. Its `createTime` is the time of the account's first transfer."""
    known = call.reads.state.exchange.references.by_account.get(call.known_signer.account)
    created_at = next(iter(known.values())).time if known else call.reads.log_time_now
    lacking = """ipRestrict enableWithdrawals enableInternalTransfer permitsUniversalTransfer enableMargin enableFutures
        enableVanillaOptions enablePortfolioMarginTrading enableFixApiTrade enableFixReadOnly"""
    granted = {"enableReading": True, "enableSpotAndMarginTrading": True}
    return {**dict.fromkeys(lacking.split(), False), **granted, "createTime": created_at // MILLISECOND_NS}


async def _fees_in_bnb(_: Call) -> Json:
    return {"spotBNBBurn": False, "interestBNBBurn": False}


async def _no_futures(call: Call) -> Json:
    now = call.reads.log_time_now // MILLISECOND_NS
    return {"timezone": "UTC", "serverTime": now, "rateLimits": [], "exchangeFilters": [], "assets": [], "symbols": []}


async def _no_margin_pairs(_: Call) -> list[Json]:
    return []


_PAGE: Final = {
    "coin": TEXT,
    "status": NUMBER,
    "startTime": START_TIME,
    "endTime": END_TIME,
    "offset": NUMBER,
    "limit": up_to(1_000, 1_000),
}
_SIGNED_OR_NOT: Final = dict.fromkeys(("symbol", "timestamp", "recvWindow", "signature"), TEXT)
"""Optional parameters of the margin pair requests. Binance needs only an API key, but some clients sign them."""

REQUESTS: Final = (
    Request("GET /fapi/v1/exchangeInfo", "", _no_futures),
    Request("GET /dapi/v1/exchangeInfo", "", _no_futures),
    Request("GET /sapi/v1/margin/allPairs", "", _no_margin_pairs, **_SIGNED_OR_NOT),
    Request("GET /sapi/v1/margin/isolated/allPairs", "", _no_margin_pairs, **_SIGNED_OR_NOT),
    Request("GET /sapi/v1/capital/config/getall", "", _coins, Role.READ),
    Request("GET /sapi/v1/capital/deposit/hisrec", "", _deposits, Role.READ, **_PAGE, txId=TEXT),
    Request("GET /sapi/v1/capital/withdraw/history", "", _withdrawals, Role.READ, **_PAGE, withdrawOrderId=TEXT),
    Request("POST /sapi/v3/asset/getUserAsset", "", _own_assets, Role.READ, asset=TEXT, needBtcValuation=FLAG),
    Request("GET /sapi/v1/account/status", "", _status, Role.READ),
    Request("GET /sapi/v1/account/apiRestrictions", "", _permissions, Role.READ),
    Request("GET /sapi/v1/bnbBurn", "", _fees_in_bnb, Role.READ),
)
