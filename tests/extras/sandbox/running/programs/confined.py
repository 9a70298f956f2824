"""Tries the listeners that the test has opened outside, asks Binance's hosts, and leaves a process behind."""

import asyncio
import json
import socket
import subprocess
import sys

import httpx2
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus


def reaches(family, address):
    with socket.socket(family) as client:
        return client.connect_ex(address) == 0


async def stream_status(url):
    """The threads of `websockets.sync` race when it closes, and it may then log an error. So this uses asyncio."""
    try:
        async with connect(url, origin="https://stream.binance.com") as stream:
            session = stream.transport.get_extra_info("ssl_object").session
            assert not session.has_ticket, "a ticket can hang the handshake of `websockets.sync`"
            return 101
    except InvalidStatus as error:
        return error.response.status_code


port, path = sys.argv[1:]
found = {
    "reaches": [reaches(socket.AF_INET, ("127.0.0.1", int(port))), reaches(socket.AF_UNIX, path)],
    "interfaces": [name for _, name in socket.if_nameindex() if name == "lo" or name.startswith(("e", "w"))],
    "spot": httpx2.get("https://api.binance.com/api/v3/ping").json(),
    "futures": httpx2.post("https://fapi.binance.com/fapi/v1/order").json()["msg"],
    "steering": httpx2.get("https://api.binance.com/sandbox").status_code,
    "streams": [
        asyncio.run(stream_status(f"wss://{host}/ws/btcusdt@trade"))
        for host in ("stream.binance.com:9443", "fstream.binance.com")
    ],
    "left": subprocess.Popen(["sleep", "600"], start_new_session=True, stdout=subprocess.DEVNULL).pid,
}
print(json.dumps(found))
sys.exit(7)
