"""A node and an instance warn a client that relies on the header Idempotency-Key."""

from __future__ import annotations

import httpx
import pytest

from raftbook.basics.dialling import Dialler
from raftbook.client.transport.authentication import Authenticator
from raftbook.client.transport.dialled_http import DialledTransport
from raftbook.security.signing import format_key
from tests.support.keyed_venue import ALICE

pytestmark = pytest.mark.quick

ORDER = {"op": "new", "symbol": "ACME", "account": "alice", "side": "buy", "price": "1", "quantity": "1"}
KEY = {"Idempotency-Key": "k1"}


@pytest.mark.parametrize("server", ["node", "instance"])
async def test_only_an_order_with_that_header_and_no_id_of_its_own_gets_the_warning(venue, server):
    url = (await venue.instance()).url if server == "instance" else next(iter(venue.nodes))
    signer = Authenticator(format_key(ALICE))
    async with httpx.AsyncClient(transport=DialledTransport(Dialler(), None), base_url=url) as http:
        signer.heard(url, (await http.get("/healthz")).headers)

        async def warning(path, body, headers):
            request = http.build_request("POST", path, json=body, headers=headers)
            request.headers.update(await signer.headers(url, "POST", path, request.content, None))
            answer = (await http.send(request)).raise_for_status().json()
            return (answer[0] if isinstance(answer, list) else answer).get("warning", "")

        assert "client_order_id" in await warning("/v1/orders", ORDER, KEY)
        assert "client_order_id" in await warning("/v1/commands", [ORDER | {"client_order_id": "a"}, ORDER], KEY)
        assert not await warning("/v1/orders", ORDER, {})
        assert not await warning("/v1/orders", ORDER | {"client_order_id": "b"}, KEY)
        assert not await warning("/v1/commands", [{"op": "cancel_all", "account": "alice"}], KEY)
