// Show why a form was refused beside the field that it concerns, under that field's label.
//
// A control stands for the request's field of its `name`, or else for that in its attribute data-field.
import { h } from "./dom.js";
import { errorText } from "./messages.js";

const CONTROLS = ":is(input, select, textarea):is([name], [data-field]):enabled";
let count = 0;

/** Return the error that a page throws for a control whose value it cannot send. */
export const fieldError = (field, message) => Object.assign(new Error(message), { field });

/** Return /rates/requests and rates['requests'] alike as "rates.requests.". */
const pathOf = (field) =>
  `${field
    .split(/[/.[\]']+/)
    .filter(Boolean)
    .join(".")}.`;

const pathOfControl = (control) => pathOf(control.dataset.field ?? control.name);

/** Return the control for a field of the request, or for the innermost value that contains that field. */
function controlFor(form, field) {
  const controls = [...form.querySelectorAll(CONTROLS)].filter((control) => control.labels?.length);
  const named = controls.find((control) => control.name === field);
  const around = controls.filter((control) => pathOf(field).startsWith(pathOfControl(control)));
  return around.sort((one, other) => pathOfControl(other).length - pathOfControl(one).length)[0] ?? named;
}

const labelOf = (control) =>
  [...control.labels[0].childNodes].find((node) => node.nodeType === Node.TEXT_NODE)?.data ?? control.name;

/** Return what an error says about each field, without that field's name in the API. */
function reasonsIn({ message, field, wrongValues = [] }) {
  if (wrongValues.some(({ pointer }) => pointer))
    return wrongValues.map(({ pointer = "", detail }) => ({
      field: pointer.replaceAll("~1", "/").replaceAll("~0", "~"),
      reason: detail.replace(`'${pointer.split("/").at(-1)}': `, ""),
    }));
  if (!field) return [];
  const prefix = `${field}: `;
  return [{ field, reason: message.startsWith(prefix) ? message.slice(prefix.length) : message }];
}

/** Return the controls that an error concerns, each with its text. There are none unless the form has them all. */
function refusalsIn(form, error) {
  const { format = (words) => words } = error;
  // An option without an underscore reads as a word, and the message may use it as one.
  const labelled = (words) =>
    words.replace(/\b[a-z]+(?:_[a-z]+)+\b(?!=)/g, (name) => {
      const control = error.options?.includes(name) && controlFor(form, name);
      return control ? `“${labelOf(control)}”` : name;
    });
  const refusals = reasonsIn(error).map(({ field, reason }) => {
    const control = controlFor(form, field);
    const withLabel = (words) => `${labelOf(control)}: ${labelled(format(words))}`;
    return control && { control, text: errorText({ ...error, message: reason, format: withLabel }) };
  });
  return refusals.every(Boolean) ? refusals : [];
}

function clear(control) {
  document.getElementById(control.getAttribute("aria-errormessage"))?.remove();
  control.removeAttribute("aria-errormessage");
  control.removeAttribute("aria-invalid");
}

function mark({ control, text }, role) {
  if (control.hasAttribute("aria-invalid")) return;
  const message = h("small", { class: "error refusal", id: `refusal-${++count}`, role }, text);
  // Inside the label, it would become a part of the control's name.
  (control.closest("label") ?? control).after(message);
  control.setAttribute("aria-errormessage", message.id);
  control.setAttribute("aria-invalid", "true");
  control.addEventListener("input", () => clear(control), { once: true });
  control.closest("details")?.setAttribute("open", "");
}

export function clearRefusals(form) {
  for (const control of form.querySelectorAll("[aria-invalid]")) clear(control);
}

/** Return an error in a form's words, for another place than beside its field. */
export const refusalText = (form, error) => refusalsIn(form, error)[0]?.text ?? errorText(error);

/**
 * Show an error beside its fields until they are edited, and return whether the form has those fields. An
 * AggregateError has one for each. With `quietly`, which is for a check while the user types, the focus stays.
 */
export function showRefusal(form, error, { quietly = false } = {}) {
  const refusals = (error.errors ?? [error]).flatMap((cause) => refusalsIn(form, cause));
  for (const refusal of refusals) mark(refusal, !quietly && "alert");
  if (refusals.length && !quietly) form.querySelector("[aria-invalid]").focus();
  return refusals.length > 0;
}
