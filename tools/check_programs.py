"""Runs Pyright, with its default rules, on the README's programs and the examples that use our client.

`make check-programs` installs Pyright and runs this.
"""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

PROJECT_FOLDER: Final = Path(__file__).resolve().parent.parent
PYRIGHT: Final = PROJECT_FOLDER / "tools/pages/node_modules/.bin/pyright"


def embedded_programs() -> Iterator[tuple[str, str]]:
    """Yields a name and the code of each program in the README, and of each notebook."""
    readme = (PROJECT_FOLDER / "README.md").read_text(encoding="utf-8")
    for block in re.finditer(r"(?ms)^```python\n(.*?)^```", readme):
        line = readme.count("\n", 0, block.start()) + 1
        yield f"readme_line_{line}", block[1]
    for file in PROJECT_FOLDER.glob("examples/*.ipynb"):
        cells = json.loads(file.read_bytes())["cells"]
        yield f"notebook_{file.stem}", "\n".join("".join(one["source"]) for one in cells if one["cell_type"] == "code")


def main() -> int:
    examples = [*PROJECT_FOLDER.glob("examples/*.py"), *PROJECT_FOLDER.glob("examples/*/*.py")]
    files = [file for file in examples if re.search(rb"(?m)^\s*(import|from) raftbook\b", file.read_bytes())]
    with TemporaryDirectory() as folder:
        for name, code in embedded_programs():
            Path(folder, f"{name}.py").write_text(code, encoding="utf-8")
        command = [PYRIGHT, "--pythonpath", sys.executable, folder, "tools/typed_calls.py", *files]
        return subprocess.call([*map(str, command)], cwd=PROJECT_FOLDER)  # noqa: S603


if __name__ == "__main__":
    sys.exit(main())
