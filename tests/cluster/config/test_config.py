"""A configuration is read whole and right, or refused with one sentence that says where and what to write."""

from pathlib import Path

import pytest

from raftbook.cluster.config.cluster import (
    Address,
    ClusterConfig,
    Durability,
    LimitsConfig,
    RaftConfig,
    parse_address,
)
from raftbook.cluster.config.cluster_file import dumps, load_config
from raftbook.errors import ConfigError
from raftbook.vocabulary.commands import AddInstrument
from raftbook.vocabulary.types import Number
from tests.support.config_texts import MINIMAL, error_of, parse

SHIPPED = {"single": 1, "local-3": 3, "local-5": 5}


@pytest.mark.parametrize(("name", "node_count"), SHIPPED.items())
def test_shipped_configurations_load_by_their_bare_name(name: str, node_count: int):
    config = load_config(name, {})
    assert config.cluster == ClusterConfig(name=name, data_dir="data", durability=Durability.FSYNC)
    assert [(node.id, node.peer.port, node.api.port) for node in config.nodes] == [
        (f"n{number}", 7100 + number, 8100 + number) for number in range(1, node_count + 1)
    ]
    assert [*config.instruments] == [AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0))]


def test_omitted_settings_have_their_documented_defaults():
    config = parse(MINIMAL)
    assert config.cluster.durability is Durability.FSYNC
    assert config.limits == LimitsConfig()
    assert config.raft == RaftConfig(
        heartbeat_s=0.05, election_timeout_min_s=0.4, election_timeout_max_s=0.8, fallback_timeout_s=1.5
    )
    assert config.instruments == ()


def test_the_defaults_pass_their_own_checks():
    assert parse(dumps(parse(MINIMAL))) == parse(MINIMAL)


@pytest.mark.parametrize("name", ["single", "spot", "prediction", "power"])
def test_shipped_configurations_do_not_enable_the_prefer_trading_history_setting(name: str):
    assert not load_config(name, {}).history.prefer_trading


def test_a_local_config_file_takes_precedence_over_a_shipped_configuration_of_the_same_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.chdir(tmp_path)
    assert load_config("local-3", {}).cluster.name == "local-3"
    (tmp_path / "local-3").mkdir()  # A folder of that name is no configuration.
    assert load_config("local-3", {}).cluster.name == "local-3"
    (tmp_path / "local-3").rmdir()
    (tmp_path / "local-3").write_text(MINIMAL)
    assert load_config("local-3", {}).cluster.name == "tiny"
    assert load_config(tmp_path / "local-3", {}).cluster.name == "tiny"


def test_an_unknown_configuration_name_gets_a_list_of_the_shipped_names():
    with pytest.raises(
        ConfigError,
        match=r"no configuration 'local-4'.*\(local-3, local-5, power, prediction, shard-1, .*, tls-3\)",
    ):
        load_config("local-4", {})


def test_the_error_for_an_unreadable_config_file_gives_the_cause(tmp_path: Path):
    with pytest.raises(ConfigError, match=r"absent\.toml: cannot be read \(no such file"):
        load_config(tmp_path / "absent.toml", {})
    with pytest.raises(ConfigError, match=r"cannot be read \(is a directory\)"):
        load_config(tmp_path, {})
    (tmp_path / "latin.toml").write_bytes(b'[cluster]\nname = "caf\xe9"')
    with pytest.raises(ConfigError, match="not UTF-8 at byte 21"):
        load_config(tmp_path / "latin.toml", {})
    (tmp_path / "huge.toml").write_bytes(b"#" * (1 << 21))
    with pytest.raises(ConfigError, match="name: missing"):
        load_config(tmp_path / "huge.toml", {})
    (tmp_path / "huge.toml").write_bytes(b"#" * ((1 << 25) + 1))
    with pytest.raises(ConfigError, match="may have at most 32 MiB"):
        load_config(tmp_path / "huge.toml", {})


def test_a_node_is_found_by_id_and_an_unknown_id_is_an_error():
    config = load_config("local-3", {})
    assert config.node("n2").api == Address("127.0.0.1", 8102)
    with pytest.raises(ConfigError, match="cluster local-3 has no node 'n4'; its nodes are n1, n2, n3"):
        config.node("n4")


def test_a_node_keeps_its_files_in_a_folder_of_its_own():
    config = load_config("local-3", {})
    assert config.node_folder("n2") == Path("data/n2")
    assert config.node_folder("n2", "/elsewhere") == Path("/elsewhere/n2")
    with pytest.raises(ConfigError):
        config.node_folder("../n2")


