"""[[keys]]: the founding keys of a cluster, which become the first commands of its log."""

from typing import TYPE_CHECKING

import pytest

from raftbook.cluster.config.checks import check_founding_admin
from raftbook.cluster.config.cluster_file import dumps, parse_config
from raftbook.cluster.config.member_settings import member_settings
from raftbook.errors import ConfigError
from raftbook.vocabulary import decode_command
from raftbook.vocabulary.commands import AddInstrument, CreateKey
from raftbook.vocabulary.types import Role
from tests.support.cluster.config_keys import parse

if TYPE_CHECKING:
    pass

PUBLIC_KEY = "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"
OTHER_PUBLIC_KEY = "21qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"


def table(**changes: str) -> str:
    """A [[keys]] table; values are TOML, `None` leaves one out."""
    keys = {
        "id": '"operator"',
        "name": '"ops@example.com"',
        "role": '"admin"',
        "accounts": '["*"]',
        "public_key": f'"{PUBLIC_KEY}"',
    } | changes
    return "\n".join(["[[keys]]", *(f"{name} = {value}" for name, value in keys.items() if value is not None)])


TRADE = {"id": '"trader01"', "role": '"trade"', "public_key": f'"{OTHER_PUBLIC_KEY}"'}


def test_bootstrap_creates_the_configured_api_keys_after_the_instruments():
    config = parse(table(accounts=None), table(**TRADE, accounts='["bob", "alice"]'))
    assert [decode_command(raw) for raw in member_settings(config).founding_commands] == [
        *config.instruments,
        CreateKey("operator", "ops@example.com", Role.ADMIN, ("*",), PUBLIC_KEY),
        CreateKey("trader01", "ops@example.com", Role.TRADE, ("alice", "bob"), OTHER_PUBLIC_KEY),
    ]
    assert isinstance(decode_command(member_settings(config).founding_commands[0]), AddInstrument)
    assert parse_config(dumps(config), file="again.toml", environ={}) == config


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"id": '"SHORT"'}, "key_id: 'SHORT' is not valid; expected a string of 8 to 32 of a-z 0-9"),
        ({"id": None}, "key_id: missing; expected a string"),
        ({"name": '"o ps"'}, "name: 'o ps' is not valid; expected a string of 1 to 64 of A-Z a-z 0-9 . _ : @ -"),
        ({"role": '"king"'}, "role: unknown value 'king'; expected read, trade, money or admin"),
        ({"public_key": '"short"'}, "public_key: 'short' is not valid; expected 43 characters"),
        ({"accounts": '"alice"'}, "accounts: got str; expected an array"),
        ({"accounts": '["al ice"]'}, "accounts: 'al ice' is not a valid identifier"),
        ({"accounts": '["alice"]'}, "an admin key is for all accounts; correct it there"),
        ({"role": '"trade"', "accounts": "[]"}, "a trade key needs at least one account"),
        ({"role": '"read"', "accounts": '["*", "alice"]'}, "accounts: '*' is not a valid identifier"),
        ({"role": '"read"', "accounts": '["a", "a"]'}, "accounts: 'a' is given more than once"),
        ({"role": '"read"', "accounts": str(list("abcdefghi"))}, "accounts: 9 accounts are given; expected an array"),
        ({"secret": '"x"'}, "'secret': unknown field"),
    ],
)
def test_an_invalid_key_is_refused_with_its_position_in_the_file(changes, message):
    with pytest.raises(ConfigError) as caught:
        parse(table(**changes))
    assert f"tiny.toml: [[keys]] no. 1: {message}" in str(caught.value)


@pytest.mark.parametrize("changes", [{"id": '"operator"'}, {"public_key": f'"{PUBLIC_KEY}"'}])
def test_a_duplicate_key_id_or_public_key_is_refused(changes):
    with pytest.raises(ConfigError) as caught:
        parse(table(), table(**TRADE | {"accounts": '["a"]'} | changes))
    assert "[[keys]] no. 2: another key has this id or this public key" in str(caught.value)


def test_a_node_that_requires_keys_needs_a_configured_admin_key_to_start():
    secured = "[security]\nrequire_keys = true\n"
    check_founding_admin(parse(), "n1")
    check_founding_admin(parse(secured, table()), "n1")
    for tables in ((), (table(**TRADE, accounts='["a"]'),)):
        with pytest.raises(ConfigError, match=r"raftbook account create NAME --role admin --offline"):
            check_founding_admin(parse(secured, *tables), "n1")
