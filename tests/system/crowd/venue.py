"""Three nodes as `raftbook init` writes them, and the shipped HAProxy. They need a network namespace of their own."""

import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER

HOSTS = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3"}
NODE_URLS = [f"https://{host}:8101" for host in HOSTS.values()]
PUBLIC_HOST = "10.0.0.9"
PUBLIC_URL = f"https://{PUBLIC_HOST}"
OUTSIDE = "10.1.0.0/16"
RAFTBOOK = Path(sys.executable).with_name("raftbook")


class CrowdVenue(ExitStack):
    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder, self.ca_file = folder, folder / "certs" / "ca.pem"
        self.processes: dict[str, subprocess.Popen] = {}

    def start_nodes(self) -> None:
        self.run("ip", "link", "set", "lo", "up")
        self.run("ip", "address", "add", f"{PUBLIC_HOST}/8", "dev", "lo")
        self.run(RAFTBOOK, "init", ".", *(f"--host={host}" for host in HOSTS.values()))
        config = self.folder / "raftbook.toml"
        security = f'[security]\ntrusted_proxies = ["10.0.0.0/24"]\nallowed_origins = ["{PUBLIC_URL}"]\n'
        config.write_text(config.read_text().replace("[security]\n", security))
        for name in HOSTS:
            self.start(
                name,
                RAFTBOOK,
                "node",
                "start",
                f"--config={config}",
                f"--id={name}",
                f"--data-dir={self.folder / name}",
            )

    def hide_behind_proxy(self) -> None:
        self.run("iptables", "-w", "-A", "INPUT", "-s", OUTSIDE, "-p", "tcp", "--dport", "8101", "-j", "DROP")
        self.run(RAFTBOOK, "certs", "node", "public", f"--host={PUBLIC_HOST}")
        certs, config = self.ca_file.parent, self.folder / "haproxy.cfg"
        (certs / "exchange.pem").write_text((certs / "public.pem").read_text() + (certs / "public.key").read_text())
        text = re.sub(r"(?m)^ *(log|user|group) .*\n", "", (PROJECT_FOLDER / "deploy" / "haproxy.cfg").read_text())
        config.write_text(text.replace("/etc/haproxy", str(certs)))
        self.start("haproxy", "haproxy", "-db", "-f", config)

    def connections_of(self, node: str) -> int:
        return len(self.run("ss", "-Htn", "state", "established", "src", f"{HOSTS[node]}:8101").splitlines())

    def run(self, *command: str | Path) -> str:
        return subprocess.check_output(command, cwd=self.folder, text=True)

    def start(self, name: str, *command: str | Path) -> None:
        with (self.folder / f"{name}.log").open("w") as log:
            process = subprocess.Popen(command, cwd=PROJECT_FOLDER, stdout=log, stderr=log)
        self.processes[name] = self.enter_context(process)
        self.callback(process.kill)