# One row for each thing that can be wrong: what to replace in MINIMAL, by what, and the whole message.
FAULTS = [
    pytest.param(
        '[cluster]\nname = "tiny"',
        "",
        'tiny.toml: [cluster] name: missing; for example, write name = "local-3"',
        id="missing key",
    ),
    pytest.param(
        'id = "n1"', "", 'tiny.toml: [[nodes]] no. 1: id: missing; for example, write id = "n1"', id="missing id"
    ),
    pytest.param(
        "[cluster]",
        "[limits]\nmax_bodi_bytes = 4096\n[cluster]",
        "tiny.toml: [limits] max_bodi_bytes: there is no such key; did you mean max_body_bytes?",
        id="misspelt key",
    ),
    pytest.param(
        "[cluster]",
        "[raft]\nzzz = 1\n[cluster]",
        "tiny.toml: [raft] zzz: there is no such key; known names: heartbeat_s, election_timeout_min_s, "
        "election_timeout_max_s, fallback_timeout_s, founding_wait_s",
        id="key like no other",
    ),
    pytest.param(
        "[[nodes]]", "[[node]]", "tiny.toml: there is no table 'node'; did you mean nodes?", id="misspelt table"
    ),
    pytest.param(
        "[[nodes]]",
        "[nodes]",
        "tiny.toml: nodes is a list of tables; write [[nodes]] above the keys of each one",
        id="table instead of list",
    ),
    pytest.param(
        "[cluster]",
        "[[cluster]]",
        "tiny.toml: cluster is a single table; write [cluster] above its keys",
        id="list instead of table",
    ),
    pytest.param(
        "[cluster]",
        "[cluster",
        "tiny.toml: not valid TOML: Expected ']' at the end of a table declaration (at line 2, column 9); "
        "correct the file",
        id="broken TOML",
    ),
    pytest.param(
        "[cluster]",
        "\xa0[cluster]",
        "tiny.toml: not valid TOML: Invalid statement (at line 2, column 1); "
        "that line has a no-break space, so type it again with plain spaces",
        id="no-break space",
    ),
    pytest.param(
        '"tiny"',
        '"a b"',
        "tiny.toml: [cluster] name: expected 1 to 64 of A-Z a-z 0-9 . _ -, starting with a letter or digit, not 'a b'; "
        'for example, write name = "local-3"',
        id="name with a space",
    ),
    pytest.param(
        '"tiny"',
        '"tiny"\ndurability = "fsnyc"',
        'tiny.toml: [cluster] durability: expected "fsync" or "os", not \'fsnyc\'; '
        'for example, write durability = "fsync"',
        id="unknown durability",
    ),
    pytest.param(
        '"tiny"',
        '"tiny"\ndata_dir = ""',
        "tiny.toml: [cluster] data_dir: expected str of length >= 1, not ''; for example, write data_dir = \"data\"",
        id="empty data_dir",
    ),
    pytest.param(
        '"n1"',
        '"../n1"',
        "tiny.toml: [[nodes]] no. 1: id: expected 1 to 32 of a-z 0-9 -, starting with a letter or digit, not '../n1'; "
        'for example, write id = "n1"',
        id="id that climbs out of data_dir",
    ),
    pytest.param(
        "[cluster]",
        "[limits]\nmax_body_bytes = 9223372036854775808\n[cluster]",
        "tiny.toml: [limits] max_body_bytes: expected int <= 268435456, not 9223372036854775808; "
        "for example, write max_body_bytes = 4194304",
        id="huge number",
    ),
    pytest.param(
        "[cluster]",
        "[limits]\nmax_body_bytes = true\n[cluster]",
        "tiny.toml: [limits] max_body_bytes: expected int, not True; for example, write max_body_bytes = 4194304",
        id="wrong type",
    ),
    pytest.param(
        "[cluster]",
        "[raft]\nheartbeat_s = nan\n[cluster]",
        "tiny.toml: [raft] heartbeat_s: expected float >= 0.005, not nan; for example, write heartbeat_s = 0.05",
        id="not a number",
    ),
    pytest.param(
        "[cluster]",
        "[limits]\naccount_max_items = 9\nmax_commands_per_request = 10\n[cluster]",
        "tiny.toml: [limits] max_commands_per_request: 10 is more than account_max_items, which is 9; "
        "lower max_commands_per_request or raise account_max_items",
        id="a request that no account could ever send",
    ),
    pytest.param(
        "[cluster]",
        "[limits]\nmax_held_body_bytes_per_address = 4096\n[cluster]",
        "tiny.toml: [limits] max_body_bytes: 4194304 is more than max_held_body_bytes_per_address, which is 4096; "
        "lower max_body_bytes or raise max_held_body_bytes_per_address",
        id="a body that nobody could ever send",
    ),
    pytest.param(
        "[cluster]",
        "[limits]\nmax_held_body_bytes = 8_000_000\n[cluster]",
        "tiny.toml: [limits] max_held_body_bytes_per_address: 134217728 is more than max_held_body_bytes, "
        "which is 8000000; lower max_held_body_bytes_per_address or raise max_held_body_bytes",
        id="an address that may hold more than all",
    ),
    pytest.param(
        "[cluster]",
        "[limits]\nreports_kept = 9_999\n[cluster]",
        "tiny.toml: [limits] max_commands_per_request: 10000 is more than reports_kept, which is 9999; "
        "lower max_commands_per_request or raise reports_kept",
        id="a request whose first reports are forgotten before its last ones are made",
    ),
    pytest.param(
        "[cluster]",
        "[limits]\nstorage_reserve_bytes = 256\n[cluster]",
        "tiny.toml: [limits] storage_reserve_bytes: expected int >= 1048576, not 256; for example, write "
        "storage_reserve_bytes = 268435456",
        id="a reserve in MiB",
    ),
    pytest.param(
        "[cluster]",
        "[raft]\nheartbeat_s = 0.2\n[cluster]",
        "tiny.toml: [raft] election_timeout_min_s: 0.4 must be greater than 3 times heartbeat_s; raise it above 0.6",
        id="elections as fast as heartbeats",
    ),
    pytest.param(
        "[cluster]",
        "[raft]\nelection_timeout_max_s = 0.4\n[cluster]",
        "tiny.toml: [raft] election_timeout_max_s: 0.4 must be greater than election_timeout_min_s; raise it above 0.4",
        id="nothing to draw election timeouts from",
    ),
    pytest.param(
        "[cluster]",
        "[raft]\nfallback_timeout_s = 0.5\n[cluster]",
        "tiny.toml: [raft] fallback_timeout_s: 0.5 must be greater than election_timeout_max_s; raise it above 0.8",
        id="a leader that gives up first",
    ),
    pytest.param(
        MINIMAL,
        '[cluster]\nname = "tiny"',
        "tiny.toml: there are no nodes; add a [[nodes]] table with id, peer_address and api_address",
        id="no nodes",
    ),
    pytest.param(
        "127.0.0.1:8101",
        "127.0.0.1",
        "tiny.toml: [[nodes]] no. 1: api_address: '127.0.0.1' is not HOST:PORT with a port from 1 to 65535; "
        'write for example "127.0.0.1:7101"',
        id="no port",
    ),
    pytest.param(
        "127.0.0.1:8101",
        "localhost:7101",
        "tiny.toml: [[nodes]] no. 1: api_address: localhost:7101 is also the peer_address of node n1; "
        "give each its own port",
        id="one address under two names",
    ),
]


