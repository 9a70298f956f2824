"""`make test-deploy`: an operator does what the manual says, on machines with systemd.

Commands are those of the pages, with the ids, addresses and keys of this run. What a page says in words, such as
"copy these files", is done here. So are the failures and the checks.
"""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import textwrap
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.deploy.installations import Installations, last_release, pip_variables, this_checkout, unpack
from tests.deploy.machines import DEADLINE_S, PROGRAMS
from tests.deploy.manual import Manual
from tests.support.releases import RELEASED_LEVEL

if TYPE_CHECKING:
    from tests.deploy.machines import Machine, Switch

FOLDER: Final = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "raftbook" / "deploy"
FOUNDERS: Final = ("n1", "n2", "n3")
ADMIN_KEY: Final = "rb_admin_122d13ee627eea58_…"
PUBLIC_NAME: Final = "n5.example.com"

TRADER: Final = """
import os, time, raftbook

urls, ca_file = os.environ["RAFTBOOK_URL"], os.environ["RAFTBOOK_CA_FILE"]
key = open("admin.key").read().strip()  # Only the command line reads @admin.key.
with raftbook.connect(urls.split(","), api_key=key, ca_file=ca_file) as exchange:
    while not os.path.exists("enough"):
        report = exchange.buy("ACME", 1, price="1", account="carol")
        assert report["status"] == "accepted", report
        print(report["order"]["order_id"], flush=True)
        time.sleep(0.5)
"""

TRANSLATION: Final = """
table ip nat {
    chain in { type nat hook prerouting priority dstnat; ip daddr 10.0.0.105 dnat to 10.0.0.5; }
    chain out { type nat hook postrouting priority srcnat; ip daddr 10.0.0.5 masquerade; }
}
"""


def say(text: str) -> None:
    print(text, flush=True)


