"""Debian machines with systemd as their first process, in a network of their own. Needs root.

A machine is a container of systemd-nspawn. Its disk is an overlay over read-only layers: Debian, and an installation.
"""

import os
import shlex
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tests.support.waiting import block_until

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

PROGRAMS: Final = {"debootstrap": "debootstrap", "systemd-nspawn": "systemd-container", "ip": "iproute2"}
"""What the host needs, and the Debian package of each."""
PACKAGES: Final = "systemd,systemd-sysv,dbus,ca-certificates,curl,nftables,python3,gcc,libc6-dev"
DEADLINE_S: Final = 180.0
HOME: Final = "/root"

_NSPAWN: Final = ("systemd-nspawn", "--quiet", "--register=no", "--keep-unit", "--link-journal=no")
_REBOOT_EXIT_CODE: Final = 133
_TRUSTED: Final = "/etc/ssl/certs/ca-certificates.crt"
_OF_THE_INDEX: Final = ("PIP_INDEX_URL", "http_proxy", "https_proxy", "no_proxy")
_TAG: Final = f"raftbook{os.getpid()}"
_HIERARCHIES: Final = [
    place
    for name in ("", "unified", "systemd")
    if (place := Path("/sys/fs/cgroup", name)).joinpath("cgroup.procs").exists()
]


