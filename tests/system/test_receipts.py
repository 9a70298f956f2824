"""Receipts of real nodes, through the command line, and checked by code that is not ours."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from raftbook.client import RaftbookClient
from raftbook.errors import FormerVotersError
from raftbook.extras.local_cluster.local_cluster import funded_market
from raftbook.notary.notes import Note
from raftbook.notary.receipts import check_receipt
from raftbook.notary.voters import Voters
from tests.system.raftbook_command import raftbook
from tests.system.system_cluster import DEADLINE_S

pytestmark = pytest.mark.system

GO_PROGRAM = Path(__file__).with_name("verify_with_go.go")
DEBIAN = {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "GOFLAGS": "", "CGO_ENABLED": "0"}
HAS_GO = shutil.which("go") is not None and Path(DEBIAN["GOPATH"], "src/golang.org/x/mod/sumdb").is_dir()


@pytest.mark.skipif(not HAS_GO, reason="needs Go and its module x/mod (Debian: golang-go golang-golang-x-mod-dev)")
async def test_receipts_are_issued_after_a_failover_and_a_go_verifier_accepts_them(make_cluster, tmp_path):
    cluster = make_cluster(**funded_market(["alice", "bob"]))
    leader = await cluster.start_and_elect()
    url, last = map(cluster.url, cluster.others(leader))

    def saved(name, *arguments):
        done = raftbook(*arguments, "--url", url, folder=tmp_path)
        assert done.returncode == 0, done.stderr
        (tmp_path / name).write_text(done.stdout, encoding="utf-8")

    saved("voters", "cluster", "voters")
    async with RaftbookClient(url) as client:
        await client.sell("ACME", 2, price=100, account="bob", valid_for_s=DEADLINE_S, wait_s=DEADLINE_S)
        cluster.kill(leader)
        await client.buy("ACME", 2, price=100, account="alice", valid_for_s=DEADLINE_S, wait_s=DEADLINE_S)
        saved("fill", "receipt", "fill", "1", "--account", "alice")
        saved("balance", "receipt", "balance", "--account", "alice")
        size, voters = "0", await client.voters()
        while size == "0":  # The first order of a later second seals a block.
            await client.buy("ACME", 1, price=1, account="bob", valid_for_s=DEADLINE_S, wait_s=DEADLINE_S)
            checkpoint = await client.signed("/v1/checkpoint", {"consistency": "linearizable"}, voters)
            size, root = checkpoint.splitlines()[1:3]
        hashes = (await client.get("/v1/tape/blocks")).document["hashes"][: int(size)]
    checked = raftbook("receipt", "check", "balance", "--voters", "voters", folder=tmp_path)
    assert "balance ACME 1000002\nbalance USD 99999799.8000\n" in json.loads(checked.stdout)["text"]

    (tmp_path / "checkpoint").write_text(checkpoint, encoding="utf-8")
    (tmp_path / "hashes").write_text("\n".join(hashes))
    command = ["go", "run", GO_PROGRAM, "voters", "hashes", "fill", "balance", "checkpoint"]
    environment = {**os.environ, **DEBIAN, "GOCACHE": str(tmp_path / "go")}
    by_go = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)  # noqa: ASYNC221
    assert by_go.stdout.split() == [root, "2", "2", "2"], by_go.stderr

    (tmp_path / "fill").write_bytes((tmp_path / "fill").read_bytes().replace(b"quantity 2", b"quantity 9"))
    assert raftbook("receipt", "check", "fill", "--voters", "voters", folder=tmp_path).returncode == 1
    cluster.kill(next(node_id for node_id, other in cluster.urls.items() if other == last))
    assert raftbook("receipt", "fill", "1", "--account", "alice", "--url", url, folder=tmp_path).returncode == 3


async def test_the_voter_chain_stays_verifiable_after_removing_a_majority_and_restarting(make_cluster, tmp_path):
    cluster = make_cluster(**funded_market(["alice"]))
    await cluster.start_and_elect()
    async with RaftbookClient(cluster.url("n1")) as client:
        trusted = await client.voters()
        asked = {"account": "alice", "before": str(await client.log_time())}
        n2, n3 = [await client.get("/v1/receipts/balance", {**asked, "voter": voter}) for voter in ("n2", "n3")]
    receipt = Note.parse(n2.document).merged(Note.parse(n3.document)).format()
    for node_id in ("n3", "n2"):
        done = raftbook("cluster", "remove-node", node_id, "--url", cluster.url("n1"), folder=tmp_path)
        assert done.returncode == 0, done.stderr
        await cluster.removed(node_id)
    await cluster.terminate("n1")
    cluster.start("n1")
    await cluster.wait_for_leader(deadline_s=DEADLINE_S)
    async with RaftbookClient(cluster.url("n1")) as client:
        published = await client.voters(trusted)
    assert Voters.parse(published).names == ("n1",)
    with pytest.raises(FormerVotersError, match="n2, n3 signed it"):
        check_receipt(receipt, published)
