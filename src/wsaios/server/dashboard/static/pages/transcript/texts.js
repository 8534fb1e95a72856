// Show the texts and values of a transcript briefly, with the rest one click away.
import { h } from "../../lib/dom.js";
import { number, text } from "../../lib/format.js";
import { t } from "../../lib/language.js";
import { isObject } from "../../lib/values.js";
import { folded } from "../../lib/widgets.js";

const MAX_FIELDS = 20;
const FIRST_LINES = /^(?:[^\n]*\n){0,7}[^\n]*/;
const FIRST_CHARS = /^.{0,600}/su;
const MIN_FOLDED_CHARS = 80;

/** Return the start of a long text, which ends with a whole word if there is one nearby. */
function startOf(words) {
  const start = FIRST_LINES.exec(FIRST_CHARS.exec(words)[0])[0];
  if (words[start.length] === "\n") return start;
  const space = start.lastIndexOf(" ");
  return space > start.length - MIN_FOLDED_CHARS && space > 0 ? start.slice(0, space) : start;
}

/** Show a text. All of a long one is in the page, so the browser's search finds it. */
export function longText(words, kind = "words") {
  const start = startOf(words);
  const rest = words.slice(start.length);
  if (rest.length < MIN_FOLDED_CHARS) return h("div", { class: kind }, words);
  return h(
    "div",
    { class: kind },
    start,
    folded(t("{0} more characters", number(rest.length)), rest.replace(/^\s/, "")),
  );
}

function code(value) {
  const line = text(value);
  return longText(line.length > 100 ? text(value, 2) : line, "words code");
}

/** Show an object as a list of its fields, a string as text, and any other value as JSON. */
export function briefValue(value) {
  if (typeof value === "string") return longText(value || '""');
  const fields = isObject(value) ? Object.entries(value) : [];
  if (!fields.length || fields.length > MAX_FIELDS) return code(value);
  // Short strings keep their quotes, since "42" and 42 are different arguments.
  const quoted = (field) => (typeof field === "string" && field.length <= 80 ? JSON.stringify(field) : field);
  return h(
    "dl",
    { class: "fields" },
    fields.map(([name, field]) => h("div", {}, h("dt", {}, name), h("dd", {}, code(quoted(field))))),
  );
}

/** Fold a JSON value away. It is formatted only once someone unfolds it. */
export function foldedJson(title, value) {
  const content = h("pre", { tabindex: 0 });
  const ontoggle = () => content.replaceChildren(text(value, 2));
  return h("details", { ontoggle }, h("summary", {}, title), content);
}
