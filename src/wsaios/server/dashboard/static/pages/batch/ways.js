// Choose how a new batch runs, beside the estimated cost of each way.
import { h } from "../../lib/dom.js";
import { DECIMAL, field, fieldRow, numbersIn } from "../../lib/fields.js";
import { number } from "../../lib/format.js";
import { t } from "../../lib/language.js";
import { currencyOf, money } from "../../lib/usage.js";
import { folded } from "../../lib/widgets.js";

const ways = () => [
  ["online", t("Direct"), t("Each row is a call, and answers arrive at once.")],
  ["provider_batch", t("Provider's batch API"), t("Usually half the price. It can take up to a day.")],
  ["cheap_model", t("Cheap model first"), t("Its confident answers are kept. The estimate assumes half of them.")],
  ["cheap_model_and_provider_batch", t("Both"), t("The cheap model first, through the batch API.")],
];
const isBatched = (way) => way.endsWith("provider_batch");
const isCheap = (way) => way.startsWith("cheap_model");

export const wayFields = () => [
  h(
    "div",
    { class: "ways", role: "radiogroup", "aria-label": t("How to run it") },
    ways().map(([way, title, hint]) =>
      h(
        "label",
        {},
        h("input", { type: "radio", name: "way", value: way, checked: way === "online" && "" }),
        h("span", {}, h("strong", {}, title), h("small", {}, hint)),
        h("span", { class: "price", "data-way": way }),
      ),
    ),
  ),
  h("p", { class: "note", id: "tokens" }),
  h(
    "fieldset",
    { name: "batched" },
    field(
      t("Finish within (hours)"),
      "input",
      { ...DECIMAL, name: "hours", "data-field": "finish_within_s", placeholder: t("No limit") },
      t("Rows that the provider is too slow for are then sent directly, at the full price."),
    ),
  ),
  h(
    "fieldset",
    { name: "cheap" },
    field(
      t("Cheap model"),
      "select",
      { name: "cheap_model" },
      t("If you give labels, it can be an embedding model. A classifier then learns them during the run."),
    ),
    folded(
      t("Agreement with the main model"),
      fieldRow(
        field(t("Agreement (%)"), "input", {
          type: "number",
          name: "agreement",
          value: 95,
          min: 1,
          max: 99.99,
          step: "any",
          required: true,
        }),
        field(t("Confidence (%)"), "input", {
          type: "number",
          name: "confidence",
          value: 90,
          min: 1,
          max: 99.99,
          step: "any",
          required: true,
        }),
      ),
      h("small", {}, t("With this confidence, at least this share of the answers equal those of the main model.")),
      field(
        t("Recall of rare labels"),
        "textarea",
        { name: "recall", rows: 2, placeholder: "fraud=0.9" },
        t("One LABEL=SHARE a line. At least that share of the rows that the main model would give the label get it."),
      ),
    ),
  ),
];

/** Offer the ways that `model` has, and show only the fields of the chosen one. */
export function offerWays(form, model, models) {
  const { way, batched, cheap, cheap_model: select } = form.elements;
  const others = model.embeds ? [] : models.filter((each) => each !== model);
  if (select.dataset.beside !== model.name) {
    select.dataset.beside = model.name;
    select.replaceChildren(
      h("option", { value: "" }, t("Choose…")),
      ...others.map(({ name }) => h("option", { value: name }, name)),
    );
  }
  for (const radio of way) {
    radio.disabled = (isBatched(radio.value) && !model.batch_api) || (isCheap(radio.value) && !others.length);
    if (radio.disabled && radio.checked) way.value = "online";
    radio.parentElement.hidden = radio.disabled;
  }
  batched.hidden = batched.disabled = !isBatched(way.value);
  cheap.hidden = cheap.disabled = !isCheap(way.value);
  select.required = true;
}

/** Return the options of a batch for the chosen way. */
export function wayOptions(data) {
  const { hours, agreement, confidence } = numbersIn(data, "hours", "agreement", "confidence");
  const recall = (data.get("recall") ?? "").split("\n").filter((line) => line.trim());
  return {
    ...(isBatched(data.get("way")) && { provider_batch: true, finish_within_s: hours && hours * 3600 }),
    ...(isCheap(data.get("way")) && {
      cheap_model: data.get("cheap_model"),
      agreement: agreement / 100,
      confidence: confidence / 100,
      ...(recall.length > 0 && { recall }),
    }),
  };
}

function priceOf(form, way, estimate) {
  if (!estimate) return "";
  if (isCheap(way) && !form.elements.cheap_model.value) return h("small", {}, t("Needs a cheap model"));
  const { input_cost: read, max_output_cost: written } = estimate.ways.find((each) => each.way === way) ?? {};
  if (read == null) return h("small", {}, t("No price"));
  const what = written === null ? t("plus the answers") : t("with the longest answers");
  return h(
    "span",
    {},
    h("strong", {}, `≈ ${money(read + (written ?? 0), currencyOf(form.elements.handler.value))}`),
    h("small", {}, what),
  );
}

/** Show the costs in an estimate, or none if it is null. */
export function showEstimate(form, estimate) {
  for (const cell of form.querySelectorAll(".price")) cell.replaceChildren(priceOf(form, cell.dataset.way, estimate));
  const lines = estimate
    ? [
        t("Rows: {0}. Input tokens: about {1}.", number(estimate.rows), number(estimate.input_tokens)),
        t("These estimates count the characters of the prompts. A trial measures the real use, with the answers."),
        estimate.reused > 0 && t("Rows that already have an answer, and are left out: {0}.", number(estimate.reused)),
        form.elements.attach.value && t("The estimate leaves out the attachments."),
      ]
    : [];
  form.querySelector("#tokens").textContent = lines.filter(Boolean).join(" ");
}
