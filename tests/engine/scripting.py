"""The language of tests/engine/scripts: commands, a line `----`, and what the exchange answered.

    closed_orders_kept 3                                first line only: so few that forgetting can be watched
    most_keys 3                                         likewise
    work_limits matches=3 command_events=4              likewise; for feature level 5
    at 50                                               the log time of what follows, also as `60s`; `1d` is the first
                                                        midnight, `1d-1` the nanosecond before
    instrument ACME price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1 [min_quantity=1 …, any limit]
    status ACME halted                                  trading, auction, halted, closed
    uncross ACME [trading|closed]
    alice buy 5 ACME @ 100.25 id=a1 [gtc|ioc|fok|day|gtd expire=90] [post_only] [display=2] [stp=cancel_newest]
    alice sell 5 ACME market id=a2 [not_after=60]
    alice buy 5 ACME stop=101.00 id=a3                  a stop
    alice buy 5 ACME @ 102.00 stop=101.00 id=a4         a stop_limit; [limit|market|stop|stop_limit] names any type
    alice replace a1 [price=100.30] [quantity=4] [stop=…] [display=…] [expire=…] [replace_id=r1]
    alice cancel a1                                     an order is named by its client order id, or by #ORDER_ID
    alice cancel_all [ACME] [buy|sell]
    key key00001 trade alice bob [name=ann] [public=…]  creates an API key; its public key is made of its id
    key revoke key00001
    asset USD decimals=2                                an instrument may have base=ACME quote=USD [maker=…] [taker=…]
    alice deposits 100 USD ref=w1                       [fee_account=…]; also `withdraws`
    alice transfers 5 USD to bob ref=t1
    alice deposits 1 USD ref=w2 searched=7 [found=9]    with a node's search; `found=same` is the digest of a deposit
    alice holds 5 USD [to bob] ref=h1 [expire=90]       then `alice captures [3] ref=h1`, or `alice releases ref=h1`
    alice pays ref=l1 [alice withdraws 5 USD, …]        a list of transfers
    alice buy ACME spend=350 id=a5                      a market order for an amount; a sell has proceeds=350
    alice sell 5 ACME trailing_percent=5 id=a6          a field of the tail has its own name
    alice oto ACME id=b1 [buy 5 @ 100, sell @ 110]      a list; orders without an id are b1-1 and b1-2
                                                        `legacy_rules=true` stands before the bracket
    fees ACME [alice] [maker=-0.05] [taker=0.20]
    credit alice 500 USD
    block alice                                         or `unblock`
    alice cancel_after 60
    account_limits [alice] [max_open_orders=3] [allowance=10]
    usage alice                                         shows its limits, and what it takes of them
    balances alice bob                                  shows what they have
    schedule ACME 09:00=trading 17:30=auction/900       [zone=Europe/Berlin] [days=mon,tue] [holidays=2027-03-26]
                                                        [volatility=120] [end=2027-03-25T11:00]; /900 is `every_s`
    steps ACME 3                                        shows the next three steps of its schedule
    settle RAIN 1                                       a contract is an instrument with quote=USD floor=0 cap=1
    positions                                           shows all of them
    question RACE answers ANN BEN quote=USD             [taker=…] [max_position=…]
    question RACE won_by ANN                            or `void`, or `refund`
    correct trade 1 [why=mistyped]                      the script adds the terms of the trade, as a node does
    correct RAIN 0                                      or `correct RACE won_by BEN`, or `correct RACE void`
    dividend GOLD 0.50 USD from bank ref=q1
    correct payment 5 USD from bob to bank ref=p1 allow_debt
    limits ACME max_quantity=5 price_band=0
    clear ACME                                          cancels all its orders
    level 2                                             raises the feature level
    node n4 [voter] [peer=n4:1] [api=n4:2]              adds a node
    promote n4
    remove n4
    fill_book 34 alice sell 1 ACME @ 1                  so many such orders; no answer
    fill_nodes                                          adds nodes until there are as many as there may be; no answer
    fill_transfers 47                                   so many deposits of 1 USD, to as many accounts; no answer
    fill_refusals 49 alice                              so many refused withdrawals; no answer
    fill_dividends 49                                   so many dividends on USD; no answer
    fill_sessions alice                                 as many sessions as an account may have; no answer
    tick
    clear_book symbol=ACME                              any command of TABLE, by its name and its fields
    malformed no such bytes
    pass                                                an entry without commands
    book ACME                                           shows the book, every order as quantity (client order id)
    order alice a1                                      shows one order
    next_expiry                                         shows when the next order expires

script_sessions.py has the lines about sessions.

Each command is an entry of its own; an indented one belongs to the entry of the line above.

A line of the answer opens with the event's symbol and sequence, `-` where it has none. Behind the events of a
command that traded stands the order as it ended, and with it every stop and exit that started on the way.
"""

