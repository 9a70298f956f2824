"""The `[[questions]]` of a configuration."""

import pytest

from raftbook.cluster.config.checks import other_than_configured
from raftbook.cluster.config.cluster_file import dumps, parse_config
from raftbook.engine.exchange import Exchange
from raftbook.errors import ConfigError
from raftbook.vocabulary.commands import Entry, Run
from raftbook.vocabulary.types import NEWEST_LEVEL

TEXT = """
cluster = {name = "race"}
nodes = [{id = "n1", peer_address = "127.0.0.1:7101", api_address = "127.0.0.1:8101"}]
assets = [{asset = "USD", decimals = 2}, {asset = "GOLD", decimals = 0}]
instruments = [{symbol = "ACME", price_decimals = 2, base_asset = "GOLD", quote_asset = "USD", max_position = 7}]
questions = [{question = "RACE", title = "Who wins?", answers = ["ANN", "BEN"], quote_asset = "USD", max_position = 5}]
schedules = [{symbols = ["RACE-ANN"], end_time = 2050-01-01T00:00:00Z}]
"""


def config_of(old="", new=""):
    return parse_config(TEXT.replace(old, new), file="race.toml", environ={})


def test_a_new_cluster_lists_its_configured_prediction_questions():
    config, exchange = config_of(), Exchange(feature_level=NEWEST_LEVEL)
    exchange.apply(1, Entry(1, (Run("configuration", 1, config.founding_commands),)))
    assert [one.max_position for one in exchange.instruments.values()] == [7, 5, 5]
    assert exchange.schedule("RACE-ANN") is not None
    assert parse_config(dumps(config), file="again.toml", environ={}) == config
    assert other_than_configured(config, exchange) == {}
    assert other_than_configured(config_of("Who wins", "Who loses"), exchange) == {"questions": ["RACE"]}


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        (', "BEN"', "", "two or more answers"),
        ('], quote_asset = "USD"', '], quote_asset = "EUR"', "EUR"),
        ('"ACME"', '"RACE-BEN"', "RACE-BEN is in use"),
        ("title =", "titel =", "titel"),
    ],
)
def test_an_invalid_question_is_refused_with_its_position_in_the_file(old, new, words):
    with pytest.raises(ConfigError, match=rf"race.toml: \[\[questions\]\].*{words}"):
        config_of(old, new)


def test_a_configured_instrument_can_have_an_end_and_a_first_status():
    hour = '{ symbol = "H1", price_decimals = 2, status = "auction", end_time = 2050-01-01T00:00:00Z }'
    config = config_of("instruments = [", f"instruments = [{hour},")
    exchange = Exchange(feature_level=NEWEST_LEVEL)
    exchange.apply(1, Entry(1, (Run("configuration", 1, config.founding_commands),)))
    assert (exchange.schedule("H1").end_time, exchange.books["H1"].status.label) == (2524608000 * 10**9, "auction")
    assert parse_config(dumps(config), file="again.toml", environ={}) == config
    assert other_than_configured(config, exchange) == {}


def test_optional_prediction_market_settings_are_parsed():
    snow = (
        '{ question = "SNOW", title = "Snow?", quote_asset = "USD", rules = "a\\nb", end_time = 2050-01-01T00:00:00Z }'
    )
    config = config_of("questions = [", f'ranking = {{ since = 2027-02-01, without = ["m"] }}\nquestions = [{snow},')
    exchange = Exchange(feature_level=NEWEST_LEVEL)
    exchange.apply(1, Entry(1, (Run("configuration", 1, config.founding_commands),)))
    assert (exchange.schedule("SNOW").end_time, exchange.catalog.wordings["SNOW"].rules) == (2524608000 * 10**9, "a\nb")
    assert parse_config(dumps(config), file="again.toml", environ={}) == config
    assert other_than_configured(config, exchange) == {}
    with pytest.raises(ConfigError, match="RACE-ANN has a schedule, and it or its question an end_time"):
        config_of("title =", "end_time = 2050-01-01T00:00:00Z, title =")
