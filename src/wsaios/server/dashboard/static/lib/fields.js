// Labelled form fields.
import { h } from "./dom.js";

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

/** Return those of these numeric fields that are filled in and enabled, by name. */
export const numbersIn = (data, ...names) =>
  Object.fromEntries(names.filter((name) => data.get(name)).map((name) => [name, Number(data.get(name))]));
