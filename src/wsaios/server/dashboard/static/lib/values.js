// Show a JSON value, such as a task's arguments, so that long texts in it can be read.
import { h } from "./dom.js";
import { shortened, text } from "./format.js";

const MAX_CHARS = 100_000;
const MAX_FIELDS = 50;

export const isObject = (value) =>
  value !== null && typeof value === "object" && !Array.isArray(value) && !JSON.isRawJSON?.(value);
const block = (value) => h("pre", {}, shortened(text(value, 2), MAX_CHARS));

/** Show an object as a list of its fields, and any other value as it is. */
export function valueView(value) {
  const fields = isObject(value) ? Object.entries(value) : [];
  if (!fields.length || fields.length > MAX_FIELDS) return block(value);
  return h(
    "dl",
    { class: "values" },
    fields.map(([name, each]) => h("div", {}, h("dt", {}, name), h("dd", {}, block(each)))),
  );
}