class Operator:
    """Has a machine of its own, the `desk`, and the machines of a cluster. New machines get the disk of `layers`."""

    def __init__(self, manual: Manual, network: Switch, layers: list[Path]) -> None:
        self.manual, self.network, self.layers = manual, network, layers
        self.nodes: dict[str, Machine] = {}
        self.desk = self.new_machine("desk", "10.0.0.100")
        self.admin_key = self.exports = ""
        self.trades = 0

    def new_machine(self, name: str, address: str) -> Machine:
        """Its /etc/hosts is as Debian's installer writes it, and knows the one public name."""
        machine = self.network.add(name, address, self.layers)
        own = f"{name}.example.com"
        other = "" if own == PUBLIC_NAME else f"10.0.0.105 {PUBLIC_NAME}\n"
        machine.write("/etc/hosts", f"127.0.0.1 localhost\n127.0.1.1 {own} {name}\n{other}")
        return machine

    def follow(self, machine: Machine, block: str, changes: dict[str, str] | None = None) -> str:
        """Executes a block of the manual, and returns its output."""
        return self.execute(machine, self.manual.block(block, changes))

    def execute(self, machine: Machine, commands: str) -> str:
        shown = re.sub(r"(rb_[a-z]+_)\S+", r"\1…", re.sub(r" +# .*", "", commands.rstrip()))
        say(textwrap.indent(shown, f"  {machine.name:>5}# "))
        return machine.run(f"{self.exports if machine is self.desk else ''}\n{commands}").decode()

    def ask(self, command: str) -> Any:
        return json.loads(self.desk.run(f"{self.exports}\nraftbook {command}"))

    def unit(self, node_id: str, name: str) -> str:
        return self.nodes[node_id].run(f"systemctl show --value -p {name} raftbook@{node_id}").decode().strip()

    def warnings(self, node_id: str) -> str:
        return self.nodes[node_id].run(self.manual.block("warnings", {"n1": node_id})).decode()

    def wait_for_warning(self, node_id: str, words: str) -> None:
        self.nodes[node_id].wait_until(f"[[ $({self.manual.block('warnings', {'n1': node_id})}) == *'{words}'* ]]")
        say(f"  ok: `journalctl -p warning` on {node_id} has '{words}'")

    def wait_until_ready(self) -> None:
        for node_id, machine in self.nodes.items():
            host = PUBLIC_NAME if node_id == "n5" else machine.address
            self.desk.wait_until(f"curl -sf --max-time 5 --cacert certs/ca.pem https://{host}:8101/readyz")

    def check(self, voters: tuple[str, ...] | None = None) -> None:
        """Every node runs under its unit, is ready and trades. All have the same book, and every trade so far."""
        self.wait_until_ready()
        for node_id, machine in self.nodes.items():
            assert self.unit(node_id, "ActiveState") == "active"
            machine.run('[ -z "$(find /var/lib/raftbook/ -user root)" ]')
        self.desk.run(self.exports + self.manual.block("trade"))
        self.trades += 1
        self.desk.wait_until(f"{self.exports}\nraftbook verify")
        nodes = self.ask("cluster status")["nodes"]
        assert {node["id"] for node in nodes if node["reachable"]} == set(self.nodes), nodes
        assert {node["id"] for node in nodes if node["role"] in ("leader", "follower")} == set(voters or self.nodes), (
            nodes
        )
        trades = self.ask("trades ACME")
        assert len(trades) == self.trades, trades
        say(f"  ok: {', '.join(sorted(self.nodes))} ready under the unit, with the same book and {self.trades} trades")

    def start_founder(self, node_id: str, changes: dict[str, str] | None = None) -> None:
        """The machines have no ssh, so this joins the two ends of the manual's pipe."""
        self.nodes[node_id] = machine = self.new_machine(node_id, f"10.0.0.{node_id[1]}")
        block = self.manual.block("start", {**(changes or {}), "n1": node_id})
        here, there = block.split(" | ssh root@10.0.0.1 ")
        say(f"  {machine.name:>5}# {shlex.split(there)[-1]}")
        machine.run(f"sh -c {there}", given=self.desk.run(here))

    def connect(self) -> None:
        self.admin_key = self.desk.run("cat admin.key").decode().strip()
        connect = self.manual.block("connect")
        self.exports = "".join(re.findall(r"^export .*\n", connect, re.MULTILINE))

    def set_up(self) -> None:
        """Set-up and orders"""
        self.follow(self.desk, "init")
        self.connect()
        self.start_founder("n1")
        self.wait_for_warning("n1", "peer_not_connected")
        assert "node started" not in self.warnings("n1")
        alone = self.desk.attempt(f"{self.exports}\nraftbook cluster status").stderr.decode()
        assert "start the other nodes" in alone, alone
        say(f"  ok: with one node of three, `cluster status` says: {alone.strip()}")
        self.start_founder("n2")
        self.start_founder("n3")
        self.wait_until_ready()
        self.follow(self.desk, "connect")
        self.follow(self.desk, "trade")
        self.trades += 1
        key = json.loads(self.follow(self.desk, "key of a trader"))["key"]
        assert len(self.ask(f"fills --account alice --api-key {key}")) == 1
        self.check()

    def kill(self) -> None:
        """A killed node"""
        self.nodes["n2"].run(f"kill -KILL {self.unit('n2', 'MainPID')}")
        self.check()
        assert self.unit("n2", "NRestarts") == "1"

    def hang(self) -> None:
        """Two nodes that hang; the third has no majority meanwhile"""
        before = {node_id: self.unit(node_id, "MainPID") for node_id in FOUNDERS}
        for node_id in ("n1", "n3"):
            self.nodes[node_id].run(f"kill -STOP {before[node_id]}")
        for node_id in ("n1", "n3"):
            self.wait_for_warning(node_id, "Watchdog timeout")
        self.check()
        assert [node_id for node_id in FOUNDERS if self.unit(node_id, "MainPID") == before[node_id]] == ["n2"]

    def reboot(self) -> None:
        """A reboot of each machine; the network of n3 comes late"""
        self.nodes["n1"].reboot()
        self.nodes["n2"].reboot()
        late = self.nodes["n3"]
        late.remove_address(late.address)
        late.reboot()
        self.wait_for_warning("n3", "cannot listen")
        late.wait_until("(( $(systemctl show --value -p NRestarts raftbook@n3) > 6 ))")
        say("  ok: the unit of n3 has failed 7 times, and tries again")
        late.add_address(late.address)
        self.check()

    def rebuild(self) -> None:
        """Damaged files"""
        damage = "printf damage | dd of=$(ls /var/lib/raftbook/n3/log-* | head -1) bs=1 seek=200 conv=notrunc"
        self.nodes["n3"].run(f"systemctl stop raftbook@n3; {damage}; ! systemctl start raftbook@n3")
        self.wait_for_warning("n3", "raftbook node rebuild")
        self.follow(self.nodes["n3"], "rebuild")
        self.check()

    def joining(self, node_id: str, options: str = "") -> str:
        token = json.loads(self.follow(self.desk, "token"))["token"]
        changes = {"raftbook@n4": f"raftbook@{node_id}", "--data-dir": f"{options}--data-dir"}
        return self.manual.block("join", {**changes, "rb_join_122d13ee627eea58_…": token})

    def join(self) -> None:
        """A node joins"""
        signer = self.nodes["n1"]
        self.desk.copy_to(signer, "certs/ca.key")
        config = self.desk.run("cat raftbook.toml").decode().replace("[security]\n", self.manual.block("key of the CA"))
        signer.write("/etc/raftbook/raftbook.toml", config)
        self.execute(signer, "mv certs/ca.key /etc/raftbook/certs/")
        unpack(signer, this_checkout())
        self.execute(signer, "cd clone\n" + self.manual.block("drop-in for the key of the CA"))
        self.check()
        self.nodes["n4"] = self.new_machine("n4", "10.0.0.4")
        self.execute(self.nodes["n4"], self.joining("n4"))
        self.check(voters=FOUNDERS)

    def join_behind_nat(self) -> None:
        """A node joins behind NAT, under a name that its own machine resolves to 127.0.1.1"""
        router = self.new_machine("nat", "10.0.0.105")
        router.enable_forwarding()
        router.run("nft -f -", given=TRANSLATION.encode())
        self.nodes["n5"] = machine = self.new_machine("n5", "10.0.0.5")
        addresses = f"--peer-address {PUBLIC_NAME}:7101 --api-address {PUBLIC_NAME}:8101 "
        self.execute(machine, self.joining("n5", f"{addresses}--listen-host 0.0.0.0 "))
        self.check(voters=FOUNDERS)
        for node_id in ("n4", "n5"):
            self.follow(self.desk, "promote", {"n4": node_id})
        self.check()

    def remove(self) -> None:
        """Removed nodes stay stopped"""
        for node_id in ("n5", "n4"):
            self.follow(self.desk, "remove", {"n3": node_id})
            self.nodes[node_id].wait_until(f"systemctl is-failed raftbook@{node_id}")
            assert self.unit(node_id, "ExecMainStatus") == "70"
            self.wait_for_warning(node_id, "node_removed")
            self.nodes.pop(node_id).destroy()
        self.check()

    def replace(self) -> None:
        """A replaced machine, with another address"""
        self.nodes["n3"].destroy()
        self.nodes["n3"] = machine = self.new_machine("n3", "10.0.0.13")
        self.desk.copy_to(machine, "certs/ca.pem")
        self.follow(machine, "replace", {ADMIN_KEY: self.admin_key})
        self.check()

    def renew(self) -> None:
        """A renewed certificate, of a founder and of a node that has joined"""
        for node_id in ("n1", "n3"):
            machine, file = self.nodes[node_id], f"certs/{node_id}.pem"
            if node_id == "n3":
                self.desk.write(file, machine.run(f"cat /etc/raftbook/{file}").decode())
            served = (
                f'python3 -c \'import ssl; print(ssl.get_server_certificate(("{machine.address}", 8101)), end="")\''
            )
            before = self.desk.run(served)
            self.follow(self.desk, "renew", {"n1": node_id})
            self.desk.copy_to(machine, file)
            self.follow(machine, "use the certificate", {"n1": node_id})
            self.check()
            assert before != self.desk.run(served) == self.desk.run(f"cat {file}")
            say(f"  ok: {node_id} shows the new certificate")

    def copy_history(self) -> None:
        """The copier"""
        key = json.loads(self.follow(self.desk, "key of the copier"))["key"]
        machine = self.new_machine("copy", "10.0.0.50")
        self.desk.copy_to(machine, "certs/ca.pem")
        self.follow(machine, "follow", {"rb_read_5c0e61f2a7d94b38_…": key})
        query = "import sqlite3, sys; print(*sqlite3.connect(sys.argv[1], uri=True).execute(sys.argv[2]).fetchone())"
        count = f"python3 -c '{query}' file:/var/lib/raftbook-follow/venue.sqlite?mode=ro 'SELECT count(*) FROM trades'"
        machine.wait_until(f"[ $({count}) = {self.trades} ]")
        machine.reboot()
        self.check()
        machine.wait_until(f"[ $({count}) = {self.trades} ]")
        say(f"  ok: after a reboot of the copier's machine, the copy has {self.trades} trades")
        machine.destroy()

    def restore(self) -> None:
        """Backup and restore: n1 keeps its machine, and the others get new ones"""
        assert json.loads(self.follow(self.nodes["n3"], "backup"))["is_up_to_date"]
        self.nodes["n3"].copy_to(self.desk, "monday")
        self.desk.run(self.exports + self.manual.block("trade"))  # The restore undoes this trade.
        self.nodes["n1"].run("systemctl stop raftbook@n1; mv /var/lib/raftbook/n1 lost")
        for node_id in ("n2", "n3"):
            self.nodes[node_id].destroy()
        self.execute(self.desk, "rm certs/n3.*\nraftbook certs node n3 --host 10.0.0.3")
        for node_id in ("n2", "n3"):
            self.start_founder(node_id, {" && systemctl enable --now raftbook@n1": ""})
        for node_id, machine in self.nodes.items():
            self.desk.copy_to(machine, "monday")
            self.follow(machine, "restore", {"n1": node_id})
        self.check()

    def recover(self) -> None:
        """The disks of a majority are lost"""
        for node_id in ("n2", "n3"):
            self.nodes.pop(node_id).destroy()
        self.follow(self.nodes["n1"], "recover")
        self.wait_until_ready()
        for node_id in ("n2", "n3"):
            self.follow(self.desk, "remove", {"n3": node_id})
        self.check()

    def upgrade(self) -> None:
        """A rolling upgrade from the last release, while a program of that release trades"""
        with tempfile.TemporaryDirectory() as folder:
            init = f"{shlex.quote(sys.executable)} -m {self.manual.block('init').strip()} > /dev/null && tar -c *"
            self.desk.run("tar -x", given=subprocess.check_output(["sh", "-c", init], cwd=folder))
        self.connect()
        for node_id in FOUNDERS:
            self.start_founder(node_id)
        self.check()
        status = self.ask("cluster status")
        assert status["feature_level"] == RELEASED_LEVEL
        self.desk.write("trader.py", TRADER)
        trading = "(/opt/raftbook/bin/python trader.py > accepted && touch done || touch failed) &> trader.log &"
        self.desk.run(self.exports + trading)
        self.desk.wait_until("[ -s accepted ]")
        for node_id in sorted(FOUNDERS, key=lambda node_id: node_id == status["leader"]):
            machine = self.nodes[node_id]
            self.follow(machine, "stop", {"n1": node_id})
            assert self.unit(node_id, "ExecMainStatus") == "0"
            self.install(machine)
            self.follow(machine, "start again", {"n1": node_id, "10.0.0.1": machine.address})
        self.desk.run("touch enough")
        self.desk.wait_until("[ -e done -o -e failed ]")
        accepted = self.desk.run("cat trader.log >&2; [ -e done ]; cat accepted").decode().split()
        self.install(self.desk)
        self.follow(self.desk, "raise the level")
        assert self.ask("cluster status")["feature_level"] == NEWEST_LEVEL
        self.check()
        assert [str(order["order_id"]) for order in self.ask("orders --account carol")] == accepted
        say(f"  ok: feature level {NEWEST_LEVEL}; the program's {len(accepted)} orders are in the book, once each")

    def install(self, machine: Machine) -> None:
        unpack(machine, this_checkout())
        commands = self.manual.block("install")
        say(textwrap.indent(commands.rstrip(), f"  {machine.name:>5}# "))
        machine.run(f"cd clone\n{commands}", variables=pip_variables("0"), timeout_s=3 * DEADLINE_S)


