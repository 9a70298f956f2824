"""One adapter for each protocol. They send the test traders' commands and record the results in a `Ledger`."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Any, ClassVar, Final, Self

from raftbook.client import RaftbookClient
from raftbook.errors import OutcomeUnknownError, ProblemError, UnreachableError
from raftbook.extras.local_cluster.ledger import Attempt, Ledger, Record
from raftbook.extras.local_cluster.local_cluster import LocalCluster
from raftbook.vocabulary.commands import Command

WAIT_S: Final = 1.5
"""How long a trader waits for a node to execute a command, before it tries another node."""
TIMEOUT_S: Final = 1.0
"""Extra time for the answer to arrive, on top of WAIT_S."""
NO_ANSWER: Final = (UnreachableError, OutcomeUnknownError, ProblemError)


class Interface(ABC):
    """The base class of a test trader's connection to one of the cluster's APIs. Use it in an `async with` block."""

    takes_not_after: ClassVar[bool] = True
    chooses_nodes: ClassVar[bool] = False

    def __init__(self, cluster: LocalCluster, ledger: Ledger) -> None:
        self.cluster = cluster
        self.ledger = ledger

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def send(self, node_id: str, records: Sequence[Record], wait_s: float = WAIT_S) -> list[Attempt]:
        """Sends each record's command once. Raises ProblemError if a command is invalid, so retrying is useless."""
        attempts = [self.ledger.attempt(record, None if self.chooses_nodes else node_id) for record in records]
        await self._send(node_id, [record.command for record in records], attempts, wait_s)
        return attempts

    @abstractmethod
    async def _send(self, node_id: str, commands: list[Command], attempts: list[Attempt], wait_s: float) -> None: ...

    @abstractmethod
    async def aclose(self) -> None: ...


def note_failure(attempts: Sequence[Attempt], error: Exception) -> None:
    if isinstance(error, ProblemError) and error.status < 429 and error.code != "request_timeout":
        raise error
    for attempt in attempts:
        attempt.outcome = "unknown" if isinstance(error, OutcomeUnknownError) else "refused"


class HttpInterface(Interface):
    """Sends commands to the /v1 HTTP API, one request per batch. `options` go to RaftbookClient.

    With `collects`, it polls for the result of a pending command instead of resending it, while the node responds.
    """

    def __init__(
        self,
        cluster: LocalCluster,
        ledger: Ledger,
        *,
        collects: bool = False,
        busy_timeout_s: float | None = None,
        **options: Any,
    ) -> None:
        super().__init__(cluster, ledger)
        self._collects = collects
        self._busy_timeout_s = busy_timeout_s
        options = {"timeout_s": TIMEOUT_S, "ca_file": cluster.config.security.ca_file, **options}
        self._client = RaftbookClient(cluster.url(cluster.node_ids[0]), **options)

    def at(self, node_id: str) -> RaftbookClient:
        return self._client.at(self.cluster.url(node_id))

    async def _send(self, node_id: str, commands: list[Command], attempts: list[Attempt], wait_s: float) -> None:
        try:
            reports = await self.at(node_id).submit_once(commands, wait_s=wait_s, busy_timeout_s=self._busy_timeout_s)
        except NO_ANSWER as error:
            note_failure(attempts, error)
            return
        for attempt, report in zip(attempts, reports, strict=True):
            self.ledger.reported(attempt, report)
        if self._collects:
            await self.collect(node_id, attempts)

    async def collect(self, node_id: str, attempts: Sequence[Attempt]) -> None:
        """Polls the node until every command of one batch has its final report, or until the node fails."""
        while pending := [attempt for attempt in attempts if attempt.answer is None]:
            first = pending[0].report
            assert first is not None, "only a pending report says what to ask for"
            origin, sequence = first["origin"], first["origin_sequence"]
            try:
                reports = await self.at(node_id).collect(origin, sequence, len(pending), wait_s=WAIT_S)
            except UnreachableError, ProblemError:
                return
            for attempt, report in zip(pending, reports, strict=True):
                self.ledger.reported(attempt, report)

    async def aclose(self) -> None:
        await self._client.aclose()


class InstanceInterface(HttpInterface):
    """Sends commands to the /v1 API of a participant's instance at `url`, which forwards them to a node it chooses."""

    chooses_nodes = True

    def __init__(self, cluster: LocalCluster, ledger: Ledger, url: str, **options: Any) -> None:
        super().__init__(cluster, ledger, **options)
        self._url = url

    def at(self, node_id: str) -> RaftbookClient:  # noqa: ARG002 (see above)
        return self._client.at(self._url)
