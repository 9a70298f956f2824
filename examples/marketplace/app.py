"""A marketplace with its own users, and raftbook as its engine. docs/back-end.md explains it."""

import asyncio
import hashlib
import json
import logging
import os
import secrets
import sqlite3
import time
from contextlib import aclosing, asynccontextmanager
from decimal import Decimal
from typing import Annotated, Literal

from fastapi import Body, Depends, FastAPI, HTTPException, Path, Query
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse, StreamingResponse
from fastapi.security import HTTPAuthorizationCredentials, HTTPBearer

from raftbook import accepted
from raftbook.client import Order, RaftbookClient, Report
from raftbook.errors import OutcomeUnknownError, ProblemError, RaftbookError, RefusedError

MONEY = "USD"
WELCOME_GIFT = 100
REPEAT_LIMIT_S = 29 * 24 * 3600  # The venue remembers a deposit's reference for 30 days.

log = logging.getLogger("marketplace")
urls = os.environ.get("RAFTBOOK_URL", "http://127.0.0.1:8101")
venue = RaftbookClient(urls, api_key=os.environ.get("TRADE_KEY"), ca_file=os.environ.get("CA_FILE"))
admin = RaftbookClient(urls, api_key=os.environ.get("ADMIN_KEY"), ca_file=os.environ.get("CA_FILE"))
database = sqlite3.connect(os.environ.get("DATABASE", "marketplace.sqlite"))
database.row_factory = sqlite3.Row
SALES = "CREATE TABLE IF NOT EXISTS sales (trade_id INTEGER PRIMARY KEY, symbol, price, quantity, is_busted)"
database.executescript("""
    PRAGMA journal_mode = WAL;  -- Otherwise any reader of the file holds up all writes.
    CREATE TABLE IF NOT EXISTS grants (owner, name, account, asset, amount, made_at, is_paid, UNIQUE (owner, name));
    CREATE TABLE IF NOT EXISTS position (id INTEGER PRIMARY KEY, cursor);
    INSERT OR IGNORE INTO position VALUES (1, NULL);
""")
database.execute(SALES)


def mark_busts(stretch):
    busts = [(trade_id,) for trade_id in stretch.get("corrected_trades", [])]
    database.executemany("UPDATE sales SET is_busted = 1 WHERE trade_id = ?", busts)


def store(stretch):
    """Stores a stretch with its cursor. Storing it again changes no sale, so every worker may do it."""
    sales = stretch["trades"]
    with database:
        database.executemany("INSERT OR IGNORE INTO sales VALUES (:trade_id, :symbol, :price, :quantity, 0)", sales)
        mark_busts(stretch)
        database.execute("UPDATE position SET cursor = ?", [stretch["cursor"]])


def begin_again(cursor):
    """After a restore, keeps the old sales in another table, and doubts every deposit. Only one worker does it."""
    with database:
        if database.execute("UPDATE position SET cursor = NULL WHERE cursor = ?", [cursor]).rowcount:
            database.execute(f"ALTER TABLE sales RENAME TO sales_before_restore_{time.time_ns()}")
            database.execute(SALES)
            database.execute("UPDATE grants SET is_paid = 0, made_at = 0")


async def copy_sales():
    cursor = None
    while True:
        try:
            (cursor,) = database.execute("SELECT cursor FROM position").fetchone()
            for grant in database.execute("SELECT rowid, * FROM grants WHERE NOT is_paid AND made_at = 0").fetchall():
                await pay(grant)
            async for stretch in venue.follow_history(cursor):
                store(stretch)
        except Exception as error:
            if not isinstance(error, ProblemError) or error.status >= 500 or error.status == 429:
                log.exception("The copy of sales has failed, and will try again")
            elif error.code == "other_history":
                begin_again(cursor)
            else:
                with database:
                    mark_busts(error.members)  # A gap names its busts, which no later stretch does.
                log.critical("The copy of sales has stopped: %s (cursor: %s)", error, error.members.get("cursor"))
                return
        await asyncio.sleep(1)


@asynccontextmanager
async def lifespan(app):
    async with venue, admin:
        app.state.copier = asyncio.create_task(copy_sales())
        yield
        app.state.copier.cancel()
    database.close()


app = FastAPI(title="Marketplace", lifespan=lifespan)


@app.exception_handler(RaftbookError)
async def answer_failure(_request, error):
    if isinstance(error, RefusedError) and error.is_final:
        return JSONResponse({"detail": error.reason}, 409)
    log.warning("A call to the venue has failed: %s", error)  # The text is for the operator, not for users.
    if isinstance(error, OutcomeUnknownError):
        return JSONResponse({"detail": "outcome_unknown"}, 504)
    return JSONResponse({"detail": "try_again"}, 503)  # This try did nothing. An earlier one may have run.


@app.exception_handler(RequestValidationError)
async def answer_bad_input(_request, error):  # FastAPI's own answer repeats the input, and fails on NaN.
    return JSONResponse({"detail": [{"loc": one["loc"], "msg": one["msg"]} for one in error.errors()]}, 422)


def check(report: Report, harmless=None):
    if harmless is None or report.get("reason") != harmless:
        accepted(report)


