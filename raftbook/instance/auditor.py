"""Has the voters confirm the tape once a second, and stops the instance if a majority signs something false.

What one node says never accuses the venue. It only makes the follower take new books from another node.
"""

from __future__ import annotations

import asyncio
import time
from base64 import b64encode
from contextlib import suppress
from typing import Final, NoReturn

import msgspec
from structlog import get_logger

from raftbook.client import RaftbookClient
from raftbook.errors import (
    NoQuorumError,
    NotHeldError,
    ProblemError,
    RaftbookError,
    StorageError,
    TapeBreachError,
    UnreadableTapeError,
    VenueFaultError,
    VotersChangedError,
    WrongClusterError,
)
from raftbook.instance.books import Books, Breach
from raftbook.instance.folder import InstanceFolder, Record
from raftbook.instance.follower import Follower
from raftbook.json_format import Json, dumps
from raftbook.notary.checkpoints import Checkpoint
from raftbook.notary.notes import Note
from raftbook.notary.voters import Voters
from raftbook.tape.blocks import HASH_BYTES, HASHES_KEPT
from raftbook.tape.records import encode_books

_log = get_logger()

ROUND_S: Final = 1.0
STALE_S: Final = 10.0
"""Books are stale after so long without a confirmation."""
UNLINKED_S: Final = 1.0
"""They are stale after so long without a node. Moving to another node takes less."""
BEHIND_S: Final = 3.0
"""How long the node that sends the tape may lag behind the majority."""
OPEN_BLOCK_S: Final = 10
"""How far the second of the open block may be from the cluster's time, after a read that must have sealed it."""
VOTERS_S: Final = 10.0
"""How often the list of voters is read."""
_SECOND_NS: Final = 1_000_000_000


class _Page(msgspec.Struct):
    hashes: list[bytes]


