"""An instance without a data folder needs a temporary one."""

import pytest

from raftbook.errors import ConfigError
from raftbook.instance.process import run


def test_a_failure_to_create_the_temporary_folder_says_how_to_choose_another_folder(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "missing"))
    with pytest.raises(ConfigError, match=r"cannot create a temporary folder .* --data-dir, or in the variable TMPDIR"):
        run(None, None, "127.0.0.1:0", None, None)
