// The dialog in which the operator fills in a command and sends it. It stays open until the command was executed.

import { outcomeOf, withLabels } from "./venue.js";
import { element } from "../basics/dom.js";
import { sentence } from "../basics/reasons.js";
import { REPEAT_MS } from "../basics/repeats.js";
import { toast } from "../basics/toasts.js";
import { doubtOfPoint, readNumber, withoutPercent } from "../basics/typed_numbers.js";
import { ACCOUNT } from "../frame/accounts.js";

/** Something in a form that cannot become a command. Its message says what to write. */
export class WrongInput extends Error {}

/**
 * @template {Values} Typed
 * @typedef {object} Question
 * @property {string} title
 * @property {string} [text]
 * @property {Field[]} [fields]
 * @property {string | null} [typed] A symbol that the operator must type.
 * @property {boolean} [isDangerous]
 * @property {string | ((commands: Command[]) => string)} yes The text of the button. A function needs a `preview`.
 * @property {(values: Typed) => Command[]} commands Makes the commands, or raises WrongInput.
 * @property {(values: Typed, reports: Outcome[]) => string} done The text of the notice afterwards.
 * @property {(commands: Command[]) => Promise<string | null> | null} [warning] After a text, the operator must press the button again.
 * @property {((commands: Command[]) => Promise<Preview>) | null} [preview] The first press of the button only shows this. It may raise WrongInput.
 * @property {(form: HTMLFormElement) => void} [refused] Is called when it is certain that no attempt was executed.
 */

/**
 * Shows a form. Resolves to its values when all commands were accepted, and to null if the operator gives up.
 * @template {Values} Typed
 * @param {Venue} venue @param {Question<Typed>} question @returns {Promise<Typed | null>}
 */
export function ask(venue, { title, text = "", fields = [], typed = null, isDangerous = typed !== null, yes, commands, done, warning = () => null, preview = null, refused = () => {} }) {
  const all = typed === null ? fields : [...fields, { name: "typed", label: `Type ${typed} to confirm`, isWide: true }];
  const report = element("p", { class: "last-report", role: "status" });
  const send = element("button", { type: "submit", class: isDangerous ? "danger" : "primary", disabled: typed !== null });
  const close = element("button", { type: "button", class: "quiet" }, "Close");
  const inputs = element("div", { class: "fields" }, ...all.map(fieldOf));
  const tables = element("div", { class: "preview" });
  const { dialog, form } = openDialog(title, element("p", {}, text), inputs, report, tables, buttonRow(close, send));
  let needsPreview = false;
  let verb = typeof yes === "string" ? yes : "";
  let isSending = false;
  /** Runs while the operator cannot have read the last answer yet. @type {number | undefined} */
  let readingTimer;
  let wasInDoubt = false;
  /** @type {Typed | null} */
  let accepted = null;
  /** @type {string | null} */
  let shownWarning = null;

  /** @param {NoticeKind} kind @param {string} heading @param {string} words */
  const tell = (kind, heading, words) => {
    report.dataset.kind = kind;
    report.replaceChildren(element("b", {}, heading), words);
  };
  const offer = () => {
    send.disabled = isSending || readingTimer !== undefined || (typed !== null && inputOf(form, "typed").value.trim() !== typed);
  };
  const endReading = () => {
    clearTimeout(readingTimer);
    readingTimer = undefined;
    offer();
  };
  /** @param {string | null} words */
  const showWarning = (words) => {
    if (words !== shownWarning) tell("wait", words === null ? "" : "Not sent yet", words ?? "");
    shownWarning = words;
    send.textContent = needsPreview ? "Preview" : words === null ? verb : `${verb} anyway`;
    send.className = isDangerous && !needsPreview ? "danger" : "primary";
  };
  /** @param {Preview | null} shown Null while the values have none. */
  const showPreview = (shown) => {
    if (shown !== null) tell(shown.isPossible ? "wait" : "bad", shown.isPossible ? "Not sent yet" : "Not possible", withLabels(shown.text, fields));
    else if (preview !== null && !wasInDoubt) tell("wait", "", "");
    tables.replaceChildren(...(shown?.tables ?? []));
    needsPreview = preview !== null && !shown?.isPossible;
    showWarning(null);
  };
  const submit = async () => {
    const values = /** @type {Typed} */ (valuesOf(form, fields));
    const list = commands(values);
    if (preview !== null && needsPreview) {
      const shown = await preview(list);
      if (typeof yes !== "string") verb = yes(list);
      // The operator may have typed meanwhile.
      if (JSON.stringify(valuesOf(form, fields)) === JSON.stringify(values)) showPreview(shown);
      return;
    }
    const warned = await warning(list);
    if (!dialog.open) return;
    if (warned !== null && shownWarning === null) {
      showWarning(warned);
      return;
    }
    showWarning(null);
    tell("wait", "Sending …", "");
    const reports = await venue.submit(list);
    const { isDone, isInDoubt, kind, title: heading, text: words } = outcomeOf(list, reports, done(values, reports), fields);
    if (isDone || !dialog.open) toast(kind, heading, words, { stays: kind !== "good" });
    if (isDone) {
      accepted = values;
      dialog.close();
    } else if (wasInDoubt && !isInDoubt) {
      tell("wait", "Outcome unknown", `The earlier attempt may have been executed. This one was not: ${words}`);
    } else {
      if (!isInDoubt) showPreview(null);
      tell(kind, heading, words);
      if (!isInDoubt) refused(form);
    }
    wasInDoubt ||= isInDoubt;
  };
  showPreview(null);
  form.addEventListener("input", () => {
    showPreview(null);
    endReading();
  });
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (send.disabled) return;
    isSending = true;
    offer();
    try {
      await submit();
    } catch (error) {
      if (!(error instanceof WrongInput)) throw error;
      tell("bad", "Not sent", withLabels(error.message, fields));
    } finally {
      isSending = false;
      readingTimer = setTimeout(endReading, REPEAT_MS);
      offer();
    }
  });
  close.addEventListener("click", () => dialog.close());
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(accepted)));
}

