// Show a JSON value, such as a task's arguments, so that long texts in it can be read.
import { h, saveFile } from "./dom.js";
import { number, shortened, text } from "./format.js";
import { t } from "./language.js";

const MAX_CHARS = 100_000;
const MAX_FIELDS = 50;

export const isObject = (value) =>
  value !== null && typeof value === "object" && !Array.isArray(value) && !JSON.isRawJSON?.(value);

/** Show a value as text. If that is longer than `length`, show its start, and a button that saves all of it. */
export function textBlock(value, { length = MAX_CHARS, tag = "pre" } = {}) {
  const whole = text(value, 2);
  const start = h(tag, {}, shortened(whole, length));
  if (whole.length <= length) return start;
  const onclick = () => saveFile(new Blob([whole]), typeof value === "string" ? "value.txt" : "value.json");
  const label = t("Download all {0} characters", number(whole.length));
  return h("div", { class: "long-value" }, start, h("button", { type: "button", onclick }, label));
}

/** Show an object as a list of its fields, and any other value as it is. Very long texts are cut, unless `inFull`. */
export function valueView(value, { inFull = false } = {}) {
  const block = (part) => textBlock(part, { length: inFull ? Infinity : MAX_CHARS });
  const fields = isObject(value) ? Object.entries(value) : [];
  if (!fields.length || fields.length > MAX_FIELDS) return block(value);
  return h(
    "dl",
    { class: "values" },
    fields.map(([name, each]) => h("div", {}, h("dt", {}, name), h("dd", {}, block(each)))),
  );
}
