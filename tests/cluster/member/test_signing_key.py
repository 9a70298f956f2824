"""A node makes its signing key once, and keeps it in its folder."""

import stat
from contextlib import closing

import pytest

from raftbook.cluster.maintenance.repair import set_aside
from raftbook.cluster.member.signing_key import signer_of
from raftbook.cluster.replication.storage.disk import FileDisk
from raftbook.errors import StorageError
from tests.support.memory_node import make_config


def verifier_in(folder, node_id="n1"):
    with closing(FileDisk(folder, "os")) as disk:
        return signer_of(disk, node_id).verifier


def test_the_key_is_made_at_the_first_start_and_only_its_owner_can_read_it(tmp_path):
    (tmp_path / "signing.key.new").write_text("PRIVATE+KE")  # A start that was cut short has left it.
    assert verifier_in(tmp_path) == verifier_in(tmp_path) != verifier_in(tmp_path / "other")
    assert stat.S_IMODE((tmp_path / "signing.key").stat().st_mode) == 0o600


@pytest.mark.parametrize(
    "damage",
    [lambda _: b"", lambda line: line[:-9], lambda line: line[:-9] + b"AAAAAAAA\n", lambda line: b"\xff" * len(line)],
    ids=["empty", "cut", "changed", "garbage"],
)
def test_a_damaged_key_is_an_error_that_names_the_file_and_shows_no_secret(tmp_path, damage):
    verifier_in(tmp_path)
    path = tmp_path / "signing.key"
    line = path.read_bytes()
    path.write_bytes(damage(line))
    with pytest.raises(StorageError, match=f"{path} is damaged.*delete it and start the node") as error:
        verifier_in(tmp_path)
    assert line[-40:-20].decode() not in str(error.value)


def test_the_key_of_another_node_is_refused(tmp_path):
    verifier_in(tmp_path, "n1")
    with pytest.raises(StorageError, match="is not the signing key of n2"):
        verifier_in(tmp_path, "n2")


def test_a_rebuilt_node_keeps_its_key_unless_it_is_damaged(tmp_path):
    config = make_config("a:1", "b:1", "c:1")
    folder = config.node_folder("n1", tmp_path)
    before = verifier_in(folder)
    set_aside(config, "n1", tmp_path)
    assert verifier_in(folder) == before
    (folder / "signing.key").write_text("damaged")
    set_aside(config, "n1", tmp_path)
    assert verifier_in(folder) != before
