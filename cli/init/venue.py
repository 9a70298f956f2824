"""A new venue: the texts of its files, and the commands that start it.

One node runs where `init` ran, and keeps its data in the venue's folder. Several nodes run on other machines, under
deploy/raftbook@.service. Either way, a node has the same data whether a person or systemd starts it.
"""

import json
import os
import re
import shlex
import zlib
from collections.abc import Iterator, Sequence
from ipaddress import ip_address
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from msgspec.structs import replace

from raftbook.basics.child_processes import module_command
from raftbook.cluster.config import cluster
from raftbook.cluster.config.checks import TLS_FILES
from raftbook.cluster.config.cluster import Config, NodeConfig
from raftbook.cluster.config.cluster_file import dumps, parse_config, shipped_configs
from raftbook.formats.json import command_from_fields
from raftbook.security.client_addresses import is_loopback
from raftbook.vocabulary.commands import CreateKey

STAKE: Final = 1_000
SUBSIDY: Final = 3 * STAKE
MAKER_MONEY: Final = 1_000_000
"""The market maker's initial deposit in USD. It is enough for ten open questions with 16 answers each."""

START: Final = "node start --config raftbook.toml"
INSTALL: Final = (
    "python3.15 -m venv /opt/raftbook",
    "/opt/raftbook/bin/pip install --no-deps --require-hashes --requirement requirements.lock",
    "/opt/raftbook/bin/pip install --no-deps .",
    "ln -sf /opt/raftbook/bin/raftbook /usr/local/bin/",
    "install -m644 deploy/*.service /etc/systemd/system/",
    "systemctl daemon-reload",
)
HEADING: Final = """\
# Every node reads this file. It holds no secret.
# Only the first start takes markets, deposits and keys from it. Later, use commands or the page /admin.
"""
COMMENTS: Final = {
    "[cluster]": "All orders and balances are in data_dir. If you move or copy the venue, change this path too.",
    "[[nodes]]": 'Nodes connect to peer_address, and clients to api_address. Behind NAT, set listen_host = "0.0.0.0".',
    "[[instruments]]": "Sample markets. You can change or delete them before the first start.",
    "[[deposits]]": "Play money for `raftbook maker`.",
    "[[keys]]": "The public halves of the API keys.",
    "[limits]": "Without these, a node on loopback would not limit the clients of its proxy.",
    "[ranking]": "Every key may read the ranking. Only results count, so pushing a price up wins nothing.",
    "[security]": "Clients need an API key. Paths are relative to this file.",
}
CADDYFILE: Final = """\
# Caddy gets a certificate for this name, renews it, and passes requests and WebSockets to the node.
{origin} {{
	reverse_proxy 127.0.0.1:{port} {{
		transport http {{
			# Less than the node's keep_alive_timeout_s, so that no order meets a closing connection.
			keepalive 60s
		}}
	}}
}}
"""
UNIT: Final = """\
[Unit]
Description=raftbook: {role} of {name}
After=network-online.target
Wants=network-online.target
RequiresMountsFor={data}
StartLimitIntervalSec=0

[Service]
User={user}
WorkingDirectory={folder}/
# systemd refuses some characters in the path of a program, and env does not.
ExecStart=:/usr/bin/env {python} {arguments}
{settings}
Restart=on-failure
RestartSec=5
# The command line or the data are wrong. A restart would not help.
RestartPreventExitStatus=2 70
LimitCORE=0
UMask=0077
NoNewPrivileges=yes

[Install]
WantedBy=multi-user.target
"""
UNIT_SETTINGS: Final = {
    "node": "Type=notify\nTimeoutStartSec=infinity\nWatchdogSec=30\nLimitNOFILE=65536\nOOMPolicy=continue",
    "maker": "SuccessExitStatus=143",
}


