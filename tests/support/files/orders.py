"""The same orders in each form of file."""

import json

from raftbook.extras.files.orders.lines import with_decided_numbers
from raftbook.extras.files.orders.reader import OrderFileReader
from raftbook.formats.json import command_from_json
from raftbook.formats.json.decimals import Decimals

BUY = "35=D|1=alice|11=a|55=ACME|54=1|38=5|40=2|44=10"
REPLACE = "35=G|1=alice|11=b|41=a|38=4"
PAIR = "35=E|66=l|69=OCO|73=2|11=p|1=alice|55=ACME|54=2|38=1|40=2|44=110|11=s|1=alice|55=ACME|54=2|38=1|40=3|99=95"
MESSAGES = [
    *(BUY, REPLACE, PAIR, "35=F|1=alice|11=c|41=a", "35=q|1=alice|11=q|530=1|55=ACME|54=2", "35=q|1=alice|11=q|530=3"),
    "35=D|1=alice|11=a|55=ACME|54=2|40=1|152=30",
    "35=D|1=alice|11=a|55=ACME|54=2|40=P|18=a|836=1|211=100|38=5",
]


def log_of(*messages: str) -> str:
    return "".join(f"8=FIX.4.4|9=0|{message}|10=000|\n" for message in messages)


ALICE = {"op": "new", "symbol": "ACME", "side": "buy", "quantity": "100", "price": "99.50", "account": "alice"}
BOB = {"op": "new", "symbol": "ACME", "side": "sell", "quantity": "1500", "price": "100.25", "account": "bob"}
JSON_LINES = "".join(f"{json.dumps(order)}\n" for order in (ALICE, BOB))
TABLE = 'Symbol,Side,Qty,Price,Account\nACME,Buy,100,99.50,alice\nACME,SELL,"1,500",$100.25,bob\n'


def read(
    data: bytes | str, chunk_bytes: int = 1 << 16, *, is_live=False, **defaults: str
) -> tuple[list[dict], list[str]]:
    """The commands of a file, and the notes about it. Each line has to be a command that the engine can read."""
    data = data.encode() if isinstance(data, str) else data
    reader = OrderFileReader(defaults, is_live=is_live)
    lines = [line for at in range(0, len(data), chunk_bytes) for line in reader.feed(data[at : at + chunk_bytes])]
    lines = [with_decided_numbers(line, Decimals()) for line in lines + reader.finish()]
    for line in lines:
        assert line.text is not None, line
        command_from_json(line.text, generate_client_order_id=lambda: "x")
    return [json.loads(line.text) for line in lines if line.text], reader.notes


def faults(data: bytes | str) -> list[tuple[int, str]]:
    """The lines of a file that cannot be read, and why."""
    reader = OrderFileReader()
    lines = reader.feed(data.encode() if isinstance(data, str) else data) + reader.finish()
    return [(line.number, line.fault) for line in lines if line.text is None]