async def login(bearer: Annotated[HTTPAuthorizationCredentials, Depends(HTTPBearer())]) -> str:
    """Returns who is calling. Put your own login here; this one takes a random token that the user has made."""
    if len(bearer.credentials) < 32:
        raise HTTPException(401, "token_too_short")
    return hashlib.sha256(bearer.credentials.encode()).hexdigest()


async def account_of(user: Annotated[str, Depends(login)]) -> str:
    row = database.execute("SELECT account FROM grants WHERE owner = ? AND is_paid", [user]).fetchone()
    if row is None:
        raise HTTPException(401, "sign_up_first")
    return row["account"]


Account = Annotated[str, Depends(account_of)]
Name = Annotated[str, Path(pattern=r"^[A-Za-z0-9_-]{1,64}$")]
Quantity = Annotated[int, Body(gt=0, le=1_000_000, embed=True)]


def plan_grant(owner, name, account, asset, amount):
    """Records a deposit before it is sent. A repeated request gets the first record, at any worker."""
    with database:
        values = [owner, name, account, asset, amount, time.time()]
        database.execute("INSERT OR IGNORE INTO grants VALUES (?, ?, ?, ?, ?, ?, 0)", values)
    return database.execute("SELECT rowid, * FROM grants WHERE owner = ? AND name = ?", [owner, name]).fetchone()


async def is_in_ledger(account, asset, reference):
    lines = await admin.ledger(account=account, asset=asset, consistency="linearizable")
    if any(line.get("reference") == reference for line in lines):
        return True
    if lines.complete_from:
        raise HTTPException(503, "ledger_incomplete")  # It may have been paid. The operator must fill the gap.
    return False


async def pay(grant):
    """Makes a deposit once, and first the market of its item."""
    if grant["is_paid"]:
        return
    account, asset, reference = grant["account"], grant["asset"], f"grant-{grant['asset']}"
    if asset != MONEY:
        market = {"base_asset": asset, "quote_asset": MONEY, "price_decimals": 2, "quantity_decimals": 0}
        check(await admin.add_asset(asset, 0), harmless="asset_exists")
        check(await admin.add_instrument({"symbol": asset, **market}), harmless="instrument_exists")
    if time.time() < grant["made_at"] + REPEAT_LIMIT_S or not await is_in_ledger(account, asset, reference):
        check(await admin.deposit(account, asset, grant["amount"], reference=reference))
    with database:
        database.execute("UPDATE grants SET is_paid = 1 WHERE rowid = ?", [grant["rowid"]])


@app.put("/me")
async def sign_up(user: Annotated[str, Depends(login)]):
    grant = plan_grant(user, "welcome", f"user-{secrets.token_hex(15)}", MONEY, WELCOME_GIFT)
    await pay(grant)
    return {"account": grant["account"]}


@app.put("/items/{name}")
async def list_item(account: Account, name: Name, quantity: Quantity):
    grant = plan_grant(account, name, account, f"item-{secrets.token_hex(9)}", quantity)
    if grant["amount"] != quantity:
        raise HTTPException(409, "item_has_another_quantity")
    await pay(grant)
    return {"symbol": grant["asset"]}


@app.get("/items")
async def items():
    rows = database.execute("SELECT asset AS symbol, name FROM grants WHERE asset != ? AND is_paid", [MONEY])
    return [dict(row) for row in rows]


@app.put("/orders/{name}")
async def place_order(
    account: Account,
    name: Name,
    symbol: Annotated[str, Body(pattern=r"^item-[0-9a-f]{18}$")],
    side: Annotated[Literal["buy", "sell"], Body()],
    price: Annotated[Decimal, Body(gt=0, le=1_000_000, decimal_places=2)],
    quantity: Quantity,
) -> Order | None:
    submit = venue.buy if side == "buy" else venue.sell
    report = await submit(symbol, quantity, price=price, account=account, client_order_id=name)
    check(report)
    return report.get("order")  # Never the whole report: its trades name other users' accounts.


@app.delete("/orders/{name}")
async def cancel_order(account: Account, name: Name) -> Order:
    report = await venue.cancel(account, client_order_id=name)
    check(report, harmless="unknown_order")  # An order that has already ended comes with its state.
    if order := report.get("order"):
        return order
    raise HTTPException(404, "unknown_order")


@app.get("/live")
async def live(account: Account):
    async def events():
        try:
            async with aclosing(venue.watch(account=account, money=True, wait_s=1)) as views:
                async for view in views:
                    shown = {} if view.is_stale else {"orders": view.orders, "balances": view.balances}
                    yield f"data: {json.dumps({'is_stale': view.is_stale, **shown})}\n\n"
        except RaftbookError as error:  # The first view needs a node. The page connects again.
            log.warning("A live view has ended: %s", error)
            yield 'data: {"is_stale": true}\n\n'

    return StreamingResponse(events(), media_type="text/event-stream")


@app.get("/sales")
async def sales(after: Annotated[int, Query(ge=0, lt=2**63)] = 0):
    if app.state.copier.done():
        raise HTTPException(503, "sales_stopped")
    rows = database.execute("SELECT * FROM sales WHERE trade_id > ? ORDER BY trade_id LIMIT 1000", [after])
    return [dict(row) for row in rows]
