"""Installs QuickFIX's driver, its dictionary and jspurefix into the user's cache folder. simplefix is in `.venv`.

`python -m tests.system.fix_engines.installation` installs what is missing. It needs g++, libquickfix-dev and npm, which
`.ci/install-test-tools` installs on Debian.
"""

import hashlib
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final, NamedTuple

HERE: Final = Path(__file__).resolve().parent
FOLDER: Final = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "raftbook" / "fix-engines"


class Part(NamedTuple):
    """`build` makes the file or folder `name` in a folder that has copies of the `sources`."""

    name: str
    sources: tuple[str, ...]
    build: Callable[[Path], None]

    @property
    def path(self) -> Path:
        """Fails the test if the part is not installed."""
        path = self._folder / self.name
        assert path.exists(), f"{path} is missing: run python -m tests.system.fix_engines.installation"
        return path

    @property
    def _folder(self) -> Path:
        """Other sources have another folder, so nothing outdated is used."""
        contents = b"".join((HERE / source).read_bytes() for source in self.sources)
        return FOLDER / f"{self.name}-{hashlib.sha256(contents).hexdigest()[:12]}"

    def install(self) -> None:
        if self._folder.exists():
            return
        FOLDER.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=FOLDER) as unfinished:
            for source in self.sources:
                shutil.copy(HERE / source, unfinished)
            self.build(Path(unfinished))
            Path(unfinished).rename(self._folder)


def _compile_driver(folder: Path) -> None:
    _run(folder, "g++", "-std=c++14", "-w", "quickfix_driver.cpp", "-o", "quickfix", "-lquickfix", "-lpthread")


def _extract_dictionary(folder: Path) -> None:
    """Debian's package lacks it, so it comes from QuickFIX's sources for Python."""
    _run(folder, sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--requirement", "dictionary.lock")
    (path,) = folder.glob("*.tar.gz")
    with tarfile.open(path) as archive:
        member = archive.extractfile(f"{path.name.removesuffix('.tar.gz')}/spec/FIX44.xml")
        (folder / "FIX44.xml").write_bytes(member.read())


def _install_jspurefix(folder: Path) -> None:
    _run(folder, "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error")


def _run(folder: Path, *command: str) -> None:
    subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, check=True)


QUICKFIX: Final = Part("quickfix", ("quickfix_driver.cpp",), _compile_driver)
DICTIONARY: Final = Part("FIX44.xml", ("dictionary.lock",), _extract_dictionary)
NODE_MODULES: Final = Part("node_modules", ("package.json", "package-lock.json"), _install_jspurefix)

if __name__ == "__main__":
    try:
        with ThreadPoolExecutor() as threads:
            list(threads.map(Part.install, (QUICKFIX, DICTIONARY, NODE_MODULES)))
    except (subprocess.CalledProcessError, FileNotFoundError) as error:
        sys.exit(f"A FIX engine could not be installed: {error}\nIt needs g++, libquickfix-dev, Node.js and npm.")
