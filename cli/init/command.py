"""`raftbook init`: checks the options, and writes all files of a new venue or none."""

import os
import re
import shutil
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import typer

from cli.common import options
from cli.display.errors import WrongUsageError, tell
from cli.display.output import print_json, wants_table
from raftbook.basics.file_names import CLUSTER_NOTE_NAME
from raftbook.errors import AddressInUseError, CertificateError, ConfigError, RaftbookError
lazy from cli.commands.operating.account import new_key
lazy from cli.init.venue import Venue, is_name
lazy from raftbook.basics.durable_files import make_folder, write_whole
lazy from raftbook.basics.host_names import HOST_NAME_PATTERN
lazy from raftbook.basics.listening import ListenAddress
lazy from raftbook.cluster.config.cluster_file import parse_config, shipped_configs
lazy from raftbook.security.certificate_files import CertificateFolder
lazy from raftbook.security.certificates import AUTHORITY_DAYS, LEAF_DAYS, node_names
lazy from raftbook.security.client_addresses import is_loopback
lazy from raftbook.security.signing import format_key

app = typer.Typer()

_PORT: Final = options.whole_number(1, 65535)
REHEARSAL: Final = """--host: several hosts must be separate machines, not loopback.
To rehearse a secured cluster here, give only --host 127.0.0.1, and start that
node as init says. Then, in its folder, add n2, and n3 in the same way:
    export RAFTBOOK_URL=https://127.0.0.1:8101
    export RAFTBOOK_API_KEY=@admin.key RAFTBOOK_CA_FILE=certs/ca.pem
    raftbook node join $RAFTBOOK_URL --id n2 &
    raftbook cluster promote n2    # once it has joined"""


@app.command()
def init(
    *,
    folder: str = typer.Argument(metavar="FOLDER", help="A new or existing folder for the venue's files."),
    source: str = options.text(
        "--from", "CONFIG", "The built-in configuration to copy markets from, such as `prediction`.", default="single"
    ),
    hosts: list[str] | None = options.text(
        "--host", "ADDRESS", "This machine's name or IP address. For several nodes, give one each. Default: loopback."
    ),
    public_url: str | None = options.text(
        "--public-url", "URL", "Serve one node at this https address through the Caddy proxy. Replaces --host."
    ),
    port: int = options.text("--port", "PORT", "The port for clients.", default=8101, parser=_PORT),
    peer_port: int | None = options.text(
        "--peer-port",
        "PORT",
        "The port for other nodes. Default: --port minus 1000, or 7101 if that is below 1024.",
        parser=_PORT,
    ),
    output: options.Output = None,
) -> None:
    """Writes a secured venue: its configuration, certificates and admin key.

    It starts nothing, overwrites nothing, and prints the next commands.
    """
    peer_port = peer_port or (port - 1000 if port - 1000 >= 1024 else 7101)
    keys = [new_key("admin", "admin", None)]
    try:
        venue = _checked_venue(Path(os.path.realpath(folder)), source, hosts or [], public_url, (port, peer_port))
        if venue.has_maker:
            keys.append(new_key("maker", "trade", "maker"))
        configuration = venue.configuration([command for command, _ in keys])
        parse_config(configuration, file="these options give no valid configuration", environ={})
        files = {f"{command.name}.key": f"{format_key(key)}\n" for command, key in keys} | venue.service_files()
        # Write the configuration last, so that no node can start from the incomplete files of a killed `init`.
        files["raftbook.toml"] = configuration
        _write(venue, files)
    except ConfigError as error:
        raise WrongUsageError(str(error)) from error
    except OSError as error:
        raise RaftbookError(f"cannot write to {folder}: {error.strerror}; fix that, or name another folder") from error
    if len(venue.hosts) == 2:
        tell("warning: two nodes stop trading when either fails; three survive the loss of one")
    if venue.runs_here:
        _warn_of_taken_ports(venue)
    written = sorted([*files, *(["certs"] if venue.hosts else [])])
    if not wants_table(output):
        steps = [{"step": step, "commands": commands} for step, commands in venue.next_steps()]
        print_json({"folder": str(venue.folder), "files": written, "urls": venue.urls, "next": steps})
        return
    print(f"Wrote {', '.join(written)}.\nKeep the .key files secret, and make a backup of them.")
    if venue.hosts and venue.runs_here:
        print("With ca_key_file, an admin key gets certificates for any name. Delete that line if no node will join.")
    for step, commands in venue.next_steps():
        print(f"\n{step}:", *commands, sep="\n    ")
    print(f"\nThe operator's page is {venue.origin or venue.urls[0]}/admin. It takes the text of admin.key.")


