"""One order, and an answer that never comes."""

import socket
import threading
from contextlib import contextmanager

import pytest
from typer.testing import CliRunner

from cli.common.submission import submit_and_report
from cli.main import app

CLUSTER = b'{"name":"test","leader":"n1","quorum":true,"nodes":[]}'


@contextmanager
def node_that_dies_over_an_order():
    """Yields the URL of a server that tells of its cluster, reads an order and closes the connection without a word."""

    def serve():
        connection, _ = listener.accept()
        with connection:
            assert connection.recv(1 << 16).startswith(b"GET /v1/cluster ")
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(CLUSTER), CLUSTER))
            assert connection.recv(1 << 16).startswith(b"POST /v1/commands?")
        listener.close()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve)
        thread.start()
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        thread.join(timeout=10)


@pytest.mark.parametrize("wait", ["committed", "pending"])
@pytest.mark.parametrize("named", [(), ("--client-order-id", "mine")], ids=["generated id", "own id"])
def test_a_lost_answer_exits_with_3_and_prints_the_id_to_resubmit_with(wait, named):
    order = ("submit", "--symbol", "ACME", "--side", "buy", "--quantity", "1", "--price", "1", "--wait", wait)
    if wait == "committed":
        order += ("--timeout", "0.1")
    with node_that_dies_over_an_order() as url:
        result = CliRunner().invoke(app, [*order, *named, "--url", url])
    assert result.exit_code == 3
    assert len(result.stderr.splitlines()) == 1
    assert f"submit it again with --client-order-id {'mine;' if named else 'cli-'}" in result.stderr


@pytest.mark.parametrize(
    ("command", "advice"),
    [
        (("deposit", "5", "USD", "--account", "a", "--reference", "r1"), "submit it again with --reference r1; it is"),
        (("cancel-all", "--account", "a"), "check what it has changed before you submit it again"),
    ],
)
def test_after_a_lost_answer_a_plain_retry_is_advised_only_for_idempotent_commands(command, advice, monkeypatch):
    monkeypatch.setitem(submit_and_report.__kwdefaults__, "wait_s", 0.1)
    with node_that_dies_over_an_order() as url:
        result = CliRunner().invoke(app, [*command, "--url", url])
    assert result.exit_code == 3
    assert advice in result.stderr


def test_submit_gives_up_on_a_silent_node_after_the_timeout():
    order = (
        "submit",
        "--symbol",
        "ACME",
        "--side",
        "buy",
        "--quantity",
        "1",
        "--price",
        "1",
        "--client-order-id",
        "a1",
    )
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        result = CliRunner().invoke(app, [*order, "--timeout", "0.2", "--url", url])
    assert result.exit_code == 3
    assert "did not answer within 0.2 s" in result.stderr
    assert "submit it again with --client-order-id a1" in result.stderr
