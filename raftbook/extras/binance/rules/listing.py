"""Formats the configured trading rules for the answers to `exchangeInfo` and `myFilters`."""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from raftbook.cluster.config.binance_rules import Rules, SymbolRules
from raftbook.formats.json import Json

_NAMES: Final = {field.name: field.encode_name for field in msgspec.structs.fields(SymbolRules)}


def with_rules(entry: Mapping[str, Any], own: SymbolRules) -> Json:
    """Merges the rules into a symbol's `exchangeInfo` entry. A feature is shown only if the node supports it too."""
    shown = {**entry, "filters": [one.to_json() for one in own.filters]}
    for field, name in _NAMES.items():
        value = getattr(own, field)
        if isinstance(value, bool):
            shown[name] = value and entry[name]
        elif isinstance(value, int):
            shown[name] = value
        elif isinstance(value, tuple) and name != "filters":
            shown[name] = [word for word in value if word in entry[name]]
    return shown


def exchange_filters(rules: Rules | None) -> list[Json]:
    return [] if rules is None else [one.to_json() for one in rules.exchange_filters]