class Auditor:
    """`voters` is the trusted list: the folder's, or that of the user if it is newer."""

    def __init__(self, client: RaftbookClient, folder: InstanceFolder, given: Voters | None = None) -> None:
        self.folder = folder
        self.follower = Follower(client, lambda: self.voters)
        self.problem: str | None = None
        """Why the last round has confirmed nothing."""
        self._client = client
        self._given = given
        self._confirmed: tuple[float, int] | None = None
        """When the last round with a confirmation began, by the loop and by the wall clock."""
        self._recorded_books: Books | None = None
        """The record knows since when these have followed the tape."""
        self._last_size = -1
        self._voters_read_at = float("-inf")
        self._fault: asyncio.Future[NoReturn] = asyncio.get_running_loop().create_future()

    @property
    def voters(self) -> Voters:
        trusted = self._trusted()
        assert trusted is not None, "the list is read first"
        return trusted

    def _trusted(self) -> Voters | None:
        lists = [one for one in (self._given, self.folder.voters) if one is not None]
        return max(lists, key=lambda one: one.version, default=None)

    @property
    def has_confirmed(self) -> bool:
        return self._confirmed is not None

    @property
    def stale_since(self) -> int | None:
        """The time from which the books may be out of date or false; None while they are confirmed."""
        follower, (confirmed_at, confirmed_time) = self.follower, self._confirmed or (float("-inf"), time.time_ns())
        is_doubted = follower.is_refuted or follower.books is None or follower.books.breach is not None
        if is_doubted or asyncio.get_running_loop().time() - confirmed_at > STALE_S:
            return confirmed_time
        lost = follower.lost
        return lost[1] if lost is not None and asyncio.get_running_loop().time() - lost[0] > UNLINKED_S else None

    async def run(self) -> NoReturn:
        """Follows and checks the venue. Call `read_voters` first.

        Raises:
            VenueFaultError: the venue has signed something false, or is no longer the same.
            RaftbookError: the folder cannot be written, the key is refused, or the tape is of a later release.
        """
        tasks = [asyncio.create_task(self.follower.run()), asyncio.create_task(self._run_rounds())]
        try:
            done, _ = await asyncio.wait([*tasks, self._fault], return_when=asyncio.FIRST_COMPLETED)
            done.pop().result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _run_rounds(self) -> NoReturn:
        loop = asyncio.get_running_loop()
        await self.follower.reach(lambda: self.follower.books is not None, BEHIND_S)
        while True:
            began = loop.time()
            try:
                if self.problem is not None or began - self._voters_read_at > VOTERS_S:
                    await self.read_voters()
                await self._check_suspect()
                await self._confirm(insists=False)
            except (VenueFaultError, StorageError, UnreadableTapeError):
                raise
            except RaftbookError as error:
                if getattr(error, "status", None) == 401:
                    raise
                self.problem = str(error)
            await asyncio.sleep(max(ROUND_S / 10, began + ROUND_S - loop.time()))

    async def read_voters(self) -> None:
        """Takes the venue's list of voters, if a majority of the trusted one has signed it."""
        trusted = self._trusted()
        try:
            if self._given is not None and self.folder.voters is not None:
                self._given.check_cluster(self.folder.voters.cluster_id, f"the folder {self.folder.path}")
            signed = await self._client.voters(trusted)
        except VotersChangedError as error:
            raise VenueFaultError(error.code, f"{error}, and start with --voters FILE") from error
        except (WrongClusterError, ProblemError) as error:
            if error.code != WrongClusterError.code:
                raise
            advice = "if the venue was restored or recovered, get its new list of voters and use a new --data-dir"
            raise VenueFaultError(error.code, f"{str(error).partition(';')[0]}; check --url; {advice}") from error
        offered, stored = Voters.parse(signed), self.folder.voters
        if stored is None or (offered != stored and offered.version >= stored.version):
            await asyncio.to_thread(self.folder.trust, signed)
            _log.info("voters trusted", version=offered.version, voters=list(offered.names))
        self._voters_read_at = asyncio.get_running_loop().time()

    # A round.

    async def _newest(self, *, is_linearizable: bool) -> Checkpoint:
        consistency = {"consistency": "linearizable"} if is_linearizable else {}
        checkpoint = Checkpoint.parse(await self._client.signed("/v1/checkpoint", consistency, self.voters))
        self.voters.check_cluster(checkpoint.cluster_id, "the venue's checkpoint")
        return checkpoint

    async def _confirm(self, *, insists: bool) -> None:
        """Compares the books' tree with the newest checkpoint. Raises NoQuorumError if it confirms nothing.

        A linearizable read seals an open block. It also proves that voters with fewer blocks do not merely lag.
        """
        began = asyncio.get_running_loop().time(), time.time_ns()
        follower, record = self.follower, self.folder.record
        books = None if follower.is_refuted else follower.books
        size, chain, second = (
            (0, b"", 0) if books is None else (books.blocks.tree.size, books.blocks.chain, books.blocks.second)
        )
        insists, self._last_size = insists or (bool(chain) and size == self._last_size), size
        signed = await self._newest(is_linearizable=insists)
        if not insists and signed.size < max(size, 0 if record is None else record.tree.size):
            signed = await self._newest(is_linearizable=True)
        own = None
        if books is not None and await follower.reach(lambda: books.blocks.tree.size >= signed.size, BEHIND_S):
            own = books.blocks.tree_at(signed.size)
        hashes = None if record is None else await self._hashes_between(record, signed, books)
        if books is None or follower.books is not books or follower.is_refuted:
            raise NoQuorumError(follower.problem or "the instance takes new books")
        is_made_up = (
            insists
            and chain
            and signed.size == size
            and abs(self._client.log_time_now // _SECOND_NS - second) > OPEN_BLOCK_S
        )
        if own is None or own.root != signed.root or signed.size < size or is_made_up:
            has_lied = own is not None or signed.size < size
            problem = "its tape is not the one that the majority signs" if has_lied else "it lags behind the majority"
            follower.leave(problem, has_lied=has_lied)
            raise NoQuorumError(f"the node that has sent the tape was left: {problem}")
        if books.breach is not None and books.breach.block < signed.size:
            raise self._broken(books, books.breach, signed)
        if hashes is None:
            if record is not None:
                _log.warning(
                    "the venue no longer has the hashes that follow the record; beginning a new one",
                    old_record=str(self.folder.path / "earlier" / str(record.tree.size)),
                )
            await asyncio.to_thread(self.folder.begin, signed, own, books.time)
            self._recorded_books = books
        elif hashes and record is not None:
            has_missed = self._recorded_books is not books and books.first_checked_block > record.tree.size
            checked_from = (books.first_checked_block, books.first_time) if has_missed else None
            await asyncio.to_thread(self.folder.extend, signed, hashes, books.time, checked_from)
            self._recorded_books = books
        self._confirmed, self.problem = began, None

    async def _hashes_between(self, record: Record, signed: Checkpoint, books: Books | None) -> bytes | None:
        """The hashes that lead from the record to the checkpoint; None if the nodes no longer keep them.

        They are the books' own, or else those of any node. If a majority of the voters has none that fit, it is a fork.
        """
        first = record.tree.size
        if signed.size <= first:
            if (signed.size, signed.root) == (first, record.tree.root):
                return b""
            what = f"has only {signed.size}" if signed.size < first else "signs another root for them"
            raise self._forked(signed, f"the voters had confirmed {first} blocks, and now a majority {what}")
        if books is not None and books.blocks.first_hash <= first:
            own = books.blocks.hashes(first, signed.size)
            if record.tree.extended(own).root == signed.root:
                return own
        if signed.size - first > HASHES_KEPT:
            return None
        unfit: set[str] = set()
        for url in self._client.urls:
            with suppress(RaftbookError, msgspec.ValidationError):
                node, hashes = self._client.at(url), b""
                answer = await node.get("/v1/checkpoint", {"size": str(signed.size)})
                while first + len(hashes) // HASH_BYTES < signed.size:
                    page = await node.get("/v1/tape/blocks", {"from": str(first + len(hashes) // HASH_BYTES)})
                    more = b"".join(msgspec.convert(page.document, _Page).hashes)
                    if len(more) < HASH_BYTES:
                        break
                    hashes = (hashes + more)[: (signed.size - first) * HASH_BYTES]
                if record.tree.extended(hashes).root == signed.root:
                    return hashes
                unfit.update(self.voters.signers(Note.parse(str(answer.document)))[:1])
        if len(unfit) < self.voters.majority:
            raise NoQuorumError(f"no node has shown the hashes from block {first} on")
        raise self._forked(
            signed, f"the {signed.size} blocks that a majority signs do not continue the {first} that it had confirmed"
        )

    def _forked(self, other: Checkpoint, what: str) -> VenueFaultError:
        assert self.folder.checkpoint is not None
        notes = {"checkpoint": self.folder.checkpoint.note.format(), "other-checkpoint": other.note.format()}
        return self.folder.accuse("history_forked", f"the venue has changed its public history: {what}", notes)

    def _broken(self, books: Books, breach: Breach, signed: Checkpoint) -> RaftbookError:
        if not isinstance(breach.error, TapeBreachError):
            return UnreadableTapeError(f"{breach.error}; the voters have confirmed it, so install the venue's release")
        before = books.blocks.tree_at(breach.block)
        tape = {
            "block": breach.block,
            "edge": None if before is None else b"".join(before.edge),
            "chain": breach.chain,
            "entries": breach.entries,
            "later_hashes": books.blocks.hashes(breach.block + 1, signed.size),
        }
        files: dict[str, str | bytes] = {
            "books.json": dumps(msgspec.msgpack.decode(encode_books(books.mirror.exchange))),
            "tape.json": dumps(tape),
            "checkpoint": signed.note.format(),
        }
        return self.folder.accuse("priority_broken", f"the confirmed tape breaks the rules: {breach.error}", files)

    async def _check_suspect(self) -> None:
        """A fill that the tape lacks counts against the venue only with a receipt, and after its block is sealed."""
        follower, books = self.follower, self.follower.books
        if not follower.suspects or books is None:
            return
        account, told = follower.suspects[0]
        names = {"account": account, "trade_id": str(told["trade_id"])}
        try:
            receipt = await self._client.signed("/v1/receipts/fill", names, self.voters)
        except NoQuorumError:
            follower.suspects.rotate(-1)
            return
        except ProblemError:
            receipt = ""
        fill = dict(line.partition(" ")[::2] for line in receipt.partition("\n\n")[0].splitlines())
        if any(fill.get(name) != asked for name, asked in names.items()):
            receipt = ""  # A signed note about something else proves nothing.
        if receipt:
            await asyncio.sleep(2 * ROUND_S)
            await self._confirm(insists=True)
        if receipt and follower.books is books and books.breach is None and books.lacks(fill):
            assert self.folder.checkpoint is not None
            message = (
                f"a majority signs the fill of {account} in trade {told['trade_id']}, but the tape does not have it"
            )
            files = {"receipt": receipt, "checkpoint": self.folder.checkpoint.note.format()}
            raise self.folder.accuse("fill_not_public", message, files)
        follower.suspects.clear()
        if follower.books is books:
            follower.leave(f"it reported a fill in trade {told['trade_id']} that the voters do not sign", has_lied=True)

    # What the owner asks.

    async def compare(self, other: Checkpoint) -> None:
        """Returns if another participant's checkpoint is part of the own history.

        Raises:
            InvalidNoteError: a majority of the voters has not signed it.
            NotHeldError: it is outside the own record.
            VenueFaultError: it belongs to another history. The instance stops.
        """
        self.voters.check_cluster(other.cluster_id, "the checkpoint")
        self.voters.check(other.note)
        for _ in range(30):
            if self.folder.record is not None and self.folder.record.tree.size >= other.size:
                break
            await asyncio.sleep(BEHIND_S / 30)
        record, own = self.folder.record, self.folder.checkpoint
        if record is None or own is None or not record.first_block <= other.size <= own.size:
            has = "none" if record is None else f"the sizes {record.first_block} to {record.tree.size}"
            raise NotHeldError(
                f"the checkpoint has the size {other.size}, and this instance has {has}; compare a newer checkpoint "
                "later, or let the other participant compare yours"
            )
        if await asyncio.to_thread(self.folder.root_at, other.size, own) != other.root:
            fault = self._forked(other, f"a majority has signed another root for {other.size} blocks to somebody else")
            if not self._fault.done():
                self._fault.set_exception(fault)
            raise fault

    def status(self) -> Json:
        """The document of GET /v1/instance."""
        record, checkpoint, follower = self.folder.record, self.folder.checkpoint, self.follower
        confirmed = None
        if record is not None and checkpoint is not None:
            confirmed = {
                "size": checkpoint.size,
                "root": b64encode(checkpoint.root).decode(),
                "signed_by": [signature.name for signature in checkpoint.note.signatures],
                "time": None if self._confirmed is None else self._confirmed[1],
            }
        stale_since, books = self.stale_since, follower.books
        return {
            "status": "confirmed" if stale_since is None else "stale",
            "stale_since": stale_since,
            "problem": None if stale_since is None else follower.problem or self.problem,
            "cluster_id": self.voters.cluster_id,
            "voters": list(self.voters.names),
            "voters_version": self.voters.version,
            "node_url": follower.url,
            "log_index": follower.feed.index,
            "confirmed": confirmed,
            "unconfirmed_blocks": 0
            if books is None or record is None
            else max(0, books.blocks.tree.size + bool(books.blocks.chain) - record.tree.size),
            "first_block": None if record is None else record.first_block,
            "unchecked": [] if record is None else [period._asdict() for period in record.unchecked],
            "checked_accounts": follower.accounts,
            "earlier_records": self.folder.earlier_records(),
        }
