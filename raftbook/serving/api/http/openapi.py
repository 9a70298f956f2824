"""Generates the OpenAPI 3.1 document of the node's HTTP API from the declared endpoints and the forms of commands."""

import re
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property, reduce
from http import HTTPStatus
from itertools import combinations
from operator import or_
from typing import Any, Final

import msgspec
from starlette.requests import Request

import raftbook
from raftbook.cluster.config.cluster import Config, LimitsConfig
from raftbook.formats.json.answers import described
from raftbook.formats.json.forms import FORMS
from raftbook.security.signing import KEY_HEADER, NONCE_HEADER, SIGNATURE_HEADER, TIMESTAMP_HEADER
from raftbook.serving.api.http import problem_codes
from raftbook.serving.api.http.answers import Problem
from raftbook.serving.api.http.endpoint import MANY, Endpoint, EndpointRoute, HttpAnswer
from raftbook.serving.api.http.problem_codes import merged
from raftbook.serving.api.reading.query import PATH_PARAMETERS, Parameter, Query
from raftbook.serving.server.formats.media_types import CBOR, JSON
from raftbook.serving.server.formats.problems import LOG_INDEX_HEADER
from raftbook.vocabulary.command_bytes import FIELDS_OF_LEGS
from raftbook.vocabulary.commands import TABLE, RaiseLevel
from raftbook.vocabulary.records import Leg
from raftbook.vocabulary.types import LegType, Role

Json = dict[str, Any]

_REF: Final = "#/components/schemas/{name}"

_ABOUT: Final = """\
Send any request to any node of the cluster. Each command is executed exactly once, at one place in one global order.
The header `Raftbook-Log-Index` of every answer gives the log index of the state that it describes.
Send the header `Raftbook-Cluster-Id` of the first answer with every request: a cluster with another id refuses it.

Bodies and answers are JSON or, with the same fields, CBOR (`Content-Type`, `Accept`). Prices and quantities are decimal
strings, times are nanoseconds since the epoch. Errors are `application/problem+json` (RFC 9457); programs should test
their `code`. If an answer is lost, send the command again, to any node, with the same `stamp`. Without a stamp, send
an order, list or replace again with the same `client_order_id`, `client_list_id` or `replace_id`. Some other commands,
such as `cancel_all`, are not safe to repeat without a stamp.

Feeds and order entry over WebSocket are at `/v1/stream`.
"""

_ORDER_IDS: Final = frozenset({"order_id", "client_order_id"})
_SIZES: Final = ("quantity", "spend", "proceeds")
_ZERO: Final = r"^0(\.0+)?([eE].*)?$"
_EITHER: Final = {
    "CancelOrderForm": ("client_order_id", "order_id"),
    "ReplaceOrderForm": ("client_order_id", "order_id"),
    "NewOrderForm": _SIZES,
}
"""For each form, the alternative fields of which a command must have exactly one."""

_APART: Final = tuple(row.op for row in TABLE if row.level > 1 or row.kind is RaiseLevel)
"""The commands that the schema of POST /v1/commands does not list."""


def _having(*fields: str) -> Json:
    return {"required": list(fields), "properties": {field: {"not": {"type": "null"}} for field in fields}}


def _leg_of(op: LegType) -> Json:
    """Returns the constraint on the fields of a leg with this `op`, as `fault_of_leg` checks it."""
    needed, allowed = FIELDS_OF_LEGS[op]
    unset = {name: {"enum": [None, False]} for name in Leg._fields[2:] if name not in (*needed, *allowed)}
    given = {name: {"not": {"type": "null"}} for name in needed}
    leg: dict[str, Any] = {
        "required": needed,
        "properties": {"op": {"enum": [op.label]}, **given, **unset},
    }
    if op is LegType.CAPTURE:
        leg["properties"]["amount"] = {"not": {"anyOf": [{"enum": [0]}, {"type": "string", "pattern": _ZERO}]}}
        leg["anyOf"] = [{"required": ["amount"]}, {"properties": {"keep_rest": {"enum": [False]}}}]
    return leg


def _rule(**choices: list[Json]) -> Json:
    """Wraps a constraint on fields in `allOf`. Client generators would read a bare `oneOf` or `anyOf` as a union."""
    return {"allOf": [choices]}


_ONE_END: Final = _having("not_after", "valid_for_s")
"""Matches a command with both ways to set its time limit. The schemas forbid this combination."""

_KEY_HEADERS: Final = (KEY_HEADER, TIMESTAMP_HEADER, NONCE_HEADER, SIGNATURE_HEADER)
_SECURITY_SCHEMES: Final = {
    "Bearer": {
        "type": "http",
        "scheme": "bearer",
        "description": "A `read` key. Only read keys are sent in a request; trade and admin keys sign it.",
    },
    **{
        name: {
            "type": "apiKey",
            "in": "header",
            "name": name,
            "description": "A signed request has all four of these headers.",
        }
        for name in _KEY_HEADERS
    },
}

