// The form fields for a batch's caps on cost and tokens.
import { patch, post } from "../../lib/api.js";
import { h, refresh } from "../../lib/dom.js";
import { field, fieldRow, numbersIn } from "../../lib/fields.js";
import { t } from "../../lib/language.js";
import { busy } from "../../lib/widgets.js";

export const costLabel = (currency) => (currency ? t("Maximum cost in {0}", currency) : t("Maximum cost"));

export const costField = (currency, value, hint) =>
  field(
    costLabel(currency),
    "input",
    { type: "number", name: "max_cost", min: 0, step: "any", value, placeholder: t("No limit") },
    hint,
  );

export const tokenField = (value) =>
  field(t("Token budget"), "input", {
    type: "number",
    name: "token_budget",
    min: 1,
    value,
    placeholder: t("No limit"),
  });

export const capsIn = (data) => numbersIn(data, "max_cost", "token_budget");

/** Return a form that changes the caps of a paused batch, and resumes it. */
export function raiseCapsForm(batch, currency) {
  const onsubmit = busy(async () => {
    await patch(`/batches/${batch.id}`, capsIn(new FormData(form)));
    await post(`/batches/${batch.id}/resume`);
    refresh();
  });
  const form = h(
    "form",
    { class: "caps", onsubmit },
    fieldRow(costField(currency, batch.definition.max_cost), tokenField(batch.definition.token_budget)),
    h("button", { class: "primary" }, t("Save and resume")),
  );
  // A PATCH can raise a cap but not remove it, so an emptied field would have no effect.
  for (const input of form.querySelectorAll("input[value]")) input.required = true;
  return form;
}
