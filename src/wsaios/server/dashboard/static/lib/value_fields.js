// The control for a value that a JSON Schema describes.
//
// A value is read as the JSON text that was typed. Parsing it would round large integers, and turn 2.0 into 2.
import { h } from "./dom.js";
import { text } from "./format.js";
import { t } from "./language.js";
import { integerJson, isAmbiguous, numberJson, numberProblem } from "./typed_numbers.js";

function isJson(words) {
  try {
    JSON.parse(words);
    return true;
  } catch {
    return false;
  }
}

/** Make Enter submit a one-line value, as it does in a number's field. Shift+Enter starts a new line. */
function submitOnEnter(event) {
  const input = event.target;
  if (!input.form || event.key !== "Enter" || event.shiftKey || event.isComposing || input.value.includes("\n")) return;
  event.preventDefault();
  // Unlike requestSubmit, a click does nothing while the button is disabled.
  input.form.querySelector("button.primary").click();
}

// Each kind of control has its `tag` and `attributes`, the `initial` text for a default, and `toJson` for what it holds.
// `toJson` returns null for a text that it cannot read, and `problem` of that text says why.

const choiceControl = (choices) => ({
  tag: "select",
  options: [
    h("option", { value: "" }, t("Choose…")),
    choices.map((choice) => h("option", { value: JSON.stringify(choice) }, text(choice))),
  ],
  initial: JSON.stringify,
  toJson: (words) => words || null,
  problem: () => t("Enter a value."),
});

const textControl = () => ({
  tag: "textarea",
  attributes: { rows: 1, onkeydown: submitOnEnter },
  initial: text,
  toJson: JSON.stringify,
});

const optionalTextControl = () => ({
  ...textControl(),
  initial: (value) => value ?? "",
  toJson: (words) => JSON.stringify(words || null),
});

function numberControl(types) {
  const isWhole = !types.includes("number") && !types.includes("decimal");
  function toJson(typed) {
    const words = typed.trim();
    if (!words && types.includes("null")) return "null";
    if (isAmbiguous(words)) return null;
    const json = isWhole ? integerJson(words) : numberJson(words);
    // As text, a decimal keeps all its digits.
    return json && types.includes("decimal") ? JSON.stringify(json) : json;
  }
  return {
    tag: "input",
    attributes: { inputmode: "decimal" },
    initial: (value) => (value === null ? "" : text(value)),
    toJson,
    problem: (typed) => (isWhole ? t("Enter a whole number, such as 1250.") : numberProblem(typed.trim())),
  };
}

function jsonControl({ takesText }) {
  const otherwise = (words) => (takesText ? JSON.stringify(words) : null);
  return {
    tag: "textarea",
    attributes: { rows: 1, spellcheck: "false", ...(takesText && { onkeydown: submitOnEnter }) },
    format: takesText ? t("JSON or text") : "JSON",
    initial: JSON.stringify,
    toJson: (words) => (isJson(words) ? words : otherwise(words)),
    problem: () => t("Enter JSON, such as {0}.", "[1, 2]"),
  };
}

/** Return the types that a schema allows, or none if it doesn't say. */
function typesOf(schema) {
  if (!schema.anyOf) return schema.format === "decimal" ? ["decimal"] : [schema.type ?? []].flat();
  const alternatives = schema.anyOf.map(typesOf);
  return alternatives.every((types) => types.length) ? alternatives.flat() : [];
}

export function controlFor(schema) {
  const types = typesOf(schema);
  const choices = schema.enum;
  const allowsOnly = (...allowed) => types.length > 0 && types.every((name) => allowed.includes(name));
  if (choices) return choiceControl(choices);
  if (allowsOnly("boolean")) return choiceControl([true, false]);
  if (allowsOnly("string")) return textControl();
  if (allowsOnly("string", "null")) return optionalTextControl();
  if (allowsOnly("integer", "number", "decimal", "null")) return numberControl(types);
  return jsonControl({ takesText: !types.length || types.includes("string") });
}
