// The dialog in which the operator fills in a command and sends it. It stays open until the command was executed.

import { outcomeOf } from "./venue.js";
import { element } from "../basics/dom.js";
import { toast } from "../basics/toasts.js";
import { readNumber } from "../basics/typed_numbers.js";

/** Something in a form that cannot become a command. Its message says what to write. */
export class WrongInput extends Error {}

/**
 * `fields` are as for `fieldOf`. `commands(values)` makes the commands or raises WrongInput; an empty field has no value. `yes` is
 * the text of the button, and `done(values)` that of the notice afterwards. With `typed`, the operator must type that symbol.
 * If `warning(commands)` resolves to a text, the form shows it, and sends only when the operator presses the button again.
 * `refused(inputs)` is called when it is certain that no attempt was executed.
 * Resolves to the values when all commands were accepted, and to null if the operator gives up.
 */
export function ask(venue, { title, text = "", fields = [], typed = null, isDangerous = typed !== null, yes, commands, done, warning = () => null, refused = () => {} }) {
  const all = typed === null ? fields : [...fields, { name: "typed", label: `Type ${typed} to confirm`, isWide: true }];
  const report = element("p", { class: "last-report", role: "status" });
  const send = element("button", { type: "submit", class: isDangerous ? "danger" : "primary", disabled: typed !== null }, yes);
  const close = element("button", { type: "button", class: "quiet" }, "Close");
  const inputs = element("div", { class: "fields" }, ...all.map(fieldOf));
  const dialog = openDialog(title, element("p", {}, text), inputs, report, buttonRow(close, send));
  const form = dialog.firstElementChild;
  let isSending = false;
  let wasInDoubt = false;
  let accepted = null;
  let shownWarning = null;

  const tell = (kind, heading, words) => {
    report.dataset.kind = kind;
    report.replaceChildren(element("b", {}, heading), words);
  };
  const offer = () => {
    send.disabled = isSending || (typed !== null && form.elements.typed.value.trim() !== typed);
  };
  const showWarning = (words) => {
    if (words !== shownWarning) tell("wait", words === null ? "" : "Not sent yet", words ?? "");
    shownWarning = words;
    send.textContent = words === null ? yes : `${yes} anyway`;
  };
  const submit = async () => {
    const values = valuesOf(form, fields);
    const list = commands(values);
    const warned = await warning(list);
    if (!dialog.open) return;
    if (warned !== null && shownWarning === null) {
      showWarning(warned);
      return;
    }
    showWarning(null);
    tell("wait", "Sending …", "");
    const { isDone, isInDoubt, kind, title: heading, text: words } = outcomeOf(list, await venue.submit(list), done(values));
    if (isDone || !dialog.open) toast(kind, heading, words, { stays: kind !== "good" });
    if (isDone) {
      accepted = values;
      dialog.close();
    } else if (wasInDoubt && !isInDoubt) {
      tell("wait", "Outcome unknown", `The earlier attempt may have been executed. This one was not: ${words}`);
    } else {
      tell(kind, heading, words);
      if (!isInDoubt) refused(form.elements);
    }
    wasInDoubt ||= isInDoubt;
  };
  form.addEventListener("input", () => {
    showWarning(null);
    offer();
  });
  // The second click of a double click must not answer a warning that nobody has read.
  send.addEventListener("click", (event) => event.detail > 1 && event.preventDefault());
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (send.disabled) return;
    isSending = true;
    offer();
    try {
      await submit();
    } catch (error) {
      if (!(error instanceof WrongInput)) throw error;
      tell("bad", "Not sent", error.message);
    } finally {
      isSending = false;
      offer();
    }
  });
  close.addEventListener("click", () => dialog.close());
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(accepted)));
}

/** Shows a text to copy. */
export function handOver(title, text, secret) {
  const field = element("textarea", { readonly: true, rows: 2, "aria-label": title }, secret);
  openDialog(title, element("p", {}, text), field, buttonRow(element("button", { class: "primary" }, "Close")));
  field.select();
}

function openDialog(title, ...content) {
  const form = element("form", { method: "dialog", autocomplete: "off" }, element("h2", {}, title), ...content);
  const dialog = document.body.appendChild(element("dialog", { class: "asking", "aria-label": title }, form));
  dialog.addEventListener("close", () => dialog.remove());
  dialog.showModal();
  return dialog;
}

function buttonRow(...buttons) {
  return element("div", { class: "dialog-buttons" }, element("span", { class: "grow" }), ...buttons);
}

/**
 * A field is a line of text, unless it has `options` (one of them), `choices` (several of them) or `rows` (several lines).
 * Options and choices are texts by value. With `isDecimal`, the text is a number as people type it. Other properties are attributes of the input.
 */
function fieldOf({ label, hint, value, options, choices, isWide = false, isDecimal: _, ...attributes }) {
  const title = element("span", {}, label, ...(hint === undefined ? [] : [element("small", {}, hint)]));
  const style = isWide ? "entry wide" : "entry";
  if (choices !== undefined) {
    const box = ([each, text]) =>
      element("label", { class: "check" }, element("input", { ...attributes, type: "checkbox", value: each, checked: value.includes(each) }), text);
    return element("div", { class: style, role: "group", "aria-label": label }, title, element("div", { class: "choices" }, ...Object.entries(choices).map(box)));
  }
  const tag = options !== undefined ? "select" : attributes.rows !== undefined ? "textarea" : "input";
  const offered = Object.entries(options ?? {}).map(([each, text]) => element("option", { value: each }, text));
  const input = element(tag, { ...attributes, spellcheck: "false", autocapitalize: "off" }, ...offered);
  if (value !== undefined) input.value = value;
  return element("label", { class: style }, title, input);
}

function valuesOf(form, fields) {
  const data = new FormData(form);
  const read = ({ name, choices, type, isDecimal }) => {
    if (choices !== undefined) return data.getAll(name);
    const text = data.get(name).trim();
    return text === "" ? undefined : type === "number" ? Number(text) : isDecimal ? plainNumber(text) : text;
  };
  return Object.fromEntries(fields.map((field) => [field.name, read(field)]));
}

/** A typed number as the node reads it. Any other text stays, so that the node refuses it and says why. Raises WrongInput. */
export function plainNumber(text) {
  const { number, units, doubt } = readNumber(text);
  if (doubt !== null) throw new WrongInput(`${text} can mean two numbers. Write ${doubt.join(" or ")}.`);
  return number === null || units.length > 0 ? text : number;
}

/** The `options` of a field for an asset. */
export async function assetOptions(venue) {
  return Object.fromEntries((await venue.read("/v1/assets")).map(({ asset }) => [asset, asset]));
}