@pytest.mark.parametrize(("written", "instead", "message"), FAULTS)
def test_a_config_error_names_the_place_and_the_fix_in_one_sentence(written: str, instead: str, message: str):
    assert written in MINIMAL
    assert error_of(MINIMAL.replace(written, instead, 1)) == message


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1", "127.3.2.1", "[::1]"])
def test_every_loopback_address_is_accepted(host: str):
    assert parse(MINIMAL.replace("127.0.0.1:8101", f"{host}:8101")).node("n1").api == Address(host.strip("[]"), 8101)


@pytest.mark.parametrize(
    "text",
    ["", ":", "host", "host:", ":7101", "host:0", "host:65536", "host:7101x", "host: 7101", "host:-1", "::1:7101",
     "[::1]", "[::1]7101", "[host]:7101", "host:1000000", "[]:7101", "host:\u0667\u0661", "[::1%lo]:7101"],
)  # fmt: skip
def test_a_malformed_address_is_refused(text: str):
    with pytest.raises(ConfigError, match="is not HOST:PORT with a port from 1 to 65535"):
        parse_address(text)


def test_a_fix_address_is_validated_like_other_addresses_and_used_only_if_fix_is_enabled():
    assert load_config("local-3", {}).fix_address("n2") == ("127.0.0.1", 9102)
    assert load_config("local-3", {"RAFTBOOK_FIX_ENABLED": "false"}).fix_address("n2") is None
    assert "fix_address: 127.0.0.1:8101 is also the api_address" in error_of(two_nodes(fix_address="127.0.0.1:8101"))
    assert "needs TLS and keys" in error_of(two_nodes(fix_address="10.0.0.2:9101"))


