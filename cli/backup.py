"""`raftbook backup`: a checked copy of a node's folder, with its history."""

from __future__ import annotations

import os
import sys
from contextlib import nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from cli import options
from cli.errors import tell
from cli.node import ConfigFile, DataDir, NodeId
from cli.output import error_console, print_result
from cli.tables import facts

if TYPE_CHECKING:
    from raftbook.offline.backup import Checked

app = typer.Typer()


@app.command()
def backup(
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="A new or empty folder for the copy.")],
    config: ConfigFile,
    node_id: NodeId,
    data_dir: DataDir = None,
    output: options.Output = None,
) -> None:
    """Copies the log, snapshots and history of a node, and checks the copy.

    Run it on the machine of the node, which can keep running. The backup is finished when DIR has the file backup.json.
    `raftbook log` reads DIR like the folder of a node.
    """
    import msgspec

    from raftbook.node.config_file import load_config
    from raftbook.node.garbage_collector import tune_garbage_collector
    from raftbook.offline.backup import create_backup

    loaded = load_config(config, os.environ)
    source = loaded.node_folder(node_id, data_dir)
    tune_garbage_collector()
    with error_console().status(f"copying and checking {source}") if sys.stderr.isatty() else nullcontext():
        manifest = create_backup(source, folder, loaded.cluster.name, node_id)
    checked = manifest.checked
    size_bytes = sum(file.size_bytes for file in manifest.files.values())
    found = {"folder": str(folder), "backup_id": manifest.backup_id, "created_at": manifest.created_at}
    rows = {
        "node": f"{checked.node} of cluster {checked.cluster}",
        "log index": str(checked.log_index),
        "digest": checked.digest,
        "history": _history_text(checked),
        "size": f"{size_bytes / 2**20:,.1f} MiB",
        "backup id": manifest.backup_id,
    }
    document = {**found, **msgspec.to_builtins(checked), "size_bytes": size_bytes}
    print_result(document, output, lambda _: facts(f"the backup in {folder} is checked", rows))
    if checked.history is None or checked.history.has_gap:
        tell(f"the backup's history is incomplete, as that of {node_id} is; back up another node, or try again later")


def _history_text(checked: Checked) -> str:
    history = checked.history
    if history is None:
        return "none: the node has no history"
    begin = "" if history.complete_from <= 1 else f" from entry {history.complete_from}"
    if history.has_gap:
        return f"entries {history.last_index + 1} to {checked.snapshot_index} are missing; before that, complete{begin}"
    return f"complete{begin}"
