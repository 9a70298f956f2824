"""What `make test-deploy` keeps between its runs: Debian, the packages for pip, and installations of raftbook."""

import hashlib
import os
import shutil
import subprocess
import tarfile
import tomllib
from io import BytesIO
from typing import TYPE_CHECKING, Final

from tests.deploy.machines import PACKAGES, Machine, Switch, download_wheels, install_debian
from tests.deploy.manual import ROOT
from tests.support.earlier_release import LAST_RELEASE

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

INSTALL_TIMEOUT_S: Final = 1800.0
_INSTALLED: Final = (
    *("raftbook", "cli", "cluster_configs", "deploy"),
    *("pyproject.toml", "hatch_build.py", "requirements.lock", "README.md", "LICENSE", "CHANGELOG.md"),
)


def _git(*arguments: str) -> bytes:
    return subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout


def this_checkout() -> bytes:
    """An archive of the files that an installation needs, also those that are not committed."""
    names = _git("ls-files", "-z", "--cached", "--others", "--exclude-standard", *_INSTALLED).decode().split("\0")
    archive = BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as files:
        for name in sorted(name for name in names if (ROOT / name).is_file()):
            entry, content = tarfile.TarInfo(name), (ROOT / name).read_bytes()
            entry.size, entry.mtime = len(content), 1_700_000_000  # Equal files give an equal archive.
            files.addfile(entry, BytesIO(content))
    return archive.getvalue()


def last_release() -> bytes:
    return _git("archive", LAST_RELEASE)


def unpack(machine: Machine, source: bytes) -> None:
    """Puts the source into the folder `clone`."""
    machine.run("rm -rf clone; mkdir clone; tar -x -C clone", given=source)


def pip_variables(compiled: str) -> dict[str, str]:
    return {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": "/wheels", "RAFTBOOK_COMPILED": compiled}


class Installations:
    """Each part is made again only if something that it depends on has changed."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.debian = self._kept("debian", [PACKAGES.encode()], install_debian)
        project = tomllib.loads((ROOT / "pyproject.toml").read_text())
        builders = [
            *project["build-system"]["requires"],
            *project["dependency-groups"]["compiler"],
            "setuptools",
            "wheel",
        ]
        requirements = {
            "this.lock": (ROOT / "requirements.lock").read_bytes(),
            "last.lock": _git("show", f"{LAST_RELEASE}:requirements.lock"),
            "build.txt": "\n".join(builders).encode(),
        }

        def download(wheels: Path) -> None:
            wheels.mkdir()
            for name, text in requirements.items():
                (wheels / name).write_bytes(text)
            download_wheels(self.debian, wheels)

        self.wheels = self._kept("wheels", [*requirements.values()], download)

    def network(self) -> Switch:
        return Switch(self.folder / "machines", self.wheels)

    def layers(self, name: str, source: bytes, commands: str, compiled: str) -> list[Path]:
        """The disk of a machine on which `commands` have installed `source`. `compiled` is RAFTBOOK_COMPILED."""

        def install(layer: Path) -> None:
            with self.network() as network:
                machine = network.add(name, "10.0.0.1", [self.debian])
                unpack(machine, source)
                machine.run(f"cd clone\n{commands}", timeout_s=INSTALL_TIMEOUT_S, variables=pip_variables(compiled))
                machine.keep_as(layer)

        inputs = [source, commands.encode(), compiled.encode(), os.fsencode(self.debian)]
        return [self._kept(name, inputs, install), self.debian]

    def _kept(self, name: str, inputs: list[bytes], make: Callable[[Path], None]) -> Path:
        place = self.folder / f"{name}.{hashlib.sha256(b''.join(inputs)).hexdigest()[:12]}"
        if not place.exists():
            print(f"making {place}", flush=True)
            self.folder.mkdir(parents=True, exist_ok=True)
            for earlier in self.folder.glob(f"{name}.*"):
                shutil.rmtree(earlier)
            unfinished = place.with_suffix(".unfinished")
            make(unfinished)
            unfinished.rename(place)
        return place
