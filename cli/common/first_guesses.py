"""Commands and options that newcomers try and that do not exist, and what to type in their place. Pure."""

from typing import Final

GUESSES: Final = {
    ("buy", "place"): "use `raftbook submit buy 10 ACME @ 100`",
    ("order",): "use `raftbook submit` or `raftbook orders`",
    ("sell",): "use `raftbook submit sell 10 ACME @ 100`",
    ("amend", "modify", "replace *", "replace --id"): (
        "use `raftbook replace --order-id N --account ACCOUNT --price PRICE`"
    ),
    ("cancel --all", "cancel all"): "use `raftbook cancel-all --account ACCOUNT`",
    ("cancel *", "cancel --id"): "use `raftbook cancel --order-id N --account ACCOUNT`",
    ("submit --market",): "use `raftbook submit buy 10 ACME --type market`",
    ("orders --all",): "use `raftbook orders --status all`",
    ("symbols", "markets"): "use `raftbook instruments`",
    ("depth", "price", "quote", "ticker", "book --symbol"): "use `raftbook book SYMBOL`",
    ("portfolio",): "use `raftbook balances`, or `raftbook positions` for contracts",
    ("ledger", "statement", "history ledger"): "use `raftbook history export --what ledger --account ACCOUNT FILE`",
    ("serve", "run"): "use `raftbook node start --config single`",
    ("cluster start",): "start each node in its own terminal: `raftbook node start --config local-3 --id n1`",
    ("cluster init",): "use `raftbook init FOLDER`",
    ("sandbox start",): "use `raftbook sandbox`",
    ("stop", "node stop", "instance stop", "sandbox stop"): "press Ctrl-C in its terminal, or send SIGTERM",
    ("cluster stop",): "press Ctrl-C in the terminal of each node, or send each SIGTERM",
    ("node restart",): "press Ctrl-C in its terminal, and run the same `raftbook node start` again",
    ("nodes", "node status", "node list"): "use `raftbook cluster status`",
    ("node start --port",): "the ports are in the configuration; `raftbook init FOLDER --port PORT` writes one",
    ("instance start --port",): "use --listen 127.0.0.1:PORT",
    ("instrument create",): "use `raftbook instrument add`",
    ("symbol", "market"): "use `raftbook instrument add`, or `raftbook instruments` for a list",
    ("key", "keys"): "use `raftbook account create`, `raftbook account revoke` or `raftbook account list`",
    ("account freeze", "account suspend"): "use `raftbook account block`",
    ("proof",): "use `raftbook receipt fill` or `raftbook receipt balance`",
    ("balances --as-of",): "use --before TIME",
    ("account add", "user", "users"): "`raftbook account create` creates an API key",
    ("login",): "give your key with --api-key @FILE, or in RAFTBOOK_API_KEY",
    ("version", "-V", "-v"): "use `raftbook --version`",
    ("* --json",): "most commands print JSON in a pipe, or with -o json",
}
"""Maps the words after `raftbook` to advice. A star stands for any command, or for any argument."""


def advice_for(command: str, word: str) -> str | None:
    """Returns the advice for a `word` that `command` does not know. `command` is empty for `raftbook` itself."""
    advice = {guess: text for guesses, text in GUESSES.items() for guess in guesses}
    general = f"* {word}" if word.startswith("-") else f"{command} *"
    return advice.get(f"{command} {word}".strip(), advice.get(general))
