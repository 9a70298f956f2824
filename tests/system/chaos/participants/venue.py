"""Three nodes as the manual sets them up, with TLS, keys and money, and the instances of the participants."""

import socket
import subprocess
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from msgspec.structs import replace

from raftbook.basics.listening import free_ports
from raftbook.client import RaftbookClient
from raftbook.errors import RaftbookError
from raftbook.extras.local_cluster import peer_routes
from raftbook.extras.local_cluster.local_cluster import ACME, funded_market
from raftbook.extras.local_cluster.tcp_proxy import TcpProxy
from raftbook.security.signing import format_key
from raftbook.vocabulary.types import MOST_ACCOUNTS_OF_KEY, Number, Role
from tests.support.api_keys import creation_of, key_of
from tests.support.certificates import make_certificates, security_of
from tests.support.haproxy import behind_haproxy
from tests.support.waiting import until
from tests.system.chaos.chaos_cluster import ChaosCluster
from tests.system.chaos.participants.makers import SYMBOLS
from tests.system.chaos.participants.plans import OPERATOR
from tests.system.chaos.participants.program import HALTED_SYMBOL, Access
from tests.system.chaos.schedule import LEADER, FaultKind
from tests.system.system_cluster import DEADLINE_S

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Collection, Iterator
    from pathlib import Path

    from tests.support.earlier_release import EarlierRelease
    from tests.system.chaos.capabilities import Capabilities
    from tests.system.chaos.participants.plans import Plan
    from tests.system.chaos.participants.program import Trader

HOUSE: Final = "house"
FAR_DELAY_S: Final = 0.075
"""Each way, between the nodes and also between them and the participants."""