def _warn_of_taken_ports(venue: Venue) -> None:
    (node,) = venue.nodes
    for option, address in (("--port", node.api), ("--peer-port", node.peer)):
        with suppress(ConfigError):  # Ignore an address that this machine does not have: it may be assigned later.
            try:
                ListenAddress.for_clients(node.id, address, node.listen_host).bind().close()
            except AddressInUseError:
                tell(
                    f"warning: port {address.port} is in use, so this venue cannot start yet; stop the program that "
                    f"uses it, or run init for a new folder with another {option}"
                )


def _checked_venue(
    folder: Path, source: str, hosts: Sequence[str], public_url: str | None, ports: tuple[int, int]
) -> Venue:
    if not str(folder).isprintable():
        raise WrongUsageError(f"the path {str(folder)!a} has an unprintable character; name another folder")
    if source not in shipped_configs():
        raise WrongUsageError(f"--from: {source!r} is not built in; choose one of {', '.join(shipped_configs())}")
    hosts = [host.strip("[]").lower() for host in hosts]
    try:
        node_names("n1", hosts)
    except CertificateError as error:
        raise WrongUsageError(f"--host: {error}") from error
    if len(hosts) > 1 and all(map(is_loopback, hosts)):
        raise WrongUsageError(REHEARSAL)
    if len(hosts) > 1 and (len(set(hosts)) < len(hosts) or any(map(is_loopback, hosts))):
        raise WrongUsageError("--host: give each machine once, with the address at which the others reach it")
    if hosts and public_url is not None:
        raise WrongUsageError(
            "--public-url serves one node on this machine, which needs no --host; leave out one of the two. "
            "For a proxy in front of several nodes, see docs/operating/reverse-proxy.md"
        )
    return Venue(folder, source, hosts, None if public_url is None else _origin(public_url, ports), *ports)


def _origin(url: str, node_ports: Sequence[int]) -> str:
    """Returns the URL as browsers write it in the header Origin."""
    match = re.fullmatch(r"https://([^:/]+)(?::([0-9]{1,5}))?/?", url.lower())
    if match is None or not HOST_NAME_PATTERN.fullmatch(match[1]) or not is_name(match[1]):
        raise WrongUsageError(
            "--public-url: expected https and a name without a path, such as https://game.example.edu; "
            "for an IP address, use --host"
        )
    port = int(match[2] or 443)
    if taken := {80, 443}.intersection(node_ports):
        raise WrongUsageError(f"Caddy needs port {min(taken)}; give the node another one, such as --port 8201")
    if port in (0, 80, *node_ports) or port > 65535:
        raise WrongUsageError(f"--public-url: Caddy cannot serve https on port {port}; leave out the port")
    return f"https://{match[1]}" + (f":{port}" if port != 443 else "")


def _write(venue: Venue, files: Mapping[str, str]) -> None:
    """Writes the certificates, and then `files`. After an error or Ctrl-C, it removes all that it has made."""
    folder = venue.folder
    # A node that finds old data would ignore the new keys.
    if found := [name for name in (*files, "certs", "data", CLUSTER_NOTE_NAME) if os.path.lexists(folder / name)]:
        raise RaftbookError(f"{folder} already has {', '.join(found)}, so nothing was written; name another folder")
    with ExitStack() as undo:
        for path in (*reversed(folder.parents), folder):
            if not path.exists():
                make_folder(path)
                undo.callback(path.rmdir)
        if venue.runs_here:
            make_folder(folder / "data")
            undo.callback((folder / "data").rmdir)
        if venue.hosts:
            certificates, now = CertificateFolder(folder / "certs"), datetime.now(UTC)
            certificates.path.mkdir()
            undo.callback(shutil.rmtree, certificates.path)
            certificates.init(now=now, days=AUTHORITY_DAYS)
            for node in venue.nodes:
                certificates.new_node(node.id, node.client_hosts, now=now, days=LEAF_DAYS)
            certificates.for_phones()
        for name, text in files.items():
            path = folder / name
            path.touch(0o600, exist_ok=False)
            undo.callback(path.unlink)
            write_whole(path, text.encode())
            if path.suffix != ".key":
                path.chmod(0o644)  # Ignore the umask: on a host, another user must read the configuration.
        undo.pop_all()
