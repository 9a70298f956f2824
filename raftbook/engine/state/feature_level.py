# Compiled with mypyc.
"""The feature level, which decides the rules of an exchange."""

from typing import TYPE_CHECKING, final

if TYPE_CHECKING:
    from mypy_extensions import i64


@final
class FeatureLevel:
    """Holds the feature level. State shares it with EngineRequest and EventWriter, and only State changes it."""

    __slots__ = ("number",)

    def __init__(self, number: i64) -> None:
        self.number = number
