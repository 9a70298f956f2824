"""`raftbook backup` and `raftbook restore`: a checked copy of a node's folder, and a node's folder made from it."""

import os
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Final

import msgspec
import typer
from msgspec.structs import replace

from cli.commands.operating.consequences import OF_NEW_CLUSTER_ID
from cli.commands.operating.node import ConfigFile, DataDir, OptionalNodeId, only_node
from cli.common import completion, options
from cli.display.errors import ExitCode, WrongUsageError, start_command, tell
from cli.display.output import print_result, spinner
from cli.display.tables import facts, utc_time
from raftbook.basics.durable_files import write_whole
from raftbook.errors import DataFolderError, StorageError
from raftbook.vocabulary.types import Role
lazy from raftbook.basics.garbage_collector import tune_garbage_collector
lazy from raftbook.basics.listening import free_ports
lazy from raftbook.cluster.config.cluster import ClusterConfig, Config, NodeConfig, SecurityConfig
lazy from raftbook.cluster.config.cluster_file import FOUNDING, dumps, load_config, parse_config
lazy from raftbook.cluster.maintenance.inquiries import Progress, ask_for_progress
lazy from raftbook.cluster.maintenance.ownership import keeping_owner
lazy from raftbook.cluster.maintenance.restore import Backup, Restored, restore_for_practice, restore_same_cluster
lazy from raftbook.cluster.offline.backup import Checked, create_backup
lazy from raftbook.cluster.offline.stored_node import StoredNode
lazy from raftbook.serving.process.node import require_assertions

app = typer.Typer()

PRACTICE_FOLDER: Final = Path("practice")


class Flaw(StrEnum):
    """What a backup may lack."""

    GAPS = "gaps"
    DAMAGE = "damage"
    UNCONFIRMED = "unconfirmed"
    REFERENCES = "references"


@app.command()
def backup(
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="A new or empty folder for the copy.")],
    config: ConfigFile,
    node_id: OptionalNodeId = None,
    data_dir: DataDir = None,
    accept: Annotated[
        list[Flaw] | None,
        options.text(
            "--accept", "FLAW", "Exit with 0 despite gaps, damage, references or unconfirmed. Repeatable.", default=...
        ),
    ] = None,
    output: options.Output = None,
) -> None:
    """Copies the log, snapshots, history and references of a node, and checks the copy.

    Run it on the machine of the node, which can keep running. The backup is finished when DIR has the file backup.json.
    `raftbook log` reads DIR like the folder of a node.

    It refuses to back up a node whose log is behind the other nodes'.
    It writes the backup, but exits with 1, if the history has gaps or damage, if references of the last 30 days'
    payments are missing, or if no majority confirms the log.
    """
    loaded = load_config(config, os.environ)
    node_id = only_node(loaded) if node_id is None else node_id
    source = loaded.node_folder(node_id, data_dir)
    progress = Progress(0, (), None)

    def ask_cluster(node: StoredNode) -> int:
        nonlocal progress
        progress = ask_for_progress(loaded, node_id, node)
        return progress.commit_index

    tune_garbage_collector()
    with spinner(f"copying and checking {source}"):
        manifest = create_backup(source, folder, loaded.cluster.name, node_id, ask_cluster)
    checked = manifest.checked
    size_bytes = sum(file.size_bytes for file in manifest.files.values())
    found = {"folder": str(folder), "backup_id": manifest.backup_id, "created_at": manifest.created_at}
    rows = {
        "node": f"{checked.node} of cluster {checked.cluster}",
        "cluster id": checked.cluster_id or "none",
        "log index": str(checked.log_index),
        "compared with": ", ".join(progress.asked) or "no other node",
        "digest": checked.digest,
        "history": _history_text(checked),
        "references": _references_text(checked),
        "size": f"{size_bytes / 2**20:,.1f} MiB",
        "backup id": manifest.backup_id,
    }
    document = {**found, **msgspec.to_builtins(checked), "size_bytes": size_bytes}
    document |= {"compared_with": progress.asked, "is_up_to_date": progress.doubt is None}
    flaws = _flaws(checked, progress.doubt)
    verdict = "is readable, but may lack data" if flaws else "is checked"
    print_result(document, output, lambda _: facts(f"the backup in {folder} {verdict}", rows))
    if faults := [f"{text}. To accept this, add --accept {flaw}" for flaw, text in flaws if flaw not in (accept or ())]:
        tell("\n".join([*faults, "Keep your older backups."]))
        raise typer.Exit(ExitCode.FAILED)