@contextmanager
def silent_port() -> Iterator[int]:
    """Yields a port whose packets Linux drops, since its queue of connections is full. This needs no packet filter."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as server, socket.create_connection(server.getsockname()):
        yield server.getsockname()[1]


class ClusterWithInstances(ChaosCluster):
    """An instance is started, stopped and cut off by its name, as a node is. Its traders share its key."""

    def __init__(
        self, folder: Path, plan: Plan, capabilities: Capabilities, release: EarlierRelease, *, node_count: int = 3
    ) -> None:
        plain_disks = capabilities._replace(lacking_mount="not needed")
        if all(fault.kind is not FaultKind.WRONG_CLOCK for fault in plan.faults):
            plain_disks = plain_disks._replace(lacking_compiler="not needed")
        super().__init__(folder, node_count=node_count, capabilities=plain_disks, witness=None)
        self.plan, self.release = plan, release
        self._delay_s = FAR_DELAY_S if plan.network == "150 ms" else 0.0
        for proxy in self.network.proxies.values():
            proxy.delay_s = self._delay_s
        accounts: dict[str, list[str]] = {}
        for trader in plan.traders:
            accounts.setdefault(trader.instance or trader.account, []).append(trader.account)
        accounts |= {name: ["*"] for name, own in accounts.items() if len(own) > MOST_ACCOUNTS_OF_KEY}
        accounts |= {OPERATOR: ["*"], "monitor": ["*"]}
        roles = {OPERATOR: Role.ADMIN, "monitor": Role.READ}
        keys = {name: key_of(roles.get(name, Role.TRADE), f"key{number:06}") for number, name in enumerate(accounts)}
        self.keys = {name: format_key(key) for name, key in keys.items()}
        self.read_key, self.admin_key, self.probe_account = self.keys["monitor"], self.keys[OPERATOR], HOUSE
        market = funded_market([HOUSE, *(trader.account for trader in plan.traders)])
        (shares,) = market["instruments"]
        quoted = [shares._replace(symbol=SYMBOLS[one.account]) for one in plan.traders if one.account in SYMBOLS]
        self.config = replace(
            self.config,
            security=security_of(folder / "certs", self.node_ids),
            keys=tuple(creation_of(key, *accounts[name]) for name, key in keys.items()),
            instruments=(shares, *quoted, ACME._replace(symbol=HALTED_SYMBOL)),
            deposits=tuple(deposit._replace(amount=Number(10**10, 0)) for deposit in market["deposits"]),
        )
        self._silenced: dict[int, int] = {}
        self.instance_urls = {name: f"http://127.0.0.1:{free_ports(1)[0]}" for name in plan.instances}

    @asynccontextmanager
    async def opened(self) -> AsyncIterator[str]:
        """Starts the nodes, the proxy and the instances. Yields the leader."""
        leader = await self.start_and_elect()
        self.node_ids.sort(key=lambda node_id: (node_id == leader) != (self.plan.first == LEADER))
        self._public_urls, self._ca_file = list(self.urls.values()), self.config.security.ca_file
        async with AsyncExitStack() as stack:
            if self.plan.network == "HAProxy":
                # As on the Internet, participants get no answer at the nodes' own addresses.
                silent = stack.enter_context(silent_port())
                nodes = [self.config.node(node_id) for node_id in self.node_ids]
                self._silenced = {address.port: silent for node in nodes for address in (node.api, node.peer)}
                public = make_certificates(self.folder / "public", ["proxy"])
                addresses = [node.api_address for node in nodes]
                proxy = behind_haproxy(addresses, self.folder, public, ca_file=self._ca_file, node_ids=self.node_ids)
                self._public_urls = [f"https://127.0.0.1:{await stack.enter_async_context(proxy)}"]
                self._ca_file = str(public.certificate_file("ca"))
            self.routes_of_traders = (
                self._routes("traders") if self._delay_s else peer_routes.environment_for(self._silenced)
            )
            for name in self.instance_urls:
                self.node_environments[name] = {"RAFTBOOK_API_KEY": self.keys[name], **self._routes(name)}
                self.start(name)
            await self.wait_for_service(without=())
            yield leader

    def _routes(self, name: str) -> dict[str, str]:
        """Returns the variables that lead a process to the venue over links of its own."""
        routes = dict(self._silenced)
        for url in self._public_urls:
            proxy = self.network.proxies[name, url] = TcpProxy(0, urlsplit(url).port, delay_s=self._delay_s)
            proxy.start()
            routes[proxy.target_port] = proxy.listen_port
        return peer_routes.environment_for(routes)

    def access_of(self, trader: Trader) -> Access:
        urls = [self.instance_urls[trader.instance]] if trader.instance else self._public_urls
        return Access(urls, self.keys[trader.instance or trader.account], self._ca_file)

    def client_of(self, instance: str) -> RaftbookClient:
        return RaftbookClient(self.instance_urls[instance], api_key=self.keys[instance])

    def start(self, *names: str) -> None:
        for name in names or self.node_ids:
            if name in self.node_ids:
                super().start(name)
                continue
            self.judge_if_ended(name)
            self._begin_life(name)
            venue = ("--url", ",".join(self._public_urls), "--ca-file", self._ca_file)
            listen = urlsplit(self.instance_urls[name]).netloc
            self.run(name, "instance", "start", *venue, "--listen", listen, "--data-dir", name)

    def _spawn(self, arguments: list[str], environment: dict[str, str], log_path: Path):
        if not any(one.is_of_last_release and one.instance == log_path.stem for one in self.plan.traders):
            return super()._spawn(arguments, environment, log_path)
        command, environment = (
            [self.release.python, "-P", peer_routes.__file__, *arguments],
            environment | self.release.variables,
        )
        with log_path.open("ab") as log:
            return subprocess.Popen(
                command, cwd=self.folder, env=environment, stdout=log, stderr=log, start_new_session=True
            )

    @contextmanager
    def cutting_off(self, instance: str) -> Iterator[None]:
        links = [self.network.proxies[instance, url] for url in self._public_urls]
        assert any(link.connections for link in links), f"{instance} does not use its links"
        for link in links:
            link.cut()
        try:
            yield
        finally:
            for link in links:
                link.heal()

    async def nodes_in_use(self, *, timeout_s: float = DEADLINE_S) -> list[str]:
        """Returns each trader's node. The proxy chooses it by the key."""
        (url,), nodes = self._public_urls, {}
        keys = [self.access_of(trader).api_key for trader in self.plan.traders]
        for key in set(keys):
            async with RaftbookClient(url, api_key=key, ca_file=self._ca_file, timeout_s=timeout_s) as client:
                nodes[key] = (await client.at(url).node())["node_id"]
        return [nodes[key] for key in keys]

    async def wait_for_service(self, *, without: Collection[str]) -> int:
        """Returns the term, once the other nodes follow one of them, the proxy uses them, and the instances listen."""
        working = self.others(*without)

        def agreed_term(statuses):
            views = {one and one["ready"] and (one["leader"], one["term"]) for one in map(statuses.get, working)}
            view = views.pop()
            return view[1] if view and not views and view[0] in working else None

        async def is_reachable():
            for name in self.instance_urls.keys() - without:
                assert self.is_running(name), f"the instance {name} has ended"
                async with self.client_of(name) as client:
                    await client.get("/v1/instance")
            return self.plan.network != "HAProxy" or {*await self.nodes_in_use(timeout_s=1)} <= {*working}

        term = await self.wait_until(agreed_term, deadline_s=DEADLINE_S, awaited=f"a leader of {working}")
        await until(is_reachable, "the proxy and the instances", deadline_s=DEADLINE_S, ignoring=RaftbookError)
        return term
