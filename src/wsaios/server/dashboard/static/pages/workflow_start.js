// The form that starts a run of a published workflow.
//
// The values are sent as the JSON text that was typed. Parsing them would round large integers, and turn 2.0 into 2.
import { request } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { field } from "../lib/fields.js";
import { text } from "../lib/format.js";
import { t } from "../lib/language.js";
import { errorText } from "../lib/messages.js";
import { currencyOf } from "../lib/usage.js";
import { busy } from "../lib/widgets.js";
import { costField } from "./batch/caps.js";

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
  if (event.key !== "Enter" || event.shiftKey || event.isComposing || input.value.includes("\n")) return;
  event.preventDefault();
  // Unlike requestSubmit, a click does nothing while the button is disabled.
  input.form.querySelector("button.primary").click();
}

// Each kind of control has its `tag` and `attributes`, the `initial` text for a default, and `toJson` for what it holds.
// `toJson` returns null for a text that it cannot read, and `problem` then says why.

const choiceControl = (choices) => ({
  tag: "select",
  options: [
    h("option", { value: "" }, t("Choose…")),
    choices.map((choice) => h("option", { value: JSON.stringify(choice) }, text(choice))),
  ],
  initial: JSON.stringify,
  toJson: (words) => words || null,
  problem: t("Enter a value."),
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

/** Return a number as JSON with the same digits. JSON itself has no .5, 5., +5 or 05. */
function numberJson(words) {
  const [, sign, whole, fraction, exponent = ""] = /^([-+]?)(\d*)(?:\.(\d*))?([eE][-+]?\d+)?$/.exec(words.trim()) ?? [];
  if (!whole && !fraction) return null;
  return `${sign.replace("+", "")}${BigInt(whole)}${fraction ? `.${fraction}` : ""}${exponent}`;
}

const numberControl = () => ({
  tag: "input",
  attributes: { inputmode: "decimal" },
  initial: JSON.stringify,
  toJson: numberJson,
  problem: t("Enter a number, such as 12 or 0.5."),
});

function jsonControl({ takesText }) {
  const otherwise = (words) => (takesText ? JSON.stringify(words) : null);
  return {
    tag: "textarea",
    attributes: { rows: 1, spellcheck: "false", ...(takesText && { onkeydown: submitOnEnter }) },
    format: takesText ? t("JSON or text") : "JSON",
    initial: JSON.stringify,
    toJson: (words) => (isJson(words) ? words : otherwise(words)),
    problem: t("This is not JSON."),
  };
}

function controlFor({ type = [], enum: choices }) {
  const types = [type].flat();
  const allowsOnly = (...allowed) => types.length > 0 && types.every((name) => allowed.includes(name));
  if (choices) return choiceControl(choices);
  if (allowsOnly("boolean")) return choiceControl([true, false]);
  if (allowsOnly("string")) return textControl();
  if (allowsOnly("string", "null")) return optionalTextControl();
  if (allowsOnly("integer", "number")) return numberControl();
  return jsonControl({ takesText: !types.length || types.includes("string") });
}

function hintFor(declaration, control) {
  const { description, minimum, maximum } = declaration;
  const parts = [
    description,
    !("default" in declaration) && t("Required"),
    control.format,
    minimum !== undefined && t("At least {0}", text(minimum)),
    maximum !== undefined && t("At most {0}", text(maximum)),
  ];
  return parts.filter(Boolean).join(" · ");
}

/** Give a field a place for what is wrong with it, and return the function that shows that until the field is edited. */
function addProblemLine(element) {
  const input = element.querySelector("[name]");
  const message = h("small", { class: "error", id: `${input.id}-error` });
  input.after(message);
  input.setAttribute("aria-errormessage", message.id);
  function showProblem(problem) {
    message.replaceChildren(problem);
    input.setAttribute("aria-invalid", Boolean(problem));
  }
  input.addEventListener("input", () => showProblem(""));
  return showProblem;
}

/** Return the field of a declared input, with the functions that read it and that show what is wrong with it. */
function inputField(name, declaration) {
  const control = controlFor(declaration);
  const hasDefault = "default" in declaration;
  const attributes = { name: `input.${name}`, "aria-required": !hasDefault, ...control.attributes };
  const element = field(name, control.tag, attributes, hintFor(declaration, control), control.options);
  const input = element.querySelector(control.tag);
  const showProblem = addProblemLine(element);
  if (hasDefault) input.value = control.initial(declaration.default);
  const initial = input.value;

  /** Return the input as a member of a JSON object, or null if it is wrong or the server is to fill in its default. */
  function read() {
    showProblem("");
    if (hasDefault && input.value === initial) return null;
    const isMissing = !hasDefault && !input.value;
    const json = isMissing ? null : control.toJson(input.value);
    if (json !== null) return `${JSON.stringify(name)}: ${json}`;
    showProblem(isMissing ? t("Enter a value.") : control.problem);
    return null;
  }

  return { element, pointer: `/input/${name}`, read, showProblem };
}

function budgetField() {
  const element = costField(currencyOf());
  return { element, pointer: "/max_cost", showProblem: addProblemLine(element) };
}

/** Show the server's reasons beside their fields, and return whether each of them has a field. */
function showWrongValues(fields, error) {
  const isAboutBudget = error.options?.includes("max_cost");
  const wrongValues = isAboutBudget ? [{ pointer: "/max_cost", detail: error.message }] : (error.wrongValues ?? []);
  const fieldsByPointer = new Map(fields.map((input) => [input.pointer, input]));
  // The first reason for a field is shown last, so that it stays.
  for (const { pointer, detail } of wrongValues.toReversed())
    fieldsByPointer.get(pointer)?.showProblem(errorText({ ...error, message: detail }));
  return wrongValues.length > 0 && wrongValues.every(({ pointer }) => fieldsByPointer.has(pointer));
}

/** Return the form. A stored definition has its keys sorted, so `order` has the inputs as they were declared. */
export function startForm(workflow, definition, order) {
  const names = new Set([...order, ...Object.keys(definition.input ?? {})]);
  const fields = [...names].map((name) => inputField(name, definition.input[name]));
  const budget = budgetField();
  const firstWrongField = () => form.querySelector('[aria-invalid="true"]');

  async function start(members) {
    const maxCost = form.elements.max_cost.value ? Number(form.elements.max_cost.value) : null;
    const body = `{"workflow": ${JSON.stringify(workflow)}, "max_cost": ${maxCost}, "input": {${members.join(", ")}}}`;
    const headers = { "Content-Type": "application/json" };
    const run = await (await request("/runs", { method: "POST", headers, body })).json();
    location.hash = `#/runs/${run.id}`;
  }

  const onsubmit = busy(async () => {
    budget.showProblem("");
    const members = fields.map((input) => input.read()).filter(Boolean);
    try {
      if (!firstWrongField()) await start(members);
    } catch (error) {
      if (!showWrongValues([...fields, budget], error)) throw error;
    }
    firstWrongField()?.focus();
  });
  const form = h(
    "form",
    { class: "start-run", onsubmit },
    fields.map((input) => input.element),
    budget.element,
    h("button", { class: "primary" }, t("Start")),
  );
  return form;
}