from itertools import islice

from raftbook.engine import (
    CorrectTrade,
    Entry,
    Exchange,
    Execution,
    Rejection,
    Run,
    SessionRejection,
    Trade,
    with_trade,
)
from raftbook.vocabulary.types import DAY_NS, LIVE_STATUSES, MOST_NODES, MOST_SESSIONS_OF_ACCOUNT, NO_ORIGIN, WorkLimits
from tests.engine.script_answers import (
    render_balances,
    render_book,
    render_execution,
    render_order,
    render_positions,
    render_time,
)
from tests.engine.script_commands import parse_command, parse_time
from tests.engine.script_sessions import parse_logged, render_outbox

SEPARATOR = "----"


def run_script(text: str, session: Session | None = None) -> tuple[str, list[Execution]]:
    """The script with the answers that the exchange gives now, and all executions."""
    session = session or Session()
    blocks = []
    for block in text.strip().split("\n\n"):
        questions, _, _ = block.partition(f"\n{SEPARATOR}")
        lines = questions.splitlines()
        steps = []
        for line in lines:
            if line.startswith(" "):
                steps[-1].append(line.strip())
            elif line and not line.startswith("#"):
                steps.append([line])
        if not steps:
            blocks.append(questions)
            continue
        answers = [answer for step in steps for answer in session.run(step)]
        session.restart_from_snapshot()
        blocks.append("\n".join([*lines, SEPARATOR, *answers]))
    return "\n\n".join(blocks) + "\n", session.executions


