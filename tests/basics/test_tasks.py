"""No task ends unseen, even if somebody keeps it."""

import asyncio
import subprocess
import sys

from raftbook.basics.tasks import guarded, lasting


async def fail():
    raise KeyError


async def test_the_error_of_a_lasting_task_reaches_the_handler_that_halts_a_node():
    seen = asyncio.Queue()
    asyncio.get_running_loop().set_exception_handler(lambda _, context: seen.put_nowait(context))
    task = lasting(fail(), "dial n2")
    await asyncio.wait([task])
    assert seen.get_nowait() == {"message": "the task 'dial n2' has failed", "exception": task.exception()}


async def test_only_a_failed_task_of_a_connection_ends_that_connection():
    errors = []
    tasks = [guarded(work, errors.append) for work in (fail(), asyncio.sleep(0), asyncio.Event().wait())]
    await asyncio.wait(tasks[:2])
    tasks[2].cancel()
    await asyncio.wait(tasks)
    assert [*map(type, errors)] == [KeyError]


def test_the_old_way_to_throw_keeps_its_exception_if_warnings_are_errors():
    program = "import raftbook; (_ for _ in ()).throw(KeyError, KeyError('kept'), None)"
    ended = subprocess.run([sys.executable, "-W", "error", "-c", program], capture_output=True, text=True, check=False)
    assert ended.stderr.splitlines()[-1] == "KeyError: 'kept'"
