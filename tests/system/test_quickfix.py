"""QuickFIX, unchanged and with validation, against three real nodes. It has the settings of the manual."""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
import tarfile
from collections import Counter
from pathlib import Path

from msgspec.structs import replace

from raftbook.config.cluster import FixConfig
from raftbook.doors.fix.protocol.reports import message_of
from raftbook.trial.local_cluster import free_ports
from tests.support.fix_text import has
from tests.system.stopped_nodes import stop_and_replay
from tests.system.system_cluster import DEADLINE_S

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "raftbook" / "quickfix"
MANUAL = Path(__file__).resolve().parents[2] / "docs" / "fix.md"
ORDER = "35=D|11={}|55=ACME|54={}|38=2|40=2|44=100|59=1"
PAIR = "35=E|66={}|394=3|69=OCO|68=2|73=2|11=p|67=1|55=ACME|54=2|38=1|40=2|44=110|11=s|67=2|55=ACME|54=2|38=1|40=3|99=9"
REQUESTS = (
    (ORDER.format("a", 1), "150=0|11=a"),
    ("35=G|11=b|41=a|55=ACME|54=1|40=2|38=5", "150=5|11=b"),
    (ORDER.format("c", 2), "150=F|11=c"),
    ("35=H|11=b|55=ACME|54=1", "150=I|14=2"),
    ("35=H|11=z|55=ACME|54=1", "103=5"),
    ("35=AF|584=m|585=7", "584=m|911=1"),
    ("35=F|11=d|41=b", "150=4|11=d"),
    ("35=F|11=e|41=b", "35=9|102=1"),
    (ORDER.format("f", 5), "150=8|103=11"),
    ("35=D|11=t|55=ACME|54=2|38=1|40=P|18=a|836=1|211=-150", "150=0|40=P"),
    (PAIR.format("l"), "66=l|11=s"),
    (PAIR.format("k"), "35=N|66=k"),
    ("35=q|11=q|530=7", "35=r|533=3"),
    ("35=AF|584=n|585=7", "584=n|911=0"),
    ("35=x|320=x|559=4", "35=y"),
)


def install() -> tuple[Path, Path]:
    """The driver and the dictionary. Debian's package lacks that, so it comes from QuickFIX's sources for Python."""
    driver, dictionary = CACHE / "driver", CACHE / "FIX44.xml"
    source = Path(__file__).with_name("quickfix_driver.cpp")
    CACHE.mkdir(parents=True, exist_ok=True)
    if not dictionary.exists():
        download = ("download", "--quiet", "--no-deps", "--dest", CACHE, "quickfix==1.16.0")
        subprocess.run([sys.executable, "-m", "pip", *download], check=True)
        with tarfile.open(CACHE / "quickfix-1.16.0.tar.gz") as archive:
            dictionary.write_bytes(archive.extractfile("quickfix-1.16.0/spec/FIX44.xml").read())
    if not driver.exists() or driver.stat().st_mtime < source.stat().st_mtime:
        command = ["g++", "-std=c++14", "-w", source, "-o", driver, "-lquickfix", "-lpthread"]
        assert subprocess.run(command, check=False).returncode == 0, "install g++ and libquickfix-dev"
    return driver, dictionary


async def test_quickfix_trades_while_its_node_is_killed(make_cluster, tmp_path):
    driver, dictionary = install()
    cluster, ports = make_cluster(), free_ports(3)
    nodes = [replace(node, fix_address=f"127.0.0.1:{ports[at]}") for at, node in enumerate(cluster.config.nodes)]
    cluster.config = replace(cluster.config, nodes=tuple(nodes), fix=FixConfig(enabled=True))
    await cluster.start_and_elect()
    settings = re.search(r"```ini\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1].replace("FIX44.xml", str(dictionary))
    (tmp_path / "settings").write_text(re.sub(r"=910(\d)\n", lambda port: f"={ports[int(port[1]) - 1]}\n", settings))
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    process = await asyncio.create_subprocess_exec(driver, "settings", dictionary, cwd=tmp_path, **pipes)
    lines: list[str] = []

    async def ask(requests: list[str], wanted: str) -> None:
        process.stdin.write("".join(f"{request}|\n" for request in requests).encode())
        while True:
            lines.append((await asyncio.wait_for(process.stdout.readline(), DEADLINE_S)).decode())
            assert lines[-1], lines
            assert not has(lines[-1], "sent|35=3"), lines[-1]
            if has(lines[-1], wanted):
                return

    try:
        await ask([], "logon")
        for request, answer in REQUESTS:
            await ask([request], answer)
        serving = max(cluster.node_ids, key=lambda node_id: "FIX logon" in cluster.log_path(node_id).read_text())
        await ask([ORDER.format(f"o{number}", 1 + number % 2) for number in range(200)], "11=o0")
        cluster.kill(serving)
        await ask(["35=q|11=last|530=7"], "35=r|11=last")
        process.stdin.close()
        await asyncio.wait_for(process.wait(), DEADLINE_S)
    finally:
        if process.returncode is None:
            process.kill()
    cluster.start(serving)
    exchange = (await stop_and_replay(cluster))[1][0].state.exchange
    outbox = exchange.sessions.get(1).outbox
    logged = [message_of(outbox.report(number), "alice", exchange.instruments) for number in range(1, outbox.end)]
    got = [line for line in lines if has(line, "got") and not has(line, "150=I") and not has(line, "35=y")]
    assert len(got) == len(logged)
    for line, report in zip(got, logged, strict=True):
        assert has(line, f"35={report.kind}|" + report.body[:-1].replace("\x01", "|"))
    answers = Counter(re.findall(r"\|11=(o\d+)\|.*\|150=[08I]\|", "".join(lines)))
    assert answers == Counter(f"o{number}" for number in range(200))
    assert lines.count("logon|\n") > 1
