import runpy
import socket
import threading
from pathlib import Path
from types import SimpleNamespace

import httpx2
import pytest
import uvicorn

FOLDER = Path(__file__).parent


@pytest.fixture(scope="session")
def raftbook_sandbox_options():
    return {"config": FOLDER / "venue.toml", "play_money": False}


@pytest.fixture
def start_worker(raftbook_sandbox, tmp_path, monkeypatch):
    """Starts the app in a thread, on a free port. All workers of a test share one database."""
    monkeypatch.setenv("RAFTBOOK_URL", raftbook_sandbox.url)
    monkeypatch.setenv("DATABASE", str(tmp_path / "marketplace.sqlite"))
    started = []

    def start():
        worker = SimpleNamespace()

        def load():  # It runs in the server's thread, as SQLite demands.
            worker.__dict__.update(runpy.run_path(str(FOLDER / "app.py")))
            return worker.app

        listener = socket.create_server(("127.0.0.1", 0))
        server = uvicorn.Server(uvicorn.Config(load, factory=True, log_config=None, timeout_graceful_shutdown=1))
        thread = threading.Thread(target=server.run, args=[[listener]])
        thread.start()
        worker.http = httpx2.Client(base_url=f"http://127.0.0.1:{listener.getsockname()[1]}", timeout=60)
        started.append((server, thread, worker.http))
        worker.http.get("/items").raise_for_status()
        return worker

    yield start
    for server, thread, http in started:
        http.close()
        server.should_exit = True
        thread.join()


@pytest.fixture
def worker(start_worker):
    return start_worker()