_TAGS: Final[Mapping[str, str]] = {
    "Orders": "Enter, change and cancel orders, and look up what became of them.",
    "Market": "Instruments, books and trades.",
    "Accounts": "What accounts have of each asset, and what they may do.",
    "Corrections": "Bust a trade, correct a result, and pay dividends.",
    "Cluster": "The state of the node and its cluster.",
}


class OpenApiHandlers:
    """Serves /openapi.json. The document is built on the first request, so `routes` may grow until then."""

    def __init__(self, routes: Sequence[EndpointRoute], config: Config) -> None:
        self._routes = routes
        self._config = config

    @Endpoint("GET", "/openapi.json", (dict,), "Reference", role=None, media_types=(JSON,))
    async def openapi(self, _: Request, __: Query) -> HttpAnswer:
        """The whole interface as OpenAPI 3.1: this document."""
        return HttpAnswer(self._document, None)

    @cached_property
    def _document(self) -> Json:
        schemas = _Schemas(self._routes, self._config.limits)
        paths: dict[str, Json] = {}
        for route in self._routes:
            operation = _operation(route, schemas, requires_keys=self._config.security.require_keys)
            paths.setdefault(route.path, {})[route.declared.method.lower()] = operation
        outside = "; ".join(f"{status} {_listed(codes)}" for status, codes in problem_codes.OUTSIDE.items())
        tags = dict.fromkeys(route.declared.tag for route in self._routes)
        return {
            "openapi": "3.1.0",
            "info": {
                "title": "raftbook",
                "version": raftbook.__version__,
                "summary": "A highly available exchange for small venues.",
                "description": f"{_ABOUT}\nRequests that match no operation are answered with {outside}.\n",
                "license": {"name": "MIT", "identifier": "MIT"},
            },
            "servers": [{"url": "/", "description": "This node."}],
            "tags": [{"name": name, **({"description": _TAGS[name]} if name in _TAGS else {})} for name in tags],
            "paths": paths,
            "components": {"schemas": schemas.components, "securitySchemes": _SECURITY_SCHEMES},
        }


def _listed(codes: Iterable[str]) -> str:
    return ", ".join(f"`{code}`" for code in codes)


class _Schemas:
    """The JSON Schemas of all types in the routes. `components` holds the named schemas."""

    def __init__(self, routes: Sequence[EndpointRoute], limits: LimitsConfig) -> None:
        self.limits = limits
        kinds: list[Any] = [kind for route in routes for kind in route.declared.answers]
        kinds += [route.declared.body for route in routes if route.declared.body is not None]
        commands = reduce(or_, FORMS.values())
        structs = [commands, *map(described, (Problem, *kinds))]
        schemas, self.components = msgspec.json.schema_components(structs, ref_template=_REF)
        self.problem = schemas[1]
        self._of_kind = list(zip(kinds, schemas[2:], strict=True))
        for name, fields in _EITHER.items():
            self.components[name] |= _rule(oneOf=[*map(_having, fields)])
        # A price of null needs an `order_type`, or an amount.
        priced = [{"properties": {"price": {"not": {"type": "null"}}}}, *map(_having, ("order_type", *_SIZES[1:]))]
        self.components["NewOrderForm"]["allOf"][0]["anyOf"] = priced
        self.components["ListOrderForm"] |= _rule(anyOf=priced)
        # Each order of a list has at most one of `quantity`, `spend` and `proceeds`. Only an exit order may omit all.
        sized = {"anyOf": [*map(_having, _SIZES)]}
        self.components["ListOrderForm"]["not"] = {"anyOf": [_having(*two) for two in combinations(_SIZES, 2)]}
        self.components["NewListForm"] |= _rule(
            anyOf=[
                {"properties": {"orders": {"items": sized}}},
                {"properties": {"orders": {"prefixItems": [sized]}, "list_type": {"enum": ["oto", "otoco"]}}},
            ]
        )
        self.components["LegForm"] |= _rule(oneOf=[*map(_leg_of, LegType)])
        for form in FORMS.values():
            self.components[form.__name__]["not"] = _ONE_END
        for component in self.components.values():
            _write_constants(component)

    def of(self, kinds: tuple[object, ...]) -> Json:
        found = [next(schema for kind, schema in self._of_kind if kind == wanted) for wanted in kinds]
        return found[0] if len(found) == 1 else {"anyOf": found}

    def of_body(self, route: EndpointRoute) -> Json:
        """Returns the schema of a command's body. It omits the fields that are in the path, and makes `op` optional."""
        op = route.declared.command
        if op == MANY:
            anything = {
                "description": "A list, or a command about the cluster or money, as its own route describes it. An "
                "element that is not a valid command gets a report with the `reason` malformed."
            }
            several = [{"$ref": _REF.format(name=form.__name__)} for op, form in FORMS.items() if op not in _APART]
            most = self.limits.max_commands_per_request
            return {"type": "array", "maxItems": most, "items": {"anyOf": [*several, anything]}}
        schema: Json = {**self.components[FORMS[str(op)].__name__], "title": op}
        in_path = set(route.param_convertors)
        if in_path & _ORDER_IDS:
            in_path |= _ORDER_IDS
            del schema["allOf"]
        schema["properties"] = {name: kind for name, kind in schema["properties"].items() if name not in in_path}
        schema["required"] = [name for name in schema["required"] if name not in {*in_path, "op"}]
        return schema


