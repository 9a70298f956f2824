"""The image without Docker: the commands of the Dockerfile, in a folder with what its context holds.

python -m tests.deploy.image FOLDER       installs into FOLDER/opt/raftbook; reaches a package index
"""

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

ROOT = Path(__file__).resolve().parent.parent.parent
INSTALLED = "/opt/raftbook"


def copy_context(folder: Path) -> None:
    """What .dockerignore lets through: it leaves out everything, and then names what goes in."""
    first, *rest = (ROOT / ".dockerignore").read_text().splitlines()
    assert first == "*"
    left_out = [line.removeprefix("**/") for line in rest if not line.startswith("!")]
    for line in rest:
        if line.startswith("!"):
            copy(ROOT / line[1:], folder / line[1:], left_out)


def copy(source: Path, target: Path, left_out: list[str] | None = None) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if source.is_dir():
        shutil.copytree(source, target, ignore=shutil.ignore_patterns(*left_out or ()))
    else:
        shutil.copy2(source, target)


def first_stage() -> Iterator[tuple[str, str]]:
    """Instruction and arguments, one after the other."""
    text = (ROOT / "deploy/Dockerfile").read_text().replace("\\\n", " ")
    stage = text.split("\nFROM ")[1]
    for line in stage.splitlines()[1:]:
        if line and not line.startswith("#"):
            instruction, _, arguments = line.partition(" ")
            yield instruction, arguments


def build(folder: Path) -> Path:
    """Carry out the first stage below `folder`; the place where the program is installed then."""
    context, work, installed = folder / "context", folder / "src", folder / INSTALLED[1:]
    copy_context(context)
    work.mkdir()
    environment = dict(os.environ)
    for instruction, arguments in first_stage():
        if instruction == "COPY":
            *sources, target = arguments.split()
            for source in sources:
                copy(context / source, work / target / source if target in (".", "./") else work / target)
        elif instruction == "ARG":
            environment = dict([arguments.split("=", 1)]) | environment
        elif instruction == "ENV":
            environment |= dict(pair.split("=", 1) for pair in shlex.split(arguments))
        elif instruction == "RUN":
            command = arguments.replace(INSTALLED, str(installed)).replace(
                "python -m venv", f"{sys.executable} -m venv"
            )
            subprocess.run(["sh", "-ec", command], cwd=work, env=environment, check=True)
        else:
            assert instruction == "WORKDIR", instruction
    return installed


if __name__ == "__main__":
    root = build(Path(sys.argv[1]))
    (packages,) = root.glob("lib/python*/site-packages")
    assert (packages / "raftbook/cluster_configs/local-3.toml").is_file()
    assert (packages / "raftbook/serving/pages/index.html").is_file()
    subprocess.run([root / "bin/raftbook", "--version"], check=True)
