"""A client does not lock its user's account by repeating a login that the proxy refuses."""

import asyncio
from contextlib import suppress

import pytest

from raftbook.basics.dialling import DialError
from raftbook.client.transport.proxy import dialler_of
from tests.support.server import free_listener


class Proxy:
    """Answers each CONNECT with `status` after `delay_s`, except those to the host `down`."""

    def __init__(self, port):
        self.status, self.delay_s, self.logins = 407, 0.1, []
        self._dialler = dialler_of(f"http://ann:secret@127.0.0.1:{port}", 5)

    async def serve(self, reader, writer):
        request = await reader.readuntil(b"\r\n\r\n")
        self.logins.append(asyncio.get_running_loop().time())
        if b"down" in request:
            await reader.read()
        else:
            await asyncio.sleep(self.delay_s)
            writer.write(b"HTTP/1.1 %d Whatever\r\n\r\n" % self.status)
        writer.close()

    async def dial(self, host="n1"):
        try:
            (await self._dialler.connect(host, 8101, 5)).close()
        except DialError as error:
            return str(error)
        return "connected"

    async def dial_many(self):
        return await asyncio.gather(*(self.dial(f"n{number % 3}") for number in range(30)))


@pytest.fixture
async def proxy():
    listener = free_listener()
    proxy = Proxy(listener.getsockname()[1])
    server = await asyncio.start_server(proxy.serve, sock=listener)
    yield proxy
    server.close()
    await asyncio.sleep(5)  # Let the proxy close its connections.


@pytest.mark.parametrize("was_valid", [False, True])
async def test_concurrent_connections_try_a_refused_login_once_and_log_no_password(proxy, caplog, was_valid):
    if was_valid:
        proxy.status = 200
        assert set(await proxy.dial_many()) == {"connected"}
        await asyncio.sleep(2)
        proxy.status, proxy.logins = 407, []

    errors = await proxy.dial_many()

    assert len(proxy.logins) == 1
    assert all("status 407, so give a valid login" in error for error in errors)
    (logged,) = caplog.messages
    assert "proxy http://127.0.0.1:" in logged
    assert not any(word in text for word in ("secret", "YW5uOnNlY3JldA") for text in (logged, *errors))


async def test_login_backoff_grows_to_minutes_and_resets_on_success(proxy):
    while len(proxy.logins) < 6:
        await proxy.dial()
        await asyncio.sleep(1)
    pauses = [later - earlier for earlier, later in zip(proxy.logins, proxy.logins[1:], strict=False)]
    assert pauses == pytest.approx([5, 20, 80, 300, 300], abs=1.2)

    await asyncio.sleep(300)
    proxy.status = 200
    assert await proxy.dial() == "connected"
    proxy.status = 407
    await proxy.dial()
    assert "next attempt in 5 s" in await proxy.dial()


async def test_a_refused_login_starts_the_backoff_even_if_its_caller_was_canceled(proxy):
    proxy.delay_s = 2
    for _ in range(8):
        with suppress(TimeoutError):
            await asyncio.wait_for(proxy.dial(), 0.5)

    assert len(proxy.logins) == 1


async def test_hung_proxy_tunnels_to_one_node_do_not_block_connecting_to_another_node(proxy):
    proxy.status = 200
    hanging = asyncio.gather(*(proxy.dial("down") for _ in range(10)))

    assert await asyncio.wait_for(asyncio.create_task(proxy.dial()), 2) == "connected"
    assert all("no tunnel within 5 s" in error for error in await hanging)
