// Shows the node's OpenAPI document. A part is drawn only when the reader opens it: with all references expanded, the
// answers have millions of fields. Redoc and Swagger UI both block the browser for over ten seconds on this document.

import { allOf, byId, element } from "../basics/dom.js";

/**
 * @typedef {{$ref?: string, title?: string, type?: string | string[], description?: string, required?: string[],
 *   properties?: Record<string, Schema>, [keyword: string]: unknown}} Schema
 * @typedef {{description?: string, schema?: Schema, example?: unknown, content?: Record<string, Part>, headers?: Record<string, Part>}} Part
 * @typedef {Part & {operationId: string, tags: string[], summary: string, requestBody?: Part, responses: Record<string, Part>,
 *   parameters: (Part & {name: string, in: string, required?: boolean})[]}} Operation
 * @typedef {{info: Part & {version: string}, tags: (Part & {name: string})[], paths: Record<string, Record<string, Operation>>,
 *   components: {schemas: Record<string, Schema>, securitySchemes?: Record<string, Part>}}} OpenApi
 */

/** The keywords of JSON Schema that hold values, and those that hold schemas. */
const VALUES = {
  const: "always", enum: "one of", default: "default", format: "format", contentEncoding: "encoding", pattern: "pattern",
  minimum: "at least", exclusiveMinimum: "above", maximum: "at most", maxLength: "most characters",
  minItems: "fewest items", maxItems: "most items", uniqueItems: "unique items", examples: "example",
};
const SCHEMAS = {
  anyOf: "any of", oneOf: "exactly one of", allOf: "all of", not: "not",
  prefixItems: "items, in this order", items: "each item", additionalProperties: "each value",
};

/** @type {Record<string, Schema>} */
let schemas = {};

/** Paragraphs with `code`, which is all the Markdown that the document has. */
function prose(text = "") {
  const spans = (/** @type {string} */ paragraph) => paragraph.split("`").map((piece, at) => (at % 2 ? element("code", {}, piece) : piece));
  return text.split("\n\n").filter(Boolean).map((paragraph) => element("p", {}, ...spans(paragraph)));
}

/** @param {Child[]} summary @param {() => Child[]} draw @param {Record<string, Attribute>} [attributes] */
function folded(summary, draw, attributes = {}) {
  const details = element("details", attributes, element("summary", {}, ...summary));
  details.addEventListener("toggle", () => details.append(...draw()), { once: true });
  return details;
}

/** @param {string} name @param {Child[]} content */
function row(name, content, note = "") {
  return element("div", { class: "row" }, element("div", {}, element("code", {}, name), " ", element("small", {}, note)), element("div", {}, ...content));
}

/** @param {Schema} schema @returns {Child[]} */
function schemaView(schema) {
  const { $ref, type = [], description, properties = {}, required = [], anyOf, ...rest } = schema;
  if ($ref !== undefined) {
    const name = $ref.replace("#/components/schemas/", "");
    return [...prose(description), folded([name], () => schemaView({ ...schemas[name], properties: { ...schemas[name].properties, ...properties } }))];
  }
  if (Array.isArray(anyOf) && anyOf.length === 2 && anyOf[0].type !== undefined && anyOf[1].type === "null") {
    return schemaView({ description, ...rest, ...anyOf[0], type: [anyOf[0].type, "null"] });
  }
  /** @type {Child[]} */
  const facts = [[type].flat().join(" or ")];
  for (const [keyword, words] of Object.entries(VALUES)) {
    const value = schema[keyword];
    // JavaScript has rounded the limits of 64 bits.
    if (value === undefined || (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER)) continue;
    const values = [value].flat().map((each) => (typeof each === "string" ? each : JSON.stringify(each)));
    facts.push(`${facts.at(-1) === "" ? "" : " · "}${words} `, element("code", {}, values.join(", ")));
  }
  const names = [...new Set([...Object.keys(properties), ...required])];
  const fields = names.map((name) => row(name, schemaView(properties[name] ?? {}), required.includes(name) ? "required" : ""));
  const inner = Object.entries(SCHEMAS).filter(([keyword]) => typeof schema[keyword] === "object").map(([keyword, words]) => {
    const choices = /** @type {Schema[]} */ ([schema[keyword]].flat());
    const kinds = [...new Set(choices.map((each) => each.$ref?.split("/").at(-1) ?? each.type).filter(Boolean))].slice(0, 4);
    const draw = () => choices.map((each) => element("div", { class: "choices" }, ...schemaView(each)));
    return folded([kinds.length === 0 || choices.length > 4 ? words : `${words}: ${kinds.join(", ")}`], draw);
  });
  return [element("div", { class: "soft" }, ...facts), ...prose(description), ...fields, ...inner];
}

