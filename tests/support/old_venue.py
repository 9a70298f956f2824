"""A venue in which pairs, contracts and questions have traded and ended."""

from raftbook.formats.json import command_from_json, dumps
from raftbook.vocabulary.commands import Tick
from raftbook.vocabulary.types import DAY_NS
from tests.support.contracts import CONTRACTS, RACE, trade
from tests.support.memory_node import MemoryNode
from tests.support.money import SPOT


async def enter(service: MemoryNode, *documents: dict) -> None:
    reports = await service.submissions.submit([command_from_json(dumps(one)) for one in documents], wait_s=1)
    assert [report.execution.events for report in reports if not report.execution.accepted] == []


def named_trade(symbol: str, price: str) -> list[dict]:
    return [{**one, "client_order_id": f"{symbol}-{price}"} for one in trade(symbol, price, "1")]


async def add_ended(service: MemoryNode, count: int) -> None:
    """For each number N, the pair PN, the contract CN and the question QN. The venue must have USD."""
    commands = [
        {"op": "add_asset", "asset": "COIN", "decimals": 0},
        *(
            {"op": "deposit", "account": account, "asset": asset, "amount": "10000", "reference": asset}
            for account in ("alice", "bob")
            for asset in ("COIN", "USD")
        ),
    ]
    for number in range(count):
        pair, contract, question = f"P{number}", f"C{number}", f"Q{number}"
        commands += [
            {"op": "add_instrument", **SPOT, "symbol": pair, "fee_account": "old-fees"},
            *named_trade(pair, "5"),
            *named_trade(pair, "6"),
            {"op": "set_status", "symbol": pair, "status": "ended"},
            {**CONTRACTS[1], "symbol": contract},
            *named_trade(contract, "0.40"),
            {"op": "set_status", "symbol": contract, "status": "halted"},
            {"op": "settle", "symbol": contract, "price": "1"},
            {**RACE, "question": question, "answers": ["A", "B"]},
            *({"op": "set_status", "symbol": f"{question}-{answer}", "status": "halted"} for answer in "AB"),
            {"op": "settle_question", "question": question, "winner": "A"},
        ]
    await enter(service, *commands)
    assert service.state.exchange.catalog.ended_count == 4 * count


def pass_days(service: MemoryNode, days: int) -> None:
    service.pass_time(days * DAY_NS)
    service.execute(Tick())


def archive(service: MemoryNode) -> None:
    pass_days(service, 31)
    assert not service.state.exchange.catalog.waiting


async def old_venue(count: int = 2) -> MemoryNode:
    """RAIN and POWER were added before the ended instruments, and the question RACE after them."""
    service = MemoryNode()
    await enter(service, *CONTRACTS)
    await add_ended(service, count)
    await enter(service, RACE, *named_trade("RAIN", "0.50"))
    return service