/** @param {HTMLFormElement} form @param {string} name */
export function inputOf(form, name) {
  return /** @type {HTMLInputElement} */ (form.elements.namedItem(name));
}

/**
 * Shows a text to copy.
 * @param {string} title @param {string} text @param {string} secret
 */
export function handOver(title, text, secret) {
  const field = element("textarea", { readonly: true, rows: 2, "aria-label": title }, secret);
  openDialog(title, element("p", {}, text), field, buttonRow(element("button", { class: "primary" }, "Close")));
  field.select();
}

/** @param {string} title @param {...Child} content */
function openDialog(title, ...content) {
  const form = element("form", { method: "dialog", autocomplete: "off" }, element("h2", {}, title), ...content);
  const dialog = document.body.appendChild(element("dialog", { class: "asking", "aria-label": title }, form));
  dialog.addEventListener("close", () => dialog.remove());
  dialog.showModal();
  return { dialog, form };
}

/** @param {...Child} buttons */
function buttonRow(...buttons) {
  return element("div", { class: "dialog-buttons" }, element("span", { class: "grow" }), ...buttons);
}

/**
 * The input of a field, with its label. Properties that are not named here are attributes of the input.
 * @param {Field} field
 */
function fieldOf({ label, hint, value, options, choices, isWide = false, isDecimal: _, decimals: __, ...attributes }) {
  const title = element("span", {}, label, ...(hint === undefined ? [] : [element("small", {}, hint)]));
  const style = isWide ? "entry wide" : "entry";
  if (choices !== undefined) {
    /** @param {[string, string]} choice */
    const box = ([each, text]) =>
      element("label", { class: "check" }, element("input", { ...attributes, type: "checkbox", value: each, checked: Array.isArray(value) && value.includes(each) }), text);
    return element("div", { class: style, role: "group", "aria-label": label }, title, element("div", { class: "choices" }, ...Object.entries(choices).map(box)));
  }
  const tag = options !== undefined ? "select" : attributes.rows !== undefined ? "textarea" : "input";
  const offered = Object.entries(options ?? {}).map(([each, text]) => element("option", { value: each }, text));
  const input = element(tag, { ...attributes, spellcheck: "false", autocapitalize: "off" }, ...offered);
  if (value !== undefined) input.value = String(value);
  return element("label", { class: style }, title, input);
}

/** @param {HTMLFormElement} form @param {Field[]} fields @returns {Values} */
function valuesOf(form, fields) {
  const data = new FormData(form);
  /** @param {Field} field */
  const read = ({ name, hint, choices, type, isDecimal, decimals }) => {
    if (choices !== undefined) return data.getAll(name).map(String);
    const text = String(data.get(name)).replaceAll("\r\n", "\n").trim();
    return text === "" ? undefined : type === "number" ? Number(text) : isDecimal ? plainNumber(hint === "%" ? withoutPercent(text) : text, decimals?.[String(data.get("asset"))]) : text;
  };
  return Object.fromEntries(fields.map((field) => [field.name, read(field)]));
}

/**
 * A typed number as the node reads it. Any other text stays, so that the node refuses it and says why. Raises WrongInput.
 * @param {string} text
 */
export function plainNumber(text, decimals = Number.POSITIVE_INFINITY) {
  const { number, units, doubt: ofComma } = readNumber(text);
  const doubt = ofComma ?? doubtOfPoint(number, decimals);
  if (doubt !== null) throw new WrongInput(`${text} can mean two numbers. Write ${doubt.join(" or ")}.`);
  return number === null || units.length > 0 ? text : number;
}

/**
 * A field for an amount of the asset that the form's field `asset` names.
 * @param {Venue} venue @param {string} name @param {string} label @returns {Promise<Field>}
 */
export async function amountField(venue, name, label) {
  const decimals = Object.fromEntries((await venue.read("/v1/assets")).map((each) => [each.asset, each.decimals]));
  return { name, label, isDecimal: true, decimals, inputmode: "decimal", required: true };
}

/**
 * A form's `warning` about an account that the exchange has not seen. Null if it has, or if the form names none.
 * @param {Venue} venue @param {unknown} account
 */
export async function doubtOfAccount(venue, account) {
  if (typeof account !== "string" || !ACCOUNT.test(account)) return null; // The node refuses such a name.
  const found = await venue.readSome(`/v1/accounts/${account}`, { ended: 0 }).catch(() => ({ warning: `the page could not check whether ${account} exists` }));
  return found.warning === undefined ? null : sentence(found.warning);
}

/**
 * The `options` of a field for an asset.
 * @param {Venue} venue
 */
export async function assetOptions(venue) {
  return Object.fromEntries((await venue.read("/v1/assets")).map(({ asset }) => [asset, asset]));
}
