"""[[account_limits]]: the limits with which a cluster is founded."""

import pytest
from msgspec.structs import replace

from raftbook.cluster.config.checks import limits_other_than_configured
from raftbook.cluster.config.cluster_file import dumps, parse_config
from raftbook.cluster.config.shared_settings import shared_settings
from raftbook.errors import ConfigError
from raftbook.vocabulary.commands import SetAccountLimits
from tests.support.cluster.config_keys import parse
from tests.support.memory_node import MemoryNode, make_config

KEYS_REQUIRED = "[security]\nrequire_keys = true"
VENUE = "[[account_limits]]\nmax_open_orders = 50"
MAKER = '[[account_limits]]\naccount = "maker"\nallowance = 0'


@pytest.mark.parametrize(
    ("tables", "limits"),
    [
        ((), [SetAccountLimits(None, 0, 10_000)]),
        ((KEYS_REQUIRED,), [SetAccountLimits(None, 10_000, 10_000)]),
        ((KEYS_REQUIRED, "[[account_limits]]\nmax_open_orders = 0"), [SetAccountLimits(None, 0, 10_000)]),
        ((VENUE, MAKER), [SetAccountLimits("maker", None, 0), SetAccountLimits(None, 50, 10_000)]),
    ],
)
def test_account_limit_tables_are_parsed_into_commands_with_defaults(
    tables: tuple[str, ...], limits: list[SetAccountLimits]
) -> None:
    config = parse(*tables)
    assert list(config.founding_limits) == limits
    assert parse_config(dumps(config), file="again.toml", environ={}) == config


@pytest.mark.parametrize(
    ("tables", "words"),
    [
        ((VENUE, VENUE), "second table for the venue"),
        ((MAKER, VENUE, MAKER), "second table for account maker"),
        (('[[account_limits]]\naccount = "maker"',), "sets no limit"),
        (("[[account_limits]]\nallowance = -1",), "allowance"),
        (("[[account_limits]]\nmax_orders = 1",), "max_orders"),
    ],
)
def test_an_invalid_limits_table_is_named_in_the_error(tables: tuple[str, ...], words: str) -> None:
    with pytest.raises(ConfigError, match=f"tiny.toml: .*account_limits.*{words}"):
        parse(*tables)


def test_account_limit_settings_need_not_match_between_nodes() -> None:
    assert shared_settings(parse(VENUE, MAKER)) == shared_settings(parse())


async def test_a_new_cluster_starts_with_the_configured_account_limits() -> None:
    config = replace(make_config(), account_limits=parse(VENUE, MAKER).account_limits)
    exchange = MemoryNode(config).state.exchange
    limits = [(usage.max_open_orders, usage.allowance) for usage in map(exchange.usage, ("maker", "other"))]
    assert limits == [(50, 0), (50, 10_000)]
    assert limits_other_than_configured(config, exchange) == []
    changed = parse(VENUE.replace("50", "60"), MAKER.replace("0", "7"))
    assert limits_other_than_configured(changed, exchange) == ["the venue", "maker"]


async def test_a_cluster_founded_with_an_older_release_gets_no_account_limits() -> None:
    config = replace(make_config(), account_limits=parse(VENUE).account_limits)
    exchange = MemoryNode(config, is_upgraded=False).state.exchange
    assert (exchange.feature_level, exchange.watermarks) == (1, {})
    assert limits_other_than_configured(config, exchange) == []
