"""The Django view of docs/back-end.md runs under real gunicorn, and its client in a real Celery worker."""

import asyncio
import os
import re
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from uuid import UUID

import httpx2
import pytest

from raftbook.client import RaftbookClient
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from raftbook.security.signing import format_key
from tests.support.examples import ADMIN, TRADE, secure_cluster
from tests.support.waiting import until
from tests.system.system_cluster import DEADLINE_S

pytestmark = pytest.mark.system

USERS, ORDERS_EACH = 6, 15
SITE = '''
"""A site whose login is a header. Each request also uses the database, which Django refuses inside an event loop."""
import os
import django.conf, django.core.wsgi, django.db, django.urls
from celery import Celery

django.conf.settings.configure(
    SECRET_KEY="test", ALLOWED_HOSTS=["*"], ROOT_URLCONF="shop", MIDDLEWARE=["shop.login"],
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
)

def login(view):
    def logged_in(request):
        from django.contrib.auth.models import User
        request.user = User(pk=int(request.headers["User"]))
        response = view(request)
        connection = django.db.connections.create_connection("default")
        response["Worker"] = connection.cursor().execute("SELECT %s", [os.getpid()]).fetchone()[0]
        return response
    return logged_in

application = django.core.wsgi.get_wsgi_application()
from views import buy, venue
import raftbook
del django.db.connections["default"]  # After --preload, Django would share this one between greenlets.
urlpatterns = [django.urls.path("buy/<symbol>/<uuid:name>", buy)]
if "NO_CALL" not in os.environ:
    venue.cluster()  # As `raftbook.connect` does. The parent has connections when it forks.

folders = dict.fromkeys(["data_folder_in", "data_folder_out", "control_folder"], "queue")
jobs = Celery(broker="filesystem://", broker_transport_options={**folders, "polling_interval": 0.1})

@jobs.task(name="buy", autoretry_for=[raftbook.RaftbookError, AssertionError], max_retries=99, default_retry_delay=0.2)
def buy_later(name):
    assert venue.buy("ACME", 1, price=1, account="jobs", client_order_id=name)["status"] == "accepted"
'''
SEND_JOBS = f"import shop; [shop.buy_later.delay(number // 2) for number in range({2 * ORDERS_EACH})]"

UNDER_GEVENT = """
from gevent import monkey; monkey.patch_all()
import asyncio, os, gevent, gevent.queue, raftbook

def connect():
    return raftbook.connect(os.environ["RAFTBOOK_URL"], api_key=os.environ["TRADE_KEY"], ca_file=os.environ["CA_FILE"])

order = {"op": "new", "symbol": "ACME", "account": "green", "side": "buy", "price": 1, "quantity": 1}
with connect() as first, connect() as second:
    feed = second.feed("book", "ACME")
    next(feed)
    waiting = gevent.spawn(next, feed)
    gevent.sleep(0)
    calls = [gevent.spawn(client.submit, order) for client in (first, second) * 20]
    print(sum(call.get()["status"] == "accepted" for call in calls), waiting.get()["type"], asyncio._get_running_loop())

    queue = gevent.queue.Queue()
    reports = first.pipeline(one for one in queue)
    for number in range(3):
        gevent.spawn_later(0.01, queue.put, order)
        print(next(reports)[0], end=" ")
    queue.put(StopIteration)
    with first.session() as session:
        print(list(reports), {session.send(order).result()["status"] for _ in range(9)})
    with gevent.Timeout(0.1, False):
        list(first.feed("trades", "ACME"))
    print(len(first.orders()))
"""

PATCHED_AFTER_FORK = """
import os, raftbook
venue = raftbook.SyncClient(os.environ["RAFTBOOK_URL"], api_key=os.environ["TRADE_KEY"], ca_file=os.environ["CA_FILE"])
if os.fork():
    os.wait()
else:
    from gevent import monkey; monkey.patch_all()
    for _ in range(3):
        print(venue.buy("ACME", 1, price=1, account="green")["status"], flush=True)
os._exit(0)
"""


@pytest.fixture
async def cluster(tmp_path):
    with secure_cluster(tmp_path) as cluster:
        await cluster.start_and_elect()
        async with client_of(cluster) as venue:
            await venue.add_instrument({"symbol": "ACME", "price_decimals": 0, "quantity_decimals": 0})
        yield cluster


def client_of(cluster) -> RaftbookClient:
    return RaftbookClient(cluster.urls.values(), api_key=format_key(ADMIN), ca_file=cluster.config.security.ca_file)


def environment_of(cluster) -> dict[str, str]:
    urls = ",".join(cluster.urls.values()).replace("127.0.0.1", "localhost")  # A name needs a lookup.
    return os.environ | {
        "RAFTBOOK_URL": urls,
        "TRADE_KEY": format_key(TRADE),
        "CA_FILE": cluster.config.security.ca_file,
    }