class Session:
    def __init__(self):
        self.time = 0
        self.submitted = 0
        self.executions = []
        self.start()

    def start(self, **limits):
        self.exchange = Exchange(**limits)

    def limit_work(self, limits: WorkLimits):
        self.exchange.work_limits = limits
        self.exchange.feature_level = self.exchange.feature_level

    def restart_from_snapshot(self):
        snapshot, limits = self.exchange.to_snapshot(), self.exchange.work_limits
        self.exchange = Exchange.from_snapshot(snapshot)
        self.limit_work(limits)
        assert self.exchange.to_snapshot() == snapshot

    def run(self, step: list[str]) -> list[str]:
        """What one line answers, together with the indented ones below it."""
        match step[0].split():
            case ["closed_orders_kept", count]:
                assert self.submitted == 0, "set it first"
                self.start(closed_orders_kept=int(count))
                return []
            case ["most_keys", count]:
                assert self.submitted == 0, "set it first"
                self.start(most_keys=int(count))
                return []
            case ["work_limits", *limits]:
                self.limit_work(WorkLimits(**{name: int(most) for name, most in (one.split("=") for one in limits)}))
                return []
            case ["fill_book", count, *order]:
                names = range(self.submitted, self.submitted + int(count))
                self.apply([parse_command(" ".join([*order, f"id=filler-{number}"])) for number in names])
                return []
            case ["fill_nodes"]:
                lacking = range(MOST_NODES - len(self.exchange.nodes))
                self.apply([parse_command(f"node filler-{number}") for number in lacking])
                return []
            case ["fill_transfers", count]:
                accounts = range(self.submitted, self.submitted + int(count))
                self.apply([parse_command(f"filler-{number} deposits 1 USD ref=f") for number in accounts])
                return []
            case ["fill_refusals", count, account]:
                line = f"{account} withdraws 999 USD searched={self.exchange.log_index}"
                self.apply([parse_command(f"{line} ref=filler-{number}") for number in range(int(count))])
                return []
            case ["fill_dividends", count]:
                self.apply([parse_command(f"dividend USD 1 USD from bank ref={one}") for one in range(int(count))])
                return []
            case ["fill_sessions", account]:
                self.apply([parse_logged(f"logon {account}@{one} seen=0") for one in range(MOST_SESSIONS_OF_ACCOUNT)])
                return []
            case ["at", time]:
                self.time = parse_time(time)
                return []
            case ["book", symbol]:
                return render_book(self.exchange, symbol)
            case ["order", account, name]:
                order = self.exchange.order_by_client_id(account, name)
                return ["none" if order is None else f"  {render_order(self.exchange, order)}"]
            case ["balances", *accounts]:
                return render_balances(self.exchange.balances(), accounts)
            case ["usage", account]:
                _, orders, most, held, used, allowance, *_ = self.exchange.usage(account, self.time)
                return [f"  {account}: {orders} of {most} orders; {held} held and {used} used of {allowance}"]
            case ["positions"]:
                return render_positions(self.exchange.positions())
            case ["steps", symbol, count]:
                steps = islice(self.exchange.coming_steps(symbol), int(count))
                return [f"  {status.label} at {render_time(time)}" for time, status in steps] or ["none"]
            case ["next_expiry"]:
                expiry = self.exchange.next_expiry
                return ["none" if expiry is None else f"  at {render_time(expiry)}"]
            case ["outbox", session_id]:
                return render_outbox(self.exchange, int(session_id))
            case ["pass"]:
                return self.apply([])
        return self.apply([parse_logged(line) for line in step])

    def apply(self, commands) -> list[str]:
        """The commands as one entry of the log."""
        runs = (Run("script", self.submitted + 1, tuple(map(self.completed, commands))),) if commands else ()
        self.submitted += len(commands)
        executions = self.apply_entry(self.exchange.log_index + 1, Entry(self.time, runs))
        self.exchange.check()
        self.check_next_expiry()
        self.executions += executions
        assert [execution.sequence for execution in executions if execution.origin != NO_ORIGIN] == list(
            range(self.submitted - len(commands) + 1, self.submitted + 1)
        )
        for execution in executions:
            refused = any(isinstance(event, Rejection | SessionRejection) for event in execution.events)
            assert execution.accepted is not refused
        return [line for execution in executions for line in render_execution(self.exchange, execution)]

    def completed(self, command):
        """A correction gets the terms of its trade."""
        if isinstance(command, CorrectTrade):
            for event in (event for execution in self.executions for event in execution.events):
                if isinstance(event, Trade) and event.trade_id == command.trade_id:
                    return with_trade(command, event, self.exchange.instruments[event.symbol])
        return command

    def apply_entry(self, log_index: int, entry: Entry) -> list[Execution]:
        return self.exchange.apply(log_index, entry)

    def check_next_expiry(self):
        orders = self.exchange.orders(open_only=False)
        expiries = [
            order.expire_time for order in orders if order.status in LIVE_STATUSES and order.expire_time is not None
        ]
        expiries += [account.cancel_at for account in self.exchange.accounts.values() if account.cancel_at is not None]
        expiries += [hold.due_time for hold in self.exchange.holds() if hold.due_time is not None]
        idle = [session.idle_since for session in self.exchange.sessions.records()]
        expiries += [since + 7 * DAY_NS for since in idle if since is not None]
        expiries += [step.time for step in self.exchange.timetable.steps.values()]
        has_work = self.exchange.has_unfinished_work
        assert self.exchange.next_expiry == (self.exchange.time if has_work else min(expiries, default=None))
