"""The parts of the manual that come from the program itself. tools/generate.py writes them into the pages.

A page says where a part stands. What is between these two lines is replaced:

    <!-- tools/generate.py: commands -->
    <!-- tools/generate.py: end -->
"""

import re
from collections.abc import Callable, Mapping
from typing import Final

from tools.references import binary, client, commands, configuration, http, monitoring

PARTS: Final[Mapping[str, Callable[[], str]]] = {
    "binary-commands": binary.render_commands,
    "binary-events": binary.render_events,
    "binary-words": binary.render_words,
    "client": client.render,
    "commands": commands.render,
    "configuration": configuration.render,
    "http": http.render,
    "metrics": monitoring.render_metrics,
    "refusals": http.render_refusals,
}

_MARKER: Final = re.compile(r"^<!-- tools/generate\.py: (\S+) -->$", re.MULTILINE)


def filled(page: str) -> str:
    """The text of a page, with today's text of each of its parts."""
    pieces = _MARKER.split(page)
    names = pieces[1::2]
    if names[1::2] != ["end"] * len(names[::2]):
        raise ValueError("each part needs the line <!-- tools/generate.py: end --> after it")
    text = pieces[0]
    for name, after in zip(names[::2], pieces[4::4], strict=True):
        if name not in PARTS:
            raise ValueError(f"there is no part {name}; there are {', '.join(PARTS)}")
        part = re.sub(r"\n{3,}", "\n\n", PARTS[name]().strip())
        text += f"<!-- tools/generate.py: {name} -->\n\n{part}\n\n<!-- tools/generate.py: end -->{after}"
    return text
