"""Writes generated.d.ts for the type check of the pages. `make check-pages` runs it, and git ignores the result.

The types of documents and routes come from the OpenAPI document, and those of elements from the HTML files.
"""

import json
import re
from html.parser import HTMLParser
from pathlib import Path
from typing import Any, Final

from raftbook.serving.api.page import load_assets
from raftbook.vocabulary.commands import COMMANDS
from tools.references.http import openapi_document

_PLAIN: Final = {"string": "string", "integer": "number", "number": "number", "boolean": "boolean", "null": "null"}


def type_of(schema: dict[str, Any]) -> str:
    """Returns the TypeScript type of a JSON Schema. Rules about values, such as patterns, are left out."""
    if "$ref" in schema:
        return str(schema["$ref"].rpartition("/")[2])
    if "const" in schema or "enum" in schema:
        return " | ".join(map(json.dumps, schema["enum"] if "enum" in schema else [schema["const"]]))
    if "properties" in schema:
        fields = (
            f"{name}{'' if name in schema.get('required', ()) else '?'}: {type_of(kind)}"
            for name, kind in schema["properties"].items()
        )
        return f"{{ {'; '.join(fields)} }}"
    if choices := schema.get("anyOf") or schema.get("oneOf"):
        return " | ".join(map(type_of, choices))
    if schema.get("type") == "array":
        return f"({type_of(schema.get('items', {}))})[]"
    if schema.get("type") == "object":
        return f"Record<string, {type_of(schema.get('additionalProperties', {}))}>"
    return _PLAIN.get(str(schema.get("type")), "unknown")


def api_types() -> str:
    """The namespace V1 has a type for each schema. `Read<Path>` is the answer to a GET of that path."""
    document, reads = openapi_document(), []
    for path, operations in sorted(document["paths"].items(), key=lambda item: -item[0].count("/")):
        if "get" in operations:
            found = operations["get"]["responses"]["200"]["content"].get("application/json")
            pattern = re.sub(r"\{\w+\}", "${string}", path)
            reads.append(f"    Path extends `{pattern}` ? {type_of(found['schema']) if found else 'string'} :")
    lines = [f"  type {name} = {type_of(schema)};" for name, schema in document["components"]["schemas"].items()]
    lines += [f"  type Op = {type_of({'enum': list(COMMANDS)})};", "  type Read<Path> =", *reads, "    unknown;"]
    return "\n".join(["declare namespace V1 {", *lines, "}"])


class Elements(HTMLParser):
    """Collects the type of each element that has an id. The type of a form includes its controls."""

    def __init__(self) -> None:
        super().__init__()
        self._types: dict[str, str] = {}
        self._controls: dict[str, dict[str, str]] = {}
        self._form = ""

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        given = {name: value or "" for name, value in attrs}
        kind = f'(HTMLElementTagNameMap & Omit<SVGElementTagNameMap, keyof HTMLElementTagNameMap>)["{tag}"]'
        if "id" in given:
            self._types[given["id"]] = kind
        if tag == "form":
            self._form = given.get("id", "")
        elif tag in ("input", "select") and "name" in given:
            control = "RadioNodeList" if given.get("type") == "radio" else kind
            self._controls.setdefault(self._form, {})[given["name"]] = control

    def declaration(self) -> str:
        lines = []
        for name, kind in self._types.items():
            controls = "; ".join(f"{control}: {its}" for control, its in self._controls.get(name, {}).items())
            lines.append(f'  "{name}": {kind}{f" & {{ elements: {{ {controls} }} }}" if controls else ""};')
        return "\n".join(["interface ElementsById {", *lines, "}"])


def main() -> None:
    elements = Elements()
    for name, asset in load_assets().items():
        if name.endswith(".html"):
            elements.feed(asset.body.decode())
    Path(__file__).with_name("generated.d.ts").write_text(f"{api_types()}\n{elements.declaration()}\n")


if __name__ == "__main__":
    main()
