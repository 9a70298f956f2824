"""An instance without a data folder needs a temporary one."""

from __future__ import annotations

import pytest

from raftbook.errors import ConfigError
from raftbook.instance.process import run


def test_an_instance_that_cannot_create_its_temporary_folder_names_both_remedies(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "missing"))
    with pytest.raises(ConfigError, match=r"cannot create a temporary folder .* --data-dir, or in the variable TMPDIR"):
        run(None, None, "127.0.0.1:0", None, None)
