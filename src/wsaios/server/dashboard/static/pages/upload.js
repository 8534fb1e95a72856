// Start a batch from a file of prompts, after a preview, an estimate and a trial.
import { items, post } from "../lib/api.js";
import { h, update } from "../lib/dom.js";
import { shortened } from "../lib/format.js";
import { t } from "../lib/language.js";
import { showError } from "../lib/notice.js";
import { conversation } from "../lib/prompts.js";
import { currencyOf } from "../lib/usage.js";
import { busy, card, empty, heading, note, table } from "../lib/widgets.js";
import { capsIn, costLabel } from "./batch/caps.js";
import { currentDraft, restoreFields, saveFields } from "./batch/draft.js";
import { steps, uploadOf } from "./batch/form.js";
import { showTrial, startTrial, TRIAL_ROWS } from "./batch/trial.js";
import { offerWays, showEstimate, wayOptions } from "./batch/ways.js";
import { noModels } from "./resources.js";

// Each estimate uploads everything, so a larger upload is estimated only on request.
const AUTOMATIC_BYTES = 4 << 20;
const TYPING_MS = 500;
const ESTIMATED_FIELDS = [
  "file",
  "attachments",
  "handler",
  "prompt",
  "system",
  "schema",
  "labels",
  "params",
  "max_tokens",
  "id",
  "attach",
  "cheap_model",
];

/** The server's advice for a missing template names fields of the API, which the form labels differently. */
function rethrowPlainly(error) {
  if (error.code !== "no_prompt") throw error;
  throw Object.assign(new Error(t("The file has no column “prompt”, so write a prompt template.")), { isHint: true });
}

function insertPlaceholder(textarea, column) {
  textarea.setRangeText(`{${column}}`, textarea.selectionStart, textarea.selectionEnd, "end");
  textarea.focus();
  textarea.dispatchEvent(new Event("input", { bubbles: true }));
}

async function showColumns(form) {
  const [file] = form.elements.file.files;
  const body = new FormData();
  body.set("file", file ?? "");
  const {
    columns = [],
    rows = [],
    error,
  } = file ? await post("/batches/preview/upload", body).catch((error) => ({ error })) : {};
  if (file !== form.elements.file.files[0]) return;
  update(
    form.querySelector("#first-rows"),
    table(
      rows,
      columns.map((name, index) => [name, (row) => shortened(row[index], 60)]),
      error && h("p", { class: "error" }, error.message),
    ),
  );
  update(
    form.querySelector("#columns"),
    columns.map((value) => h("option", { value })),
  );
  update(
    form.querySelector("#placeholders"),
    columns.map((name) =>
      h("button", { type: "button", onclick: () => insertPlaceholder(form.elements.prompt, name) }, `{${name}}`),
    ),
  );
}

const firstPrompts = ({ first, notes }) => [
  first.map((messages, index) => h("section", {}, h("h3", {}, t("Row {0}", index + 1)), conversation(messages))),
  notes.map(note),
];

/** Keep the first prompts in `panel`, and the form's costs, in line with its fields. */
function livePreview(form, panel, signal) {
  let [version, timer, estimate] = [0, null, null];
  function show(found, ...content) {
    estimate = found;
    showEstimate(form, found);
    panel.removeAttribute("aria-busy");
    update(panel, content);
  }
  async function load() {
    const asked = version;
    try {
      const body = await uploadOf(form, { cheap_model: form.elements.cheap_model.value || null });
      const found = await post("/batches/estimate/upload", body).catch(rethrowPlainly);
      if (asked === version) show(found, firstPrompts(found));
    } catch (error) {
      if (asked === version)
        show(null, error.isHint ? empty(error.message) : h("p", { class: "error" }, error.message));
    }
  }
  function outdate() {
    version += 1;
    clearTimeout(timer);
    const { file, attachments } = form.elements;
    if (!file.files.length) return show(null, empty(t("Choose a file to see its first prompts and the cost.")));
    if ([...file.files, ...attachments.files].reduce((total, each) => total + each.size, 0) > AUTOMATIC_BYTES) {
      return show(
        null,
        h("div", { class: "empty" }, h("button", { type: "button", onclick: busy(load) }, t("Preview and estimate"))),
      );
    }
    estimate = null;
    showEstimate(form, null);
    panel.setAttribute("aria-busy", "true");
    timer = setTimeout(() => signal.aborted || load(), TYPING_MS);
  }
  return { outdate, rows: () => estimate?.rows };
}