def two_nodes(**second: str) -> str:
    values = {"id": "n2", "peer_address": "127.0.0.1:7102", "api_address": "127.0.0.1:8102"} | second
    return MINIMAL + "[[nodes]]\n" + "".join(f'{key} = "{value}"\n' for key, value in values.items())


def test_duplicate_node_ids_and_addresses_are_refused():
    assert len(parse(two_nodes()).nodes) == 2
    assert (
        error_of(two_nodes(id="n1"))
        == "tiny.toml: [[nodes]] no. 2: id: 'n1' is used more than once; give each its own id"
    )
    assert "[[nodes]] no. 2: api_address: 127.0.0.1:8101 is also the api_address of node n1" in error_of(
        two_nodes(api_address="127.0.0.1:8101")
    )


def test_a_configuration_with_more_than_nine_nodes_is_refused():
    nodes = "".join(
        f'[[nodes]]\nid = "n{n}"\npeer_address = "127.0.0.1:{n + 100}"\napi_address = "127.0.0.1:{n + 200}"\n'
        for n in range(10)
    )
    assert "there are 10 nodes, but at most 9 are supported" in error_of('[cluster]\nname = "many"\n' + nodes)


def test_environment_variables_override_the_file():
    text = MINIMAL + "[limits]\nmax_body_bytes = 4096\n"
    variables = {
        "RAFTBOOK_CLUSTER_NAME": "other",
        "RAFTBOOK_CLUSTER_DURABILITY": "os",
        "RAFTBOOK_LIMITS_MAX_BODY_BYTES": "8192",
        "RAFTBOOK_RAFT_HEARTBEAT_S": "0.1",
    }
    config = parse(text, **variables)
    assert (config.cluster.name, config.cluster.durability) == ("other", Durability.OS)
    assert (config.limits.max_body_bytes, config.raft.heartbeat_s) == (8192, 0.1)
    assert parse(text).limits.max_body_bytes == 4096


@pytest.mark.parametrize(
    ("variable", "value", "message"),
    [
        ("RAFTBOOK_RAFT_HEARTBEAT", "1", "there is no such variable; did you mean RAFTBOOK_RAFT_HEARTBEAT_S?"),
        ("RAFTBOOK_RAFT_HEARTBEAT_S", "soon", "expected float, not 'soon'; for example, set it to 0.05"),
        ("RAFTBOOK_RAFT_HEARTBEAT_S", "nan", "expected float >= 0.005, not 'nan'; for example, set it to 0.05"),
        (
            "RAFTBOOK_RAFT_FALLBACK_TIMEOUT_S",
            "0.5",
            "0.5 must be greater than election_timeout_max_s; raise it above 0.8",
        ),
        ("RAFTBOOK_CLUSTER_DURABILITY", "none", 'expected "fsync" or "os", not \'none\'; for example, set it to fsync'),
        (
            "RAFTBOOK_NODES_ID",
            "n2",
            (
                "nodes, assets, instruments, questions, schedules, deposits, keys and account_limits "
                "can only be set in the file; unset the variable"
            ),
        ),
    ],
)
def test_an_invalid_environment_variable_is_named_in_the_error(variable: str, value: str, message: str):
    assert error_of(MINIMAL, **{variable: value}) == f"variable {variable}: {message}"


def test_environment_variables_of_clients_and_tests_are_ignored():
    others = {"RAFTBOOK_URL": "x", "RAFTBOOK_API_KEY": "x", "RAFTBOOK_TEST_DATA": "x", "RAFTBOOK_LOG_LEVEL": "x"}
    assert parse(MINIMAL, **others) == parse(MINIMAL)


JOINING = """
[[nodes]]
id = "n2"
peer_address = "127.0.0.1:7102"
api_address = "127.0.0.1:8102"
joins = true
"""


def test_at_least_one_configured_node_must_be_a_founding_member():
    config = parse(MINIMAL + JOINING)
    assert [node.id for node in config.founders] == ["n1"]
    assert parse(dumps(config)) == config
    assert error_of(MINIMAL.replace("[[nodes]]", "[[nodes]]\njoins = true")) == (
        "tiny.toml: every node has joins = true, so there is no cluster to join; add the [[nodes]] table of a node "
        "that belongs to the cluster, without joins"
    )


def test_a_serialized_configuration_omits_default_values():
    assert dumps(parse(MINIMAL)) == MINIMAL.lstrip().replace("[[nodes]]", "\n[[nodes]]")