class Venue(NamedTuple):
    """The settings of a new venue.

    `folder` is absolute, `source` is a shipped configuration, `origin` the public URL.
    """

    folder: Path
    source: str
    hosts: Sequence[str]
    origin: str | None
    port: int
    peer_port: int

    @property
    def name(self) -> str:
        return "-".join(re.findall(r"[A-Za-z0-9]+", self.folder.name))[:64] or "venue"

    @property
    def runs_here(self) -> bool:
        return len(self.hosts) <= 1

    @property
    def has_maker(self) -> bool:
        return self.source == "prediction"

    @property
    def nodes(self) -> tuple[NodeConfig, ...]:
        return tuple(self._node(f"n{number}", host) for number, host in enumerate(self.hosts or ["127.0.0.1"], 1))

    def _node(self, node_id: str, host: str) -> NodeConfig:
        # A machine often resolves its own name to a loopback address, where nobody else would reach the node.
        listen_host = "0.0.0.0" if is_name(host) and not is_loopback(host) else None  # noqa: S104
        host = f"[{host}]" if ":" in host else host
        return NodeConfig(
            id=node_id,
            peer_address=f"{host}:{self.peer_port}",
            api_address=f"{host}:{self.port}",
            listen_host=listen_host,
        )

    @property
    def urls(self) -> list[str]:
        return [f"{'https' if self.hosts else 'http'}://{node.api_address}" for node in self.nodes]

    @property
    def _access(self) -> str:
        return f"--url {shlex.quote(','.join(self.urls))}" + (" --ca-file certs/ca.pem" if self.hosts else "")

    @property
    def _maker(self) -> str:
        return f"maker --all --subsidy {SUBSIDY} --account maker --api-key @maker.key {self._access}"

    def configuration(self, keys: Sequence[CreateKey]) -> str:
        """Returns the text of raftbook.toml."""
        shipped = parse_config(shipped_configs()[self.source].read_text("utf-8"), file=self.source, environ={})
        data_dir = str(self.folder / "data") if self.runs_here else "/var/lib/raftbook"
        config = Config(
            cluster=cluster.ClusterConfig(name=self.name, data_dir=data_dir, require_data_dir=self.runs_here),
            nodes=self.nodes,
            assets=shipped.assets,
            instruments=shipped.instruments,
            questions=shipped.questions,
            schedules=shipped.schedules,
            keys=tuple(keys),
            security=replace(cluster.SecurityConfig(require_keys=True), **(TLS_FILES if self.hosts else {})),
        )
        # Let the node sign certificates, so that other nodes can join. The CA's private key is in the venue's folder
        # anyway.
        if self.hosts and self.runs_here:
            config = replace(config, security=replace(config.security, ca_key_file="certs/ca.key"))
        if self.origin is not None:
            security = replace(config.security, trusted_proxies=("127.0.0.1",), allowed_origins=(self.origin,))
            limits = cluster.LimitsConfig(
                key_requests_per_s=cluster.DEFAULT_KEY_REQUESTS_PER_S,
                address_requests_per_s=cluster.DEFAULT_ADDRESS_REQUESTS_PER_S,
            )
            config = replace(config, security=security, limits=limits)
        if self.has_maker:
            money = {"account": "maker", "asset": "USD", "amount": str(MAKER_MONEY), "reference": "init"}
            ranking = cluster.RankingConfig(enabled=True, settled=True, without=("maker",))
            config = replace(config, deposits=(command_from_fields("deposit", money),), ranking=ranking)
        text = f"{HEADING}\n{dumps(config)}"
        for header, comment in COMMENTS.items():
            text = text.replace(f"\n{header}\n", f"\n# {comment}\n{header}\n", 1)
        return text

    def service_files(self) -> dict[str, str]:
        """Returns the files for systemd and Caddy, by name."""
        caddy = {"Caddyfile": CADDYFILE.format(origin=self.origin, port=self.port)} if self.origin else {}
        return self._units() | caddy if self.runs_here else {}

    def _units(self) -> dict[str, str]:
        programs = {"node": START} | ({"maker": self._maker} if self.has_maker else {})
        program, *options = module_command("raftbook")
        python = " ".join([json.dumps(program, ensure_ascii=False), *options])
        shared = {"name": self.name, "user": os.getuid(), "folder": self.folder, "python": python}
        shared["data"] = json.dumps(str(self.folder / "data"), ensure_ascii=False)
        path_hash = zlib.crc32(bytes(self.folder)) >> 8  # Two venues may have folders of the same name.
        return {
            f"raftbook-{self.name}-{path_hash:06x}-{role}.service": UNIT.format(
                role=role, arguments=arguments, settings=UNIT_SETTINGS[role], **shared
            ).replace("%", "%%")
            for role, arguments in programs.items()
        }

    def next_steps(self) -> Iterator[tuple[str, Sequence[str]]]:
        """Yields each step's sentence and its commands."""
        admin = f"--api-key @admin.key {self._access}"
        yield "In each terminal, go to the venue's folder", [f"cd {shlex.quote(str(self.folder))}"]
        if self.runs_here:
            yield "Start the node on this machine, and leave it running", [f"raftbook {START}"]
        else:
            yield "Install raftbook and its unit on each host, as root in a clone of its repository", INSTALL
            yield "From here, give each host its own files. Its node starts now and at each boot", self._deliveries()
        yield "Check the venue", [f"raftbook cluster status {admin}"]
        if not self.runs_here:
            copy = "ssh root@{} 'cat > /etc/raftbook/raftbook.toml && systemctl restart raftbook@{}' < raftbook.toml"
            yield (
                'Add the cluster id that it shows to [cluster] in raftbook.toml, as id = "…". Then update each host',
                [copy.format(node.api.host, node.id) for node in self.nodes],
            )
        if self.origin is not None:
            port = urlsplit(self.origin).port or 443
            caddy = ["apt-get install caddy", "tee -a /etc/caddy/Caddyfile < Caddyfile", "systemctl restart caddy"]
            yield (
                f"Serve the public name. It must lead here, with ports 80 and {port}",
                [f"sudo {one}" for one in caddy],
            )
        if self.has_maker:
            cards = f"raftbook account import people.csv --deposit {STAKE}USD {admin}"
            page = f" --page-url {self.origin}" if self.origin else ""
            yield "Make cards from your list of people", [cards + page]
            unit = "" if self.runs_here else ". docs/maker.md has its unit for a host"
            yield f"Start the maker, and leave it running{unit}", [f"raftbook {self._maker}"]
        if self.runs_here:
            units = " ".join(self._units())
            commands = [f"sudo cp -i {units} /etc/systemd/system/", f"sudo systemctl enable --now {units}"]
            yield "To survive a reboot, stop raftbook with Ctrl-C, and let systemd run it with the same data", commands

    def _deliveries(self) -> list[str]:
        """Returns a command for each host that installs its files.

        Its `mkdir` fails if the host has a venue already.
        """
        return [
            f"tar -cf - raftbook.toml certs/ca.pem certs/{node.id}.pem certs/{node.id}.key | ssh root@{node.api.host} "
            f"'mkdir -m755 /etc/raftbook && tar -xof - -C /etc/raftbook && systemctl enable --now raftbook@{node.id}'"
            for node in self.nodes
        ]


def is_name(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return True
    return False
