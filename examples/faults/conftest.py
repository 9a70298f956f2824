import pytest


@pytest.fixture(scope="session")
def raftbook_sandbox_options():
    return {"symbols": ["BTCUSDT"], "limits": "binance"}
