// The form fields for a batch's caps on cost and tokens.
import { get, patch, post } from "../../lib/api.js";
import { h, refresh } from "../../lib/dom.js";
import { DECIMAL, field, fieldRow, numbersIn } from "../../lib/fields.js";
import { dialogButton, formDialog } from "../../lib/form_dialog.js";
import { t } from "../../lib/language.js";
import { busy } from "../../lib/widgets.js";

export const costLabel = (currency) => (currency ? t("Maximum cost in {0}", currency) : t("Maximum cost"));

export const costField = (currency, attributes, hint) =>
  field(
    costLabel(currency),
    "input",
    { ...DECIMAL, name: "max_cost", placeholder: t("No limit"), ...attributes },
    hint,
  );

export const tokenField = (attributes) =>
  field(t("Token budget"), "input", {
    type: "number",
    name: "token_budget",
    min: 1,
    placeholder: t("No limit"),
    ...attributes,
  });

export const capsIn = (data) => numbersIn(data, "max_cost", "token_budget");

const savedCaps = new Map();

/** Note that the visitor has saved a cap. `progress` is any number that grows once the work goes on. */
export const noteSavedCap = (id, progress) => savedCaps.set(id, progress);

/** Return a warning for work that has not gone on since the visitor saved its cap. It may look just as before. */
export const savedCapWarning = (id, progress) =>
  savedCaps.has(id) &&
  savedCaps.get(id) === progress &&
  h("p", { class: "warning", role: "status" }, t("The cap was saved, but it is still too low. Enter a higher one."));

/** Return the fields with a batch's caps. Their ids differ from those of the form for a new batch. */
function capFields({ definition }, currency) {
  // A PATCH can raise a cap but not remove it, so an emptied field would have no effect.
  const own = (name) => ({ id: `raised-${name}`, value: definition[name], required: definition[name] != null });
  return fieldRow(costField(currency, own("max_cost")), tokenField(own("token_budget")));
}

async function raiseCaps(batch, data) {
  const before = await get(`/batches/${batch.id}`);
  await patch(`/batches/${batch.id}`, capsIn(data));
  await post(`/batches/${batch.id}/resume`);
  noteSavedCap(batch.id, before.done);
}

/** Return a form that changes the caps of a paused batch, and resumes it. */
export function raiseCapsForm(batch, currency) {
  const onsubmit = busy(() => raiseCaps(batch, new FormData(form)).then(refresh));
  const form = h(
    "form",
    { class: "caps", onsubmit },
    capFields(batch, currency),
    h("button", { class: "primary" }, t("Save and resume")),
  );
  return form;
}

/** Return a button that does the same in a dialog, for a page that is a form itself. */
export function raiseCapsButton(batch, currency, signal, onRaised) {
  const title = t("Raise the cap");
  const save = (data) => raiseCaps(batch, data).then(() => void onRaised());
  const open = () => formDialog({ title, content: capFields(batch, currency), save, signal });
  return dialogButton(title, open, { type: "button", "data-batch": batch.id });
}