@contextmanager
def running(cluster, folder: Path, *arguments: str, **options):
    command = [sys.executable, *arguments]
    with subprocess.Popen(command, cwd=folder, env=environment_of(cluster), start_new_session=True, **options) as one:
        try:
            yield one
        finally:
            with suppress(ProcessLookupError):
                os.killpg(one.pid, signal.SIGKILL)


async def test_two_clients_with_their_feeds_pipelines_and_sessions_work_under_gevent(cluster, tmp_path):
    with running(cluster, tmp_path, "-c", UNDER_GEVENT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as program:
        output, _ = await asyncio.to_thread(program.communicate, timeout=DEADLINE_S)
    assert output.decode().splitlines() == ["40 update None", "0 1 2 [] {'accepted'}", "52"]


async def test_a_client_that_was_made_before_gevent_has_patched_python_works_over_tls(cluster, tmp_path):
    with running(cluster, tmp_path, "-W", "ignore", "-c", PATCHED_AFTER_FORK, stdout=subprocess.PIPE) as program:
        output, _ = await asyncio.to_thread(program.communicate, timeout=DEADLINE_S)
    assert output.split() == [b"accepted"] * 3


@pytest.mark.long
@pytest.mark.parametrize(
    "preload", [[], ["--preload"], ["--preload", "--env", "NO_CALL=1"]], ids=["plain", "preload", "preload, no call"]
)
@pytest.mark.parametrize("kind", ["sync", "gthread", "gevent"])
async def test_each_order_is_there_once_after_kills_and_repeated_requests(cluster, tmp_path, kind, preload):
    (view,) = re.findall(r"```python\n(.*?)```", (PROJECT_FOLDER / "docs/back-end.md").read_text(), re.DOTALL)
    (tmp_path / "views.py").write_text(view)
    (tmp_path / "shop.py").write_text(SITE)
    (tmp_path / "queue").mkdir()
    order_ids, workers = {}, set()

    async def buy(user: int, name: UUID) -> int | None:
        with suppress(httpx2.TransportError):
            form, headers = {"quantity": 1, "price": 1}, {"User": str(user)}
            answer = await http.post(f"{url}/buy/ACME/{name}", data=form, headers=headers)
            if answer.status_code not in (503, 504):
                workers.add(int(answer.raise_for_status().headers["Worker"]))
                return answer.json()["order_id"]
        return None

    async def shop(user: int) -> None:
        for name in (UUID(int=number) for number in range(ORDERS_EACH)):
            tries = (until(partial(buy, user, name), "an answer", deadline_s=DEADLINE_S) for _ in range(2))
            (order_ids[str(user), str(name)],) = set(await asyncio.gather(*tries))

    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        url, descriptor = f"http://127.0.0.1:{listener.getsockname()[1]}", listener.fileno()
        run = partial(running, cluster, tmp_path)
        threads = 4 if kind == "gthread" else 1
        gunicorn = f"-m gunicorn shop -b fd://{descriptor} -w 3 --no-control-socket -k {kind} --threads {threads}"
        stack.enter_context(run(*gunicorn.split(), *preload, pass_fds=[descriptor]))
        stack.enter_context(run("-m", "celery", "--app=shop.jobs", "worker", "--pool=prefork", "--concurrency=2"))
        async with httpx2.AsyncClient(timeout=DEADLINE_S, trust_env=False) as http, client_of(cluster) as venue:
            async with asyncio.TaskGroup() as tasks:
                with run("-c", SEND_JOBS) as sending:
                    assert await asyncio.to_thread(sending.wait, DEADLINE_S) == 0
                for user in range(USERS):
                    tasks.create_task(shop(user))
                await until(lambda: len(order_ids) > USERS, deadline_s=DEADLINE_S)
                cluster.kill(await cluster.wait_for_leader(deadline_s=DEADLINE_S))
                os.kill(min(workers), signal.SIGKILL)
                assert len(order_ids) < USERS * ORDERS_EACH

            async def all_jobs_have_run() -> bool:
                return len(await venue.orders(account="jobs")) >= ORDERS_EACH

            await until(all_jobs_have_run, deadline_s=DEADLINE_S)
            orders = await venue.orders(status="all", consistency="linearizable")
    of_jobs = sorted(int(one["client_order_id"]) for one in orders if one["account"] == "jobs")
    of_users = [
        ((one["account"], one["client_order_id"]), one["order_id"]) for one in orders if one["account"] != "jobs"
    ]
    assert (of_jobs, sorted(of_users)) == (list(range(ORDERS_EACH)), sorted(order_ids.items()))
    assert len(order_ids) == USERS * ORDERS_EACH
