"""`raftbook gateway …`: one address for several shards."""

from typing import Annotated

import typer

from cli.common import completion, options
from cli.common.access import api_key_option
lazy from raftbook.extras.shards.gateway import run

app = typer.Typer(
    help="Run a gateway: a proxy that routes each request to the cluster that trades its symbol.", no_args_is_help=True
)


@app.command()
def start(
    shards: str = options.text(
        "--shards",
        "FILE",
        "The TOML file that assigns symbols to clusters, or the name of an included one, such as two-shards.",
        autocompletion=completion.shard_maps,
        default=...,
    ),
    listen: str = options.text(
        "--listen",
        "HOST:PORT",
        "The address for clients. Other machines can connect only with TLS.",
        default="127.0.0.1:8100",
    ),
    api_key: Annotated[str | None, api_key_option("The API key that the gateway uses for all its clients.")] = None,
    output: options.Output = None,
) -> None:
    """Runs a gateway until SIGTERM or Ctrl-C. It forwards each command and feed to the cluster of its symbol.

    It stores nothing, so you can run several and use another one when one fails.
    """
    del output  # A gateway's output is its log, on standard error.
    raise typer.Exit(run(shards, listen, api_key=api_key))
