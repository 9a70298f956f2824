"""Uses the client that openapi-python-client has made, at the node whose URL is the argument."""

import importlib
import inspect
import pkgutil
import sys

from raftbook_client import Client, api
from raftbook_client.api.orders import cancel_order, new_order
from raftbook_client.models import NewOrderJsonNew, NewOrderJsonNewSide, NewOrderWait, Problem

client = Client(sys.argv[1], raise_on_unexpected_status=True)


def buy(symbol, price, **query):
    body = NewOrderJsonNew(symbol=symbol, side=NewOrderJsonNewSide.BUY, quantity="0.01", price=price, account="alice")
    return new_order.sync(client=client, body=body, **query)


report = buy("BTCUSDT", "50000")
assert (report.status, report.order.status) == ("accepted", "open"), report
assert buy("BTCUSDT", "70000").order.status == "filled"
assert buy("BTCUSDT", "50000", wait=NewOrderWait.PENDING).status == "pending"
problem = buy("BTCUSTD", "50000")
assert isinstance(problem, Problem)
assert problem.code == "unknown_symbol", problem

# Each read works with nothing but its required arguments, unless it depends on the key or on the assets.
known = {"client": client, "symbol": "BTCUSDT", "account": "alice", "order_id": report.order.order_id}
answers = {}
for found in pkgutil.walk_packages(api.__path__, f"{api.__name__}."):
    module = importlib.import_module(found.name)
    if not found.ispkg and '"method": "get"' in inspect.getsource(module):
        needed = {name for name, one in inspect.signature(module.sync).parameters.items() if one.default is one.empty}
        if needed <= known.keys():
            answers[found.name.rpartition(".")[2]] = module.sync(**{name: known[name] for name in needed})
assert len(answers) > 30
refused = {name: one.detail for name, one in answers.items() if isinstance(one, Problem) and one.status in (400, 422)}
assert refused.keys() == {"ranking", "get_value", "own_key", "list_ledger", "balance_receipt"}, refused

assert cancel_order.sync(report.order.order_id, client=client, account="alice").order.status == "canceled"
