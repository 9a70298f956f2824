"""A firm makes its key, trades through an instance with a token, and finds an order that it has not sent."""

import asyncio
import json
import os
import sys
from contextlib import asynccontextmanager

import httpx2
import pytest
from websockets.asyncio.client import connect

from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from raftbook.security.signing import format_key
from tests.support.keyed_venue import ADMIN
from tests.support.wrong_clock import DEADLINE_S, cluster_with_clock

pytestmark = pytest.mark.system

RAFTBOOK = (sys.executable, "-m", "raftbook")


@asynccontextmanager
async def running(*words, **variables):
    pipes = dict.fromkeys(("stdout", "stderr"), asyncio.subprocess.PIPE)
    process = await asyncio.create_subprocess_exec(*words, env={"PATH": os.environ["PATH"], **variables}, **pipes)
    try:
        async with asyncio.timeout(DEADLINE_S):
            yield process
    finally:
        if process.returncode is None:
            process.terminate()
        await process.communicate()


async def output_of(*words, **variables):
    async with running(*RAFTBOOK, *words, **variables) as process:
        output, errors = await process.communicate()
    assert process.returncode == 0, errors
    return output.decode()


async def test_a_firm_keeps_its_secret_trades_with_a_token_and_sees_who_sent_each_order(tmp_path):
    own, path = json.loads(await output_of("account", "keygen", "--role", "trade")), tmp_path / "token"
    async with cluster_with_clock(tmp_path / "venue", 1) as cluster:
        admin = {"RAFTBOOK_URL": cluster.url("n1"), "RAFTBOOK_API_KEY": format_key(ADMIN)}
        firm = {**admin, "RAFTBOOK_API_KEY": own["key"]}
        half = ("--role", "trade", "--key-id", own["key_id"], f"--public-key={own['public_key']}")
        admitted = json.loads(await output_of("account", "create", "cora", "--accounts", "cora", *half, **admin))
        assert [*admitted] == ["key_id", "name", "role", "accounts", "public_key"]

        start = ("instance", "start", "--listen", "127.0.0.1:0", "--data-dir", tmp_path / "own", "--token-file", path)
        async with running(*RAFTBOOK, *start, **firm) as instance:
            while "page" not in (line := json.loads(await instance.stderr.readline())):
                pass
            url, token = line["page"].rstrip("/"), path.read_text()
            bearer = {"Authorization": f"Bearer {token}"}
            async with httpx2.AsyncClient(base_url=url, trust_env=False, timeout=DEADLINE_S) as http:
                order = {"symbol": "ACME", "side": "buy", "price": "1", "quantity": "1"}
                report = (await http.post("/v1/orders", json=order, headers=bearer)).json()
                assert report["order"]["account"] == "cora"
                refused = [
                    await http.get("/v1/book/ACME", params={"token": token}),
                    await http.get("/v1/book/ACME", headers={"Cookie": f"token={token}"}),
                    await http.get("/v1/book/ACME", headers={"Authorization": f"Bearer {token[:-43]}{'a' * 43}"}),
                    await http.get(f"{cluster.url('n1')}/v1/book/ACME", headers=bearer),
                    await http.post("/v1/orders", json=order, headers={**bearer, "Origin": "https://example.org"}),
                ]
                assert [one.status_code for one in refused] == [401, 401, 401, 401, 403]
                assert ["--token-file" in one.text for one in refused] == [True, True, True, False, False]
                for wrong in ("Bearer", "Bearer wrong", f"Bearer {token[:-1]}"):
                    answer = await http.get("/v1/book/ACME", headers={"Authorization": wrong})
                    assert (answer.status_code, "--token-file" in answer.text) == (401, True)
                async with connect(f"ws{url.removeprefix('http')}/v1/stream", proxy=None) as stream:
                    await stream.send(json.dumps({"op": "new", **order}))
                    assert "--token-file" in await stream.recv()
                trader = PROJECT_FOLDER / "examples" / "trader.mjs"
                async with running("node", trader, url, RAFTBOOK_TOKEN_FILE=str(path)) as program:
                    while "99.00" not in json.loads(await program.stdout.readline())["bids"]:
                        pass
                await output_of("submit", "buy", "1", "ACME", "@", "9", "--account", "cora", **admin)
                (act,) = (await http.get("/v1/sent-by", params={"order_id": 12}, headers=bearer)).json()
                assert (act["key_id"], act["for_all_accounts"]) == (ADMIN.key_id, True)
            instance.terminate()
            assert token[-43:].encode() not in (await instance.communicate())[1]
        assert not path.exists()

        await output_of("replace", "--order-id", "11", "--account", "cora", "--price", "7", **admin)
        found = json.loads(await output_of("sent-by", "--order-id", "11", **firm))
        assert [act["key_id"] for act in found] == [own["key_id"], ADMIN.key_id]
        async with running(*RAFTBOOK, "sent-by", "--reference", "rent", "--account", "cora", **admin) as asked:
            errors = (await asked.communicate())[1].decode()
        assert "the account has sent no accepted payment with this reference; `raftbook payment" in errors
        table = await output_of("account", "activity", ADMIN.key_id, "-o", "table", COLUMNS="250", **admin)
        assert "op=create_key" in table
        assert "cora buy 1 ACME @ 9.00 open" in table
        assert "cora buy 1 ACME @ 7.00 open" in table
