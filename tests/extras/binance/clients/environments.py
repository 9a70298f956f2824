"""The programs that the API for Binance's clients is tested with, each unchanged and in an environment of its own.

`python -m tests.extras.binance.clients.environments` installs what is missing into the user's cache folder. `--long`
adds those that only `make test-long` needs. All of them take about two gigabytes, and some minutes the first time.
"""

import argparse
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final, NamedTuple

EXAMPLES: Final = Path(__file__).resolve().parents[4] / "examples"
FOLDER: Final = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "raftbook" / "binance-clients"
BUILD_SETTINGS: Final = FOLDER / "build.cfg"
"""Of setuptools, which compiles one file after the other otherwise."""
PYTHON: Final = "3.13"
"""The only version that all of them run on."""
LATEST_UPLOAD: Final = "2026-12-15"
"""The packages that the clients need are as of this day, so that all machines install the same ones."""
UV: Final = Path(sys.executable).with_name("uv")


class Client(NamedTuple):
    package: str
    version: str
    needs: str = ""
    """What we use of it needs only these packages, and not all that it would install."""
    needs_tls: bool = False
    signs_with: str | None = "ed25519"
    """The kind of key with which it is tried. None: it has no account."""
    is_long: bool = False
    """It takes so long to install or to run that its tests are in the tier `long`."""

    @property
    def how_to_install(self) -> str:
        return "python -m tests.extras.binance.clients.environments" + (" --long" if self.is_long else "")

    @property
    def folder(self) -> Path:
        return FOLDER / self.package

    @property
    def python(self) -> Path:
        return self.folder / "bin" / "python"

    @property
    def script(self) -> Path:
        return Path(__file__).with_name(f"use_{self.package}.py")

    @property
    def example(self) -> Path:
        """What its page shows."""
        if self.package == "freqtrade":
            return EXAMPLES / "freqtrade" / "sandbox.json"
        return EXAMPLES / "clients" / f"with_{self.package.replace('-', '_')}.py"

    @property
    def is_installed(self) -> bool:
        return self._receipt.exists() and self._receipt.read_text() == self._contents

    def install(self, python: str) -> None:
        """Raises CalledProcessError after uv has said what is wrong."""
        _run(UV, "venv", "--quiet", "--clear", "--python", python, self.folder)
        install = (UV, "pip", "install", "--quiet", "--python", self.python, "--exclude-newer", LATEST_UPLOAD)
        requirement = f"{self.package}=={self.version}"
        if self.needs:
            _run(*install, "--no-deps", requirement)
            _run(*install, *self.needs.split())
        else:
            _run(*install, requirement)
        self._receipt.write_text(self._contents)

    @property
    def _receipt(self) -> Path:
        return self.folder / "installed"

    @property
    def _contents(self) -> str:
        return f"{PYTHON} {LATEST_UPLOAD} {self.version} {self.needs}"


CLIENTS: Final = (
    # The longest first: it compiles for a minute or two.
    Client(
        "hummingbot",
        "20260922",
        needs="aiohttp async-timeout<5 bidict cachetools hexbytes numpy pandas pydantic pyyaml requests ruamel.yaml "
        "six sqlalchemy tqdm typer ujson urllib3<2",
        signs_with="hmac",
        is_long=True,
    ),
    Client("ccxt", "4.5.97", signs_with="hmac"),
    Client("freqtrade", "2026.9", signs_with="hmac", is_long=True),
    Client("python-binance", "1.0.37"),
    Client("binance-sdk-spot", "13.3.0"),
    Client("binance-connector", "3.13.0", signs_with="hmac"),
    Client("nautilus_trader", "1.231.0", is_long=True),
    Client("cryptofeed", "3.0.1", needs_tls=True, signs_with=None),
)
GENERATOR: Final = Client("openapi-python-client", "0.29.1", is_long=True)
"""It makes a client of raftbook's own API, and needs another typer than raftbook."""


def install_missing(*, long: bool) -> None:
    missing = [one for one in (*CLIENTS, GENERATOR) if not one.is_installed and (long or not one.is_long)]
    if missing:
        FOLDER.mkdir(parents=True, exist_ok=True)
        BUILD_SETTINGS.write_text("[build_ext]\nparallel = 2\n")
        python = _find_python()
        with ThreadPoolExecutor(2) as threads:
            list(threads.map(lambda client: client.install(python), missing))


def _find_python() -> str:
    found = subprocess.run(
        [UV, "python", "find", "--system", "--no-python-downloads", PYTHON], capture_output=True, text=True, check=False
    )
    if found.returncode == 0:
        return found.stdout.strip()
    if shutil.which("micromamba") is None:
        return PYTHON  # uv downloads it, or says what is missing.
    folder = FOLDER / f"python-{PYTHON}"
    if not (folder / "bin" / "python").exists():
        create = ("micromamba", "create", "--quiet", "--yes", "--channel", "conda-forge")
        _run(*create, "--prefix", folder, f"python={PYTHON}")
    return str(folder / "bin" / "python")


def _run(*command: str | Path) -> None:
    # Compilers need not take time for fast code.
    subprocess.run(command, check=True, env={**os.environ, "CFLAGS": "-O0", "DIST_EXTRA_CONFIG": str(BUILD_SETTINGS)})


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--long", action="store_true", help="also install those of the tier `long`, which takes minutes"
    )
    try:
        install_missing(long=parser.parse_args().long)
    except subprocess.CalledProcessError as error:
        sys.exit(f"A client could not be installed: {error}")
