// The form fields for a batch's caps on cost and tokens.
import { patch, post } from "../lib/api.js";
import { h, refresh } from "../lib/dom.js";
import { t } from "../lib/language.js";
import { busy } from "../lib/widgets.js";

export const capFields = (definition = {}) => [
  h("label", {}, t("Maximum cost (optional)"), h("input", { type: "number", name: "max_cost", min: 0, step: "any", value: definition.max_cost })),
  h("label", {}, t("Token budget (optional)"), h("input", { type: "number", name: "token_budget", min: 1, value: definition.token_budget })),
];

/** Remove the caps from a form's data, and return those that were filled in as options. */
export function takeCaps(data) {
  const caps = {};
  for (const name of ["max_cost", "token_budget"]) {
    if (data.get(name)) caps[name] = Number(data.get(name));
    data.delete(name);
  }
  return caps;
}

/** Return a form that changes the caps of a paused batch, and resumes it. */
export function raiseCapsForm(batch) {
  const onsubmit = busy(async () => {
    await patch(`/batches/${batch.id}`, takeCaps(new FormData(form)));
    await post(`/batches/${batch.id}/resume`);
    refresh();
  });
  const form = h("form", { onsubmit }, capFields(batch.definition), h("button", { class: "primary" }, t("Save and resume")));
  return form;
}