export async function uploadPage({ root, query, signal }) {
  const models = await items("/models");
  // The first model is preselected, and an embedding model would answer a prompt with numbers.
  const embeds = (model) => model.embeds || model.name === "all-MiniLM-L6-v2";
  models.sort((a, b) => embeds(a) - embeds(b));
  root.append(heading(t("New batch")));
  if (!models.length) return root.append(card(null, noModels()));

  const draft = currentDraft();
  const [prompts, trials] = [h("div", { id: "first-prompts" }), h("div", { id: "trial" })];
  const options = (data, name) => ({ name, keep: true, hold: true, reuse: data.has("reuse") || null, ...capsIn(data) });
  const nameOf = (data) => data.get("file").name.slice(0, 50).toWellFormed();
  const onsubmit = busy(async () => {
    const data = new FormData(form);
    const body = await uploadOf(form, { ...options(data, nameOf(data)), ...wayOptions(data), on_stop: "pause" });
    location.hash = `#/batches/${(await post("/batches/upload", body).catch(rethrowPlainly)).id}`;
  });
  // A batch that starts before a trial has ended would pay for the trial's rows again.
  async function whileTrying(work) {
    start.disabled = tryButton.disabled = true;
    try {
      await work();
    } finally {
      start.disabled = tryButton.disabled = false;
    }
  }
  const tryRows = busy(async () => {
    if (!form.elements.file.reportValidity()) return;
    const data = new FormData(form);
    await whileTrying(async () => {
      const upload = await uploadOf(form, options(data, t("{0} (trial)", nameOf(data))));
      const trial = await startTrial(upload).catch(rethrowPlainly);
      draft.trials.push(trial);
      await showTrial(trials, trial, signal, { scroll: true });
    });
  });
  const tryButton = h("button", { type: "button", onclick: tryRows }, t("Try {0} rows", TRIAL_ROWS));
  const start = h("button", { class: "primary" }, t("Start batch"));
  // Enter in a field must not spend money.
  const onkeydown = (event) =>
    event.key === "Enter" && event.target.matches("input:not([type=file])") && event.preventDefault();
  const form = h(
    "form",
    { class: "new-batch", onsubmit, onkeydown },
    h("div", { class: "steps" }, h("div", {}, steps(models, query.get("model"))), card(t("First prompts"), prompts)),
    trials,
    h("footer", {}, tryButton, start),
  );
  const preview = livePreview(form, prompts, signal);

  function adapt() {
    const model = models.find((each) => each.handler === form.elements.handler.value);
    offerWays(form, model, models);
    form.elements.max_cost.labels[0].textContent = costLabel(currencyOf(model.handler));
    form.elements.reuse.disabled = !model.reuse;
    form.elements.reuse.parentElement.hidden = !model.reuse;
  }
  form.addEventListener("input", ({ target }) => {
    adapt();
    if (target.name === "file") showColumns(form);
    // A cheap model that the server refuses must not block the estimate of the other ways.
    const dropsCheap =
      target.name === "way" && form.elements.cheap.disabled && form.elements.cheap_model.value && !preview.rows();
    if (dropsCheap) form.elements.cheap_model.value = "";
    if (dropsCheap || ESTIMATED_FIELDS.includes(target.name)) preview.outdate();
  });
  root.append(form);
  adapt();
  restoreFields(form, draft, query.has("model") ? ["handler"] : [], adapt);
  signal.addEventListener("abort", () => saveFields(form, draft));
  if (form.elements.file.files.length) showColumns(form);
  preview.outdate();
  const unlessDeleted = (error) => error.status === 404 || showError(error);
  await whileTrying(() =>
    Promise.all(draft.trials.map((each) => showTrial(trials, each, signal).catch(unlessDeleted))),
  );
}
