"""The Dockerfile builds from what its context holds."""

from __future__ import annotations

import subprocess
import sysconfig

from tests.deploy.image import build


def test_the_commands_of_the_dockerfile_install_the_program(tmp_path):
    """Without the dependencies, which need a package index, and without compiling. `.ci/run` does both."""
    ours = {
        "PYTHONPATH": sysconfig.get_path("purelib"),
        "PIP_NO_BUILD_ISOLATION": "0",
        "PIP_NO_INDEX": "1",
        "RAFTBOOK_COMPILED": "0",
    }

    installed = build(tmp_path, ours, with_dependencies=False)

    (packages,) = installed.glob("lib/python*/site-packages")
    assert (packages / "raftbook/cluster_configs/local-3.toml").is_file()
    assert (packages / "raftbook/doors/v1/web/index.html").is_file()
    version = subprocess.run(
        [installed / "bin/raftbook", "--version"],
        env={"PYTHONPATH": ours["PYTHONPATH"]},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=True,
    )
    assert version.stdout.startswith("raftbook ")
