"""A bearer token that acts as the key of an instance."""

import stat

import pytest

from raftbook.errors import ConfigError
from raftbook.instance.process import run
from raftbook.instance.token_file import token_in
from raftbook.security.redaction import redacted


def test_each_start_writes_a_new_private_token_and_deletes_only_its_own(tmp_path):
    path = tmp_path / "token"
    with token_in(path, "alice001") as first:
        assert (path.read_text(), stat.S_IMODE(path.stat().st_mode)) == (first, 0o600)
        assert redacted(f"got {first}") == "got rb_token_alice001_…"
    assert not path.exists()
    with token_in(path, "alice001") as second:
        path.write_text(first)  # The token of a killed instance stays behind like this.
    assert path.read_text() == first != second
    with token_in(path, "alice001") as third:
        assert path.read_text() == third


def test_a_second_instance_leaves_the_token_of_a_running_one(tmp_path):
    path = tmp_path / "token"
    with token_in(path, "alice001") as first:
        with pytest.raises(ConfigError, match="a running instance uses it"), token_in(path, "alice001"):
            pass
        assert path.read_text() == first


@pytest.mark.parametrize("kind", ["key", "empty", "folder", "link"])
def test_a_token_replaces_nothing_else(tmp_path, kind):
    path = tmp_path / "token"
    if kind == "folder":
        path.mkdir()
    elif kind == "link":
        path.symlink_to(tmp_path / "elsewhere")
    else:
        path.write_text("rb_trade_alice001_" + "a" * 43 if kind == "key" else "")
    before = path.lstat()
    with pytest.raises(ConfigError, match="is not a token"), token_in(path, "alice001"):
        pass
    assert (path.lstat().st_ino, path.lstat().st_size) == (before.st_ino, before.st_size)


def test_an_instance_without_a_key_refuses_a_token_file(tmp_path):
    with pytest.raises(ConfigError, match="the token stands for an API key"):
        run(list, None, "127.0.0.1:0", tmp_path, None, token_file=tmp_path / "token")