def _call(*command: object) -> None:
    ended = subprocess.run(
        list(map(str, command)), stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    assert ended.returncode == 0, f"{command} ended with {ended.returncode}\n{ended.stdout[-3000:]}\n{ended.stderr}"


def _in_own_group(name: str, script: str) -> list[str]:
    """The command that runs `script` in a control group and a mount namespace of its own."""
    groups = [hierarchy / name for hierarchy in _HIERARCHIES]
    entering = "".join(f"mkdir -p {group}; echo $$ > {group}/cgroup.procs; " for group in groups)
    own_state = "mkdir -p /run/systemd/nspawn; mount -t tmpfs tmpfs /run/systemd/nspawn; "
    return ["unshare", "--mount", "sh", "-ec", entering + own_state + script]


def _remove_group(name: str) -> None:
    for hierarchy in _HIERARCHIES:
        for folder, _, _ in os.walk(hierarchy / name, topdown=False):
            block_until(lambda folder=folder: Path(folder).rmdir() or True, ignoring=OSError)


def install_debian(root: Path) -> None:
    _call("debootstrap", "--variant=minbase", f"--include={PACKAGES}", "bookworm", root)
    # Debian's Python is too old, so the machines get a copy of this one.
    python = Path(sys.base_prefix).resolve()
    assert python != Path("/usr"), "run this with a Python that has a folder of its own, such as one from uv"
    _call("cp", "--archive", python, root / "opt" / "python")
    (root / "usr/local/bin/python3.15").symlink_to("/opt/python/bin/python3.15")


def download_wheels(root: Path, wheels: Path) -> None:
    """Downloads what *.lock and build.txt in `wheels` require, for the Python in `root`. Machines reach no index."""
    script = """
        python3.15 -m venv /tmp/pip; cd /wheels
        for lock in *.lock; do /tmp/pip/bin/pip download --no-deps --requirement $lock; done
        /tmp/pip/bin/pip download --requirement build.txt
    """
    command = [
        *_NSPAWN,
        *("--pipe", f"--directory={root}", f"--bind={wheels}:/wheels", f"--bind-ro={_TRUSTED}"),
        *(f"--setenv={name}={os.environ[name]}" for name in _OF_THE_INDEX if name in os.environ),
        *(f"--setenv=PIP_CERT={_TRUSTED}", "sh", "-ec", script),
    ]
    try:
        _call(*_in_own_group(_TAG, f"exec {shlex.join(command)}"))
    finally:
        _remove_group(_TAG)


class Switch(ExitStack):
    """A switch for 10.0.0.0/24 without a way out. At its end, all its machines are destroyed."""

    def __init__(self, folder: Path, wheels: Path) -> None:
        super().__init__()
        self.folder, self.wheels = folder, wheels
        self.machines: list[Machine] = []
        self._switch = f"{_TAG}-switch"
        _call("ip", "netns", "add", self._switch)
        self.callback(_call, "ip", "netns", "delete", self._switch)
        _call("ip", "-n", self._switch, "link", "add", "switch", "up", "type", "bridge")

    def add(self, name: str, address: str, layers: Sequence[Path]) -> Machine:
        """Boots a new machine. The first of its layers is the top one."""
        port = f"port{len(self.machines)}"
        machine = Machine(self, name, address, layers, f"{_TAG}-{len(self.machines)}")
        _call("ip", "netns", "add", machine.tag)
        self.callback(machine.destroy)
        self.machines.append(machine)
        _call("ip", "-n", self._switch, "link", "add", port, "type", "veth", "peer", "eth0", "netns", machine.tag)
        _call("ip", "-n", self._switch, "link", "set", port, "master", "switch", "up")
        # A machine that takes the address of a lost one is found at once.
        hardware = "02:00:" + ":".join(f"{int(part):02x}" for part in address.split("."))
        _call("ip", "-n", machine.tag, "link", "set", "eth0", "address", hardware, "up")
        _call("ip", "-n", machine.tag, "link", "set", "lo", "up")
        machine.add_address(address)
        machine.boot()
        return machine


class Machine:
    def __init__(self, network: Switch, name: str, address: str, layers: Sequence[Path], tag: str) -> None:
        self.name, self.address, self.tag = name, address, tag
        self._layers, self._wheels = layers, network.wheels
        self._folder = network.folder / tag
        self._process: subprocess.Popen[bytes] | None = None
        for part in ("upper/etc", "work", tag):
            (self._folder / part).mkdir(parents=True)
        (self._folder / "upper/etc/machine-id").write_text("")
        (self._folder / "upper/etc/hostname").write_text(f"{name}\n")

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def boot(self) -> None:
        folder, lower = self._folder, ":".join(map(str, self._layers))
        options = f"lowerdir={lower},upperdir={folder}/upper,workdir={folder}/work"
        mount = ["mount", "-t", "overlay", "overlay", "-o", options, str(folder / self.tag)]
        boot = [
            *_NSPAWN,
            *("--boot", "--console=passive", "--resolv-conf=off", f"--directory={folder / self.tag}"),
            *(f"--network-namespace-path=/run/netns/{self.tag}", f"--bind-ro={self._wheels}:/wheels"),
        ]
        command = _in_own_group(self.tag, f"{shlex.join(mount)}; exec {shlex.join(boot)}")
        with (folder / "console").open("wb") as console:
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=console, stderr=console, start_new_session=True
            )
        block_until(lambda: self._init() or not self.is_running, deadline_s=DEADLINE_S)
        assert self.is_running, f"{self.name} does not boot:\n{(folder / 'console').read_text(errors='replace')}"
        self.wait_until("[[ $(systemctl is-system-running) =~ ^(running|degraded) ]]")

    def reboot(self) -> None:
        assert self._process is not None
        self.attempt("systemctl reboot")
        assert self._process.wait(DEADLINE_S) == _REBOOT_EXIT_CODE
        _remove_group(self.tag)
        self.boot()

    def keep_as(self, layer: Path) -> None:
        """Shuts the machine down. What was written to its disk becomes a layer."""
        assert self._process is not None
        self._process.terminate()
        self._process.wait(DEADLINE_S)
        (self._folder / "upper").rename(layer)
        self.destroy()

    def destroy(self) -> None:
        """Pulls the plug, and removes the disk."""
        if not self._folder.exists():
            return
        if self._process is not None:
            if (init := self._init()) is not None:
                with suppress(ProcessLookupError):
                    os.kill(init, signal.SIGKILL)
            else:
                self._process.kill()
            self._process.wait()
        _remove_group(self.tag)
        _call("ip", "netns", "delete", self.tag)
        shutil.rmtree(self._folder)

    def add_address(self, address: str) -> None:
        _call("ip", "-n", self.tag, "address", "add", f"{address}/24", "dev", "eth0")

    def remove_address(self, address: str) -> None:
        _call("ip", "-n", self.tag, "address", "delete", f"{address}/24", "dev", "eth0")

    def enable_forwarding(self) -> None:
        _call("ip", "netns", "exec", self.tag, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")

    def _init(self) -> int | None:
        """The process id of the machine's systemd, on the host."""
        if self._process is None or not self.is_running:
            return None
        with suppress(OSError):
            for child in Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children").read_text().split():
                if Path(f"/proc/{child}/comm").read_text() == "systemd\n":
                    return int(child)
        return None

    def attempt(
        self,
        script: str,
        *,
        given: bytes = b"",
        timeout_s: float = DEADLINE_S,
        variables: Mapping[str, str] | None = None,
    ) -> subprocess.CompletedProcess[bytes]:
        """Runs a script of bash as root, in root's home. It ends at the first command that fails."""
        init = self._init()
        assert init is not None, f"{self.name} does not run"
        environment = {
            "PATH": "/usr/local/bin:/usr/sbin:/usr/bin",
            "LANG": "C.UTF-8",
            "HOME": HOME,
            **(variables or {}),
        }
        command = [
            *("nsenter", f"--target={init}", "--mount", "--uts", "--ipc", "--net", "--pid"),
            *("env", "-i", f"--chdir={HOME}", *(f"{name}={value}" for name, value in environment.items())),
            *("bash", "-eu", "-o", "pipefail", "-c", script),
        ]
        return subprocess.run(command, input=given, capture_output=True, timeout=timeout_s, check=False)

    def run(
        self,
        script: str,
        *,
        given: bytes = b"",
        timeout_s: float = DEADLINE_S,
        variables: Mapping[str, str] | None = None,
    ) -> bytes:
        """As `attempt`, but the script must succeed. Returns its standard output."""
        ended = self.attempt(script, given=given, timeout_s=timeout_s, variables=variables)
        told = (ended.stdout + ended.stderr).decode(errors="replace")[-5000:]
        assert ended.returncode == 0, f"on {self.name}, this ended with {ended.returncode}:\n{script}\n{told}"
        return ended.stdout

    def wait_until(self, script: str) -> None:
        """Runs `script` again until it succeeds."""
        paced = f"trap '[ $? = 0 ] || sleep 1' EXIT\n{script}"
        block_until(lambda: self.run(paced) or True, deadline_s=DEADLINE_S, ignoring=AssertionError)

    def write(self, path: str, text: str) -> None:
        self.run(f"cat > {path}", given=text.encode())

    def copy_to(self, other: Machine, paths: str) -> None:
        """Copies files from root's home to that of the other machine."""
        other.run("tar -x", given=self.run(f"tar -c {paths}"))