/**
 * A parameter, a header, a body or an answer. All its media types have the same fields.
 * @param {Part} part @returns {Child[]}
 */
function partView({ description, schema, example, content = {}, headers = {} }) {
  return [
    ...prose(description),
    element("div", { class: "soft" }, Object.keys(content).join(", ")),
    ...(example === undefined ? [] : [element("p", {}, "Example: ", element("code", {}, JSON.stringify(example)))]),
    ...(schema === undefined ? [] : schemaView(schema)),
    ...Object.values(content).slice(0, 1).flatMap(partView),
    ...Object.entries(headers).map(([name, header]) => folded([`Header ${name}`], () => partView(header))),
  ];
}

/** @param {string} method @param {string} path @param {Operation} operation */
function operationView(method, path, { operationId: id, summary, description, parameters, requestBody, responses }) {
  /** @param {string} title @param {Child[]} content */
  const titled = (title, content) => (content.length === 0 ? [] : [element("h3", {}, title), ...content]);
  const draw = () => [
    ...prose(description),
    ...titled("Parameters", parameters.map((each) => row(each.name, partView(each), `${each.in}${each.required ? ", required" : ""}`))),
    ...titled("Body", requestBody === undefined ? [] : partView(requestBody)),
    ...titled("Answers", Object.entries(responses).map(([status, answer]) => row(status, partView(answer)))),
  ];
  const badge = element("span", { "data-method": method }, method.toUpperCase());
  const view = folded([element("code", {}, badge, ` ${path}`), " ", summary], draw, { class: "operation", id });
  view.dataset.words = `${view.textContent} ${description}`.toLowerCase();
  view.addEventListener("toggle", () => view.open && history.replaceState(null, "", `#${id}`));
  return view;
}

/** @param {OpenApi} openApi */
function show({ info, tags, paths, components }) {
  schemas = components.schemas;
  const operations = Object.entries(paths).flatMap(([path, methods]) => Object.entries(methods).map(([method, operation]) => ({ method, path, operation })));
  const keys = Object.entries(components.securitySchemes ?? {}).map(([name, scheme]) => row(name, partView(scheme)));
  byId("reference").append(
    folded([`raftbook ${info.version}: formats, errors, retries and keys`], () => [...prose(info.description), ...keys]),
    ...tags.map(({ name, description }) => {
      const own = operations.filter(({ operation }) => operation.tags[0] === name);
      return element("section", {}, element("h2", {}, name), ...prose(description), ...own.map((each) => operationView(each.method, each.path, each.operation)));
    }),
  );
  const linked = allOf(".operation").find(({ id }) => id === location.hash.split(/[#/]/).at(-1));
  linked?.setAttribute("open", "");
  linked?.scrollIntoView();
}

byId("operation-search").addEventListener("input", () => {
  const words = byId("operation-search").value.toLowerCase().split(" ");
  for (const view of allOf(".operation")) view.hidden = !words.every((word) => view.dataset.words?.includes(word));
});

const answer = await fetch("/openapi.json").catch(() => null);
if (answer?.ok) show(await answer.json());
else byId("reference").append(...prose(`The page could not load \`/openapi.json\` (${answer?.status ?? "no answer"}). Reload it.`));