def _write_constants(component: Json) -> None:
    """Simplifies a schema for readers: turns single-value enums into constants, and removes null defaults."""
    for schema in component.get("properties", {}).values():
        if schema.get("default", ...) is None:
            del schema["default"]
        if isinstance(schema.get("enum"), list) and len(schema["enum"]) == 1:
            schema["const"] = schema.pop("enum")[0]
        if isinstance(schema.get("const"), bool):
            schema["type"] = "boolean"  # Without it, openapi-python-client writes invalid Python.


def _operation(route: EndpointRoute, schemas: _Schemas, *, requires_keys: bool) -> Json:
    declared = route.declared
    description = _paragraphs(declared.description)
    operation: Json = {
        "operationId": declared.name + ("_by_client_order_id" if "client_order_id" in route.path else ""),
        "tags": [declared.tag],
        "summary": re.split("[;:.]", description.replace("`", ""), maxsplit=1)[0],
        "description": description,
        "parameters": [
            *(_parameter(PATH_PARAMETERS[name], "path", schemas.limits) for name in route.param_convertors),
            *(_parameter(parameter, "query", schemas.limits) for parameter in declared.query),
        ],
    }
    if declared.body is not None or (declared.command is not None and declared.method != "DELETE"):
        schema = schemas.of_body(route) if declared.body is None else schemas.of((declared.body,))
        said = {"schema": schema, "example": declared.example}
        content = dict.fromkeys((JSON, CBOR), said)
        operation["requestBody"] = {"required": True, "content": content}
    operation["x-role"] = None if declared.role is None else declared.role.label
    protected = {} if declared.role is None else problem_codes.PROTECTED
    problems = merged(problem_codes.ALWAYS, *declared.problems, protected)
    operation["responses"] = {
        **{str(status): _answer(declared, status, schemas.of(declared.answers)) for status in declared.statuses},
        **{str(status): _problem(status, codes, schemas) for status, codes in problems.items()},
    }
    if requires_keys and declared.role is not None:
        signed: Json = {name: [] for name in _KEY_HEADERS}
        operation["security"] = [{"Bearer": []}, signed] if declared.role is Role.READ else [signed]
    return operation


def _paragraphs(docstring: str) -> str:
    return "\n\n".join(re.sub(r"\s+", " ", paragraph).strip() for paragraph in docstring.split("\n\n"))


def _parameter(parameter: Parameter, place: str, limits: LimitsConfig) -> Json:
    """Returns the OpenAPI description of a parameter. Its default goes into the text, and not into the schema.

    Generated clients would always send a default that is in the schema. That would fail for parameters that must not be
    used together.
    """
    schema, description = dict(parameter.schema), parameter.description
    if "default" in schema:
        description += f" Default: `{schema.pop('default')}`."
    if parameter.limit is not None:
        schema["maximum"] = getattr(limits, parameter.limit)
    described: Json = {"name": parameter.name, "in": place, "description": description, "schema": schema}
    return {**described, "required": True} if parameter.required else described


def _answer(declared: Endpoint, status: int, schema: Json) -> Json:
    answer: Json = {
        "description": HTTPStatus(status).phrase,
        "content": {media_type: {"schema": schema} for media_type in declared.media_types},
    }
    headers: Json = {name: _header(description) for name, description in declared.headers.items()}
    if declared.has_log_index:
        index = {"type": "integer", "minimum": 0}
        headers[LOG_INDEX_HEADER] = {
            **_header("The log index of the state that the answer describes.", index),
            "required": True,
        }
    return {**answer, "headers": headers} if headers else answer


def _header(description: str, schema: Json | None = None) -> Json:
    return {"description": description, "schema": schema or {"type": "string"}}


def _problem(status: int, codes: tuple[str, ...], schemas: _Schemas) -> Json:
    schema = {**schemas.problem, "properties": {"status": {"const": status}, "code": {"enum": list(codes)}}}
    problem: Json = {
        "description": f"{HTTPStatus(status).phrase}: {_listed(codes)}",
        "content": {"application/problem+json": {"schema": schema}},
    }
    if status in (429, 503, 507):
        problem["headers"] = {"Retry-After": _header("Seconds.", {"type": "integer", "minimum": 1})}
    return problem