def _flaws(checked: Checked, doubt: str | None) -> list[tuple[Flaw, str]]:
    """Returns what the backup may lack, each with a sentence that says what to do."""
    history, flaws = checked.history, []
    if doubt is not None:
        text = (
            f"No majority has confirmed the log ({doubt}), so the backup may lack accepted orders after entry "
            f"{checked.log_index:,}; make another one while a majority of the nodes runs"
        )
        flaws.append((Flaw.UNCONFIRMED, text))
    if history is not None and history.is_damaged:
        text = f"The history is {_history_text(checked)}; check the disk of {checked.node}, and back up another node"
        flaws.append((Flaw.DAMAGE, text))
    elif history is None or history.gaps:
        text = f"The history is incomplete, as that of {checked.node} is; back up another node, or try again later"
        flaws.append((Flaw.GAPS, text))
    if checked.references.missing:
        text = (
            f"Of the references of payments, {_references_text(checked)}. A large venue would take no payments after a "
            f"restore. Back up another node, or try again when {checked.node} runs this release and has no alert"
        )
        flaws.append((Flaw.REFERENCES, text))
    return flaws


@app.command()
def restore(
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="The backup. It is not changed.")],
    *,
    same_cluster: bool = options.flag(
        "--same-cluster", "Restore a cluster that lost all machines. Use the same backup on each."
    ),
    practice: bool = options.flag("--practice", "Make a new cluster of one node, which can run beside the live one."),
    config: str | None = options.text(
        "--config",
        "FILE",
        "The cluster's TOML file. With --practice it is optional, and its addresses and folder are not used.",
        autocompletion=completion.configs,
    ),
    node_id: str | None = options.text(
        "--id",
        "ID",
        "The node to restore. Default with --practice: the backed-up node.",
        autocompletion=completion.node_ids,
    ),
    data_dir: Path | None = options.text(
        "--data-dir",
        "DIR",
        "The folder for the nodes' data. Default: data_dir in the configuration; with --practice, ./practice.",
    ),
    output: options.Output = None,
) -> None:
    """Checks a backup, and restores a node's data folder from it.

    Choose --same-cluster after losing all machines, or --practice for a separate test copy. The restored cluster gets a
    new id, so nodes with old data cannot join. Clients can detect the restore by that id. A folder that has files is
    never overwritten. --same-cluster is refused while a node of the old cluster answers.
    """
    if same_cluster == practice:
        raise WrongUsageError(
            "give either --same-cluster, if all machines are lost, or --practice, for a copy beside the live cluster"
        )
    if same_cluster and (config is None or node_id is None):
        raise WrongUsageError("--same-cluster needs --config and --id; give those with which the node starts")
    require_assertions()
    loaded = None if config is None else load_config(config, os.environ)
    tune_garbage_collector()
    if same_cluster:
        tell(OF_NEW_CLUSTER_ID)
    with spinner(f"checking and restoring {folder}"):
        source = Backup.open(folder)
        checked = source.manifest.checked
        node_id = node_id or checked.node
        if practice:
            data_dir = data_dir or PRACTICE_FOLDER
            config = str(data_dir / f"{node_id}.toml")
            loaded = _practice_config(source, loaded, node_id, data_dir)
            restored, data_dir = _restore_for_practice(source, loaded, Path(config)), None
        else:
            assert loaded is not None
            with keeping_owner(loaded.node_folder(node_id, data_dir)):
                restored = restore_same_cluster(source, loaded, node_id, data_dir)
    assert config is not None
    found = {
        "node": node_id,
        "folder": str(loaded.node_folder(node_id, data_dir)),
        "backup_id": source.manifest.backup_id,
        "log_index": checked.log_index,
        "digest": checked.digest,
        "history": msgspec.to_builtins(checked.history),
        "references": msgspec.to_builtins(checked.references),
        **restored._asdict(),
        "url": loaded.url(node_id),
        "next": start_command(config, node_id, data_dir),
    }
    made_at = utc_time(source.manifest.created_at)
    told = (
        f"{node_id} is restored, with the log up to entry {checked.log_index} of {made_at} UTC.\n"
        f"History: {_history_text(checked)}.\n"
        f"References of payments: {_references_text(checked)}.\n"
        "An API key that was revoked after that time works again, until you revoke it again.\n"
        f"The cluster has the new id {restored.cluster_id}.\n{_advice(restored, node_id)}\n"
        + ("It needs the API keys of the backup.\n" if practice and loaded.security.require_keys else "")
        + f"Start the node, which answers at {found['url']}:\n  {found['next']}"
    )
    print_result(found, output, lambda _: told)


