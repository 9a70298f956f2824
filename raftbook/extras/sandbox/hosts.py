"""Binance's host names. `raftbook sandbox run` routes all to the sandbox, but only the spot hosts serve trading."""

from typing import Final

SPOT_HOSTS: Final = (
    *(
        f"{name}.binance.com"
        for name in ["api", "api1", "api2", "api3", "api4", "api-gcp", "stream", "ws-api", "data-stream"]
    ),
    *(f"demo-{name}.binance.com" for name in ("api", "stream", "ws-api")),
    *(f"{name}.binance.vision" for name in ["testnet", "api1.testnet", "stream.testnet", "ws-api.testnet"]),
    *(f"data-{name}.binance.vision" for name in ("api", "stream")),
    *(f"{name}.binance.us" for name in ("api", "stream", "ws-api")),
)
DERIVATIVE_HOSTS: Final = (
    *(
        f"{name}.binance.com"
        for name in ["fapi", "dapi", "eapi", "papi", "fstream", "dstream", "nbstream", "ws-fapi", "ws-dapi"]
    ),
    *(f"demo-{name}.binance.com" for name in ("fapi", "dapi")),
    *(f"{name}.binancefuture.com" for name in ("testnet", "fstream", "dstream")),
)
HOSTS: Final = (*SPOT_HOSTS, *DERIVATIVE_HOSTS, "www.binance.com", "www.binance.us", "data.binance.vision")
PORTS: Final = (443, 9443)
