"""All that a part of the history says during a test, and when. The folder `stories` has the expected lines.

`pytest --rewrite`, in one process, writes them anew. Read the diff: a story is a specification.
"""

import asyncio
import difflib
import re
from functools import partial
from itertools import groupby
from types import SimpleNamespace


class Story:
    def __init__(self) -> None:
        self._lines: list[tuple[float, str]] = []
        self.log = SimpleNamespace(**{level: partial(self._logged, level) for level in ("info", "warning", "error")})

    def _logged(self, level: str, event: str, **details) -> None:
        self.note(f"{level}: {event} {details}")

    def note(self, text: str) -> None:
        """Adds a line at the time of the running loop."""
        self.add(asyncio.get_running_loop().time(), text)

    def add(self, at_s: float, text: str) -> None:
        self._lines.append((at_s, text))

    def _text(self) -> str:
        text = ""
        for line, same in groupby(self._lines, lambda one: one[1]):
            times = [at_s for at_s, _ in same]
            repeats = f" ({len(times)} times, until {times[-1]:.1f})" if times[1:] else ""
            text += f"{times[0]:6.1f} {line}{repeats}\n"
        return text

    def compare(self, file, name: str, *, rewrite: bool) -> None:
        stories, text = dict(re.findall(r"^# (.+)\n((?:.+\n)*)", file.read_text(), re.MULTILINE)), self._text()
        if rewrite:
            file.write_text("\n".join(f"# {name}\n{text}" for name, text in (stories | {name: text}).items() if text))
        elif diff := [*difflib.unified_diff(stories.get(name, "").splitlines(), text.splitlines(), lineterm="")]:
            raise AssertionError(
                "\n".join([f"{file} tells another story; if the new one is right, use --rewrite", *diff])
            )