def _advice(restored: Restored, node_id: str) -> str:
    if restored.is_learner:
        return f"It runs already, so {node_id} votes only when it has caught up."
    if restored.voters == (node_id,):
        return f"{node_id} has the only vote."
    return f"It needs a majority of {', '.join(restored.voters)}: restore each of them from this backup."


def _practice_config(source: Backup, live: Config | None, node_id: str, data_dir: Path) -> Config:
    """Returns the configuration of a practice cluster: one node on free loopback ports, without TLS.

    It copies the limits and `require_keys` from `live`. Without `live`, it requires keys if the backup has an admin's.
    """
    keys = source.state.exchange.api_keys.records.values()
    security = SecurityConfig(require_keys=any(key.role is Role.ADMIN for key in keys))
    live = live or Config(cluster=ClusterConfig(name=source.manifest.checked.cluster), nodes=(), security=security)
    addresses = [address for node in source.members.values() for address in (node.peer_address, node.api_address)]
    addresses += [address for node in live.nodes for address in (node.peer_address, node.api_address)]
    peer, api = free_ports(2, besides={int(address.rpartition(":")[2]) for address in addresses})
    return replace(
        live,
        cluster=replace(live.cluster, data_dir=str(data_dir.resolve())),
        nodes=(NodeConfig(id=node_id, peer_address=f"127.0.0.1:{peer}", api_address=f"127.0.0.1:{api}"),),
        security=SecurityConfig(require_keys=live.security.require_keys),
        **dict.fromkeys(FOUNDING, ()),
    )


def _restore_for_practice(source: Backup, config: Config, config_file: Path) -> Restored:
    """Restores the only node of `config`, and writes its configuration."""
    if os.path.lexists(config_file):
        raise DataFolderError(f"{config_file} exists already, so nothing was changed; give another --data-dir")
    # Parse the configuration only to validate the node id.
    parse_config(dumps(config), file="the configuration for practice", environ={})
    restored = restore_for_practice(source, config, config.nodes[0].id)
    try:
        text = dumps(replace(config, cluster=replace(config.cluster, id=restored.cluster_id)))
        write_whole(config_file, text.encode())
    except OSError as error:
        raise StorageError(f"cannot write {config_file}: {error.strerror}; give another --data-dir") from error
    return restored


def _references_text(checked: Checked) -> str:
    parts = " and ".join(f"{first} to {last}" for first, last in checked.references.missing)
    return f"those of entries {parts} are missing" if parts else "complete for the last 30 days"


def _history_text(checked: Checked) -> str:
    history = checked.history
    if history is None:
        return "none: the node has no history"
    missing = f"entries {' and '.join(f'{first} to {last}' for first, last in history.gaps)} are missing"
    if history.is_damaged:
        losses = [missing] if history.gaps else []
        if history.has_lost_totals:
            losses.append("the totals of removed entries are lost")
        return f"damaged: {', and '.join(losses) or 'a node can rebuild all of it'}"
    if history.gaps:
        return missing
    return "complete" if history.complete_from <= 1 else f"complete from entry {history.complete_from}"
