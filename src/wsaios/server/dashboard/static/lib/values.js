// Show a JSON value, such as a task's arguments, so that long texts in it can be read.
import { h } from "./dom.js";
import { shortened, text } from "./format.js";

const MAX_CHARS = 100_000;
const MAX_FIELDS = 50;

export const isObject = (value) =>
  value !== null && typeof value === "object" && !Array.isArray(value) && !JSON.isRawJSON?.(value);

/** Show an object as a list of its fields, and any other value as it is. Very long texts are cut, unless `inFull`. */
export function valueView(value, { inFull = false } = {}) {
  const block = (part) => h("pre", {}, inFull ? text(part, 2) : shortened(text(part, 2), MAX_CHARS));
  const fields = isObject(value) ? Object.entries(value) : [];
  if (!fields.length || fields.length > MAX_FIELDS) return block(value);
  return h(
    "dl",
    { class: "values" },
    fields.map(([name, each]) => h("div", {}, h("dt", {}, name), h("dd", {}, block(each)))),
  );
}
