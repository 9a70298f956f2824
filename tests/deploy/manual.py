"""The blocks of the manual that `make test-deploy` executes. `<!-- deploy: NAME -->` marks each."""

import re
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[2]

_BLOCK: Final = re.compile(
    r"^<!-- deploy: ([^\n]+) -->\n(?:<!-- run -->\n)?(?:```(\w+)\n(.*?)^```)?", re.MULTILINE | re.DOTALL
)


class Manual:
    """`blocks` has the text of each block, by its name. Of a `console` block, it has only the commands."""

    def __init__(self, folder: Path = ROOT / "docs") -> None:
        self.blocks: dict[str, str] = {}
        for page in sorted(folder.rglob("*.md")):
            for name, language, text in _BLOCK.findall(page.read_text(encoding="utf-8")):
                assert text, f"{page.name}: no block follows the marker {name!r}"
                assert name not in self.blocks, f"{page.name}: another block is named {name!r} too"
                commands = "".join(re.findall(r"^\$ (.*\n)", text, re.MULTILINE))
                self.blocks[name] = commands if language == "console" else text
        self.unused = set(self.blocks)

    def block(self, name: str, changes: dict[str, str] | None = None) -> str:
        """The block, with each key of `changes` replaced by its value, in this order."""
        self.unused.discard(name)
        text = self.blocks[name]
        for old, new in (changes or {}).items():
            assert old in text, f"the block {name!r} has no {old!r}"
            text = text.replace(old, new)
        return text