THIS_RELEASE: Final = (
    *(Operator.set_up, Operator.kill, Operator.hang, Operator.reboot, Operator.rebuild),
    *(Operator.join, Operator.join_behind_nat, Operator.remove, Operator.replace),
    *(Operator.renew, Operator.copy_history, Operator.restore, Operator.recover),
)


def main() -> None:
    missing = [package for program, package in PROGRAMS.items() if shutil.which(program) is None]
    if os.geteuid() != 0 or missing:
        sys.exit(f"This test needs root, and these packages of Debian: {' '.join(PROGRAMS.values())}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # The machines are destroyed on the way out.
    manual, installations, started = Manual(), Installations(FOLDER), time.monotonic()
    compiled = os.environ.get("RAFTBOOK_COMPILED", "1")
    say(f"This checkout is installed with RAFTBOOK_COMPILED={compiled}. The upgrade compiles neither release.")
    install = manual.block("install")
    for layers, steps in (
        (installations.layers("this", this_checkout(), install, compiled), THIS_RELEASE),
        (installations.layers("last", last_release(), install, "0"), (Operator.upgrade,)),
    ):
        with installations.network() as network:
            operator = Operator(manual, network, layers)
            for step in steps:
                say(f"\n{step.__doc__} (at {time.monotonic() - started:.0f} s)")
                try:
                    step(operator)
                except Exception:
                    for machine in network.machines:
                        if machine.is_running:
                            journal = machine.attempt("journalctl -u 'raftbook*' -n 12 -o cat").stdout.decode()
                            say(f"---- the journal of {machine.name}\n{journal}")
                    raise
    assert not manual.unused, f"no step executes these blocks: {manual.unused}"
    say(f"\nPassed in {time.monotonic() - started:.0f} s, with all {len(manual.blocks)} marked blocks of the manual.")


if __name__ == "__main__":
    main()
