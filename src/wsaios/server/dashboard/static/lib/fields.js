// Labelled form fields.
import { h } from "./dom.js";
import { fieldError } from "./refusals.js";
import { numberJson, numberProblem } from "./typed_numbers.js";

/** Return a control under its label, and above an optional hint. `tag` is input, select or textarea. */
export function field(label, tag, attributes, hint, ...options) {
  const id = attributes.id ?? `field-${attributes.name}`;
  return h(
    "div",
    { class: "field" },
    h("label", { for: id }, label),
    h(tag, { id, "aria-describedby": hint && `${id}-hint`, ...attributes }, options),
    hint && h("small", { id: `${id}-hint` }, hint),
  );
}

export const fieldRow = (...fields) => h("div", { class: "field-row" }, fields);

/**
 * The attributes of an input for a number that may have a fraction, which `numbersIn` reads. With type="number", an
 * English browser would drop the comma of 0,10 as it is typed, and leave 10.
 */
export const DECIMAL = { inputmode: "decimal", autocomplete: "off" };

function numberIn(data, name) {
  const words = data.get(name).trim();
  const value = Number(numberJson(words) ?? Number.NaN);
  if (!Number.isFinite(value)) throw fieldError(name, numberProblem(words));
  return value;
}

/** Return those of these numeric fields that are filled in and enabled, by name. */
export const numbersIn = (data, ...names) =>
  Object.fromEntries(names.filter((name) => data.get(name)?.trim()).map((name) => [name, numberIn(data, name)]));
