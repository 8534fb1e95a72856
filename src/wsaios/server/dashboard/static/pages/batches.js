// The list of batches, and one batch.
import { download, get, items, remove } from "../lib/api.js";
import { h, update } from "../lib/dom.js";
import { moment, number, shortened, text } from "../lib/format.js";
import { t } from "../lib/language.js";
import { address, pagedList, pager } from "../lib/lists.js";
import { follow } from "../lib/live.js";
import { hasRole } from "../lib/roles.js";
import { unsuccessful } from "../lib/samples.js";
import { cost, currencyOf, details, money } from "../lib/usage.js";
import {
  action,
  badge,
  bar,
  busy,
  card,
  controls,
  empty,
  facts,
  heading,
  itemHeading,
  link,
  note,
  tiles,
} from "../lib/widgets.js";
import { cascadeCard, errorsCard, GROUPED_ERRORS, providerCard, statusCard, templateCard } from "./batch/cards.js";
import { inFormWords } from "./batch/file.js";
import { gradeCards, readGrades } from "./batch/grades.js";
import { rowReader, rowTable } from "./batch/rows.js";

const FORMATS = ["csv", "xlsx", "jsonl", "parquet"];

function stateOf(batch) {
  if (batch.state === "staging") return "uploading";
  if (batch.state !== "sealed") return batch.state;
  if (!batch.finished) return batch.paused ? "paused" : "running";
  if (batch.ended.cancelled) return "cancelled";
  if (!unsuccessful(batch.ended)) return "succeeded";
  return batch.ended.succeeded ? "partly failed" : "failed";
}

const nameOf = (batch) => text(batch.meta.name ?? batch.id);

export const newBatchButton = () =>
  hasRole("submitter") && h("a", { class: "button primary", href: "#/upload" }, t("New batch"));

export const noBatches = () =>
  empty(t("No batches yet"), hasRole("submitter") && t("Choose “New batch” to run a file of prompts through a model."));

export const batchColumns = () => [
  [t("Batch"), (batch) => link("batches", batch.id, shortened(nameOf(batch), 48))],
  [t("State"), (batch) => badge(stateOf(batch))],
  [t("Handler"), (batch) => batch.handler],
  [t("Prompt"), (batch) => shortened(batch.prompt_start ?? "", 48)],
  [t("Progress"), (batch) => bar(batch.ended, batch.rows), "wide"],
  [t("Rows"), (batch) => `${number(batch.done)} / ${number(batch.rows)}`, "number"],
  [t("Submitted"), (batch) => moment(batch.created_at)],
];

export const batchList = (page) =>
  pagedList(page, {
    head: heading(t("Batches"), null, newBatchButton()),
    path: "/batches",
    filters: [
      ["handler", t("Handler")],
      ["tenant", t("Tenant")],
    ],
    columns: batchColumns(),
    otherwise: noBatches(),
  });

function downloads(batch, hasInputs) {
  // The page is redrawn while the batch runs, and keeps the elements that have not changed. So look the box up.
  const keepColumns = () => document.getElementById("keep-columns")?.checked;
  const save = (format) =>
    busy(() =>
      download(
        `/batches/${batch.id}/download`,
        { format, keep_columns: keepColumns(), readable: true },
        `${batch.id}.${format}`,
      ),
    );
  return h(
    "div",
    { class: "downloads" },
    hasRole("submitter") &&
      h("label", {}, h("input", { type: "checkbox", id: "keep-columns", checked: hasInputs }), t("With input columns")),
    t("Download"),
    FORMATS.map((format) => h("button", { onclick: save(format) }, format.toUpperCase())),
  );
}

function deleteButton(path) {
  const onclick = busy(async () => {
    if (!confirm(t("Delete this batch and its results? This cannot be undone."))) return;
    await remove(path);
    location.hash = "#/batches";
  });
  return h("button", { onclick, class: "danger", "data-path": path }, t("Delete"));
}

function resultsCard(batch, rows, query, failed) {
  const only = query.get("only") ?? "";
  const tab = (value, label) =>
    h("a", { href: address(query, { only: value, cursor: "" }), "aria-current": value === only && "true" }, label);
  const nothing = rows.next ? t("No such rows up to row {0}.", number(Number(rows.next))) : t("No such rows.");
  return card(
    null,
    h(
      "header",
      {},
      h("h2", {}, t("Results")),
      h(
        "div",
        { class: "tabs" },
        tab("", t("All")),
        tab("failed", t("Failed ({0})", number(failed))),
        tab("truncated", t("Cut off")),
      ),
      downloads(batch, rows.hasInputs),
    ),
    rows.items.length ? rowTable(batch, rows) : empty(nothing),
    pager(query, rows.next),
  );
}

function summaryCard(batch) {
  const { max_cost, token_budget } = batch.definition;
  return card(
    null,
    bar(batch.ended, batch.rows),
    facts(
      [t("Batch"), batch.id],
      batch.handler.startsWith("model/")
        ? [t("Model"), batch.handler.slice("model/".length)]
        : [t("Handler"), batch.handler],
      [t("Tenant"), batch.tenant],
      [t("Submitted"), moment(batch.created_at)],
      [t("Maximum cost"), max_cost && money(max_cost, currencyOf(batch.handler))],
      [t("Token budget"), token_budget && number(token_budget)],
    ),
    Array.isArray(batch.meta.notes) && batch.meta.notes.map((each) => note(inFormWords(text(each)))),
  );
}

export function batchPage({ root, id, query, signal }) {
  const [path, readRows] = [`/batches/${id}`, rowReader(id)];
  let counted = { failed: 0, errors: [] };
  let doneBefore = null;
  let grades = null;
  return follow(path, signal, async () => {
    const batch = await get(path);
    const failed = unsuccessful(batch.ended);
    // A batch whose rows are finishing is not held, whatever one of them waits for.
    const isStill = !batch.finished && (doneBefore ?? batch.done) === batch.done;
    const [[usage], rows, hold, errors] = await Promise.all([
      items("/usage", { batch: id }),
      readRows({ only: query.get("only"), cursor: query.get("cursor"), limit: 25 }),
      isStill && get(`${path}/why`),
      // Finding a few failed rows can take a scan of the batch, so ask only when their number has changed.
      failed === counted.failed
        ? counted.errors
        : items("/tasks", { batch: id, state: ["failed", "lost", "expired"], limit: GROUPED_ERRORS }),
    ]);
    // A summary reads every row, so it is read only while no rows finish, and once for each such pause.
    const isGraded = hasRole("submitter") && (batch.finished || batch.paused);
    if (!isGraded) grades = null;
    else if (grades?.done !== batch.done) grades = { ...(await readGrades(id)), done: batch.done };
    const isFirst = doneBefore === null;
    [counted, doneBefore] = [{ failed, errors }, batch.done];
    update(
      root,
      itemHeading(
        "batches",
        t("Batches"),
        nameOf(batch),
        stateOf(batch),
        failed > 0 && action(t("Replay failed rows"), `${path}/replay`),
        !batch.finished && batch.state === "sealed" && controls(path, batch.paused),
        batch.finished && hasRole("operator") && deleteButton(path),
      ),
      summaryCard(batch),
      h("div", {}, statusCard(batch, hold)),
      tiles(
        [t("Rows"), `${number(batch.done)} / ${number(batch.rows)}`, `#/tasks?batch=${id}`],
        [t("Succeeded"), number(batch.ended.succeeded ?? 0), `#/tasks?batch=${id}&state=succeeded`],
        [t("Failed"), number(failed), address(query, { only: "failed", cursor: "" })],
        ...(batch.reused ? [[t("Reused"), number(batch.reused)]] : []),
        [t("Tokens"), number(usage.tokens)],
        ...details(usage).map(([name, label]) => [label, number(usage[name])]),
        [t("Cost"), cost(usage)],
      ),
      h(
        "div",
        {},
        templateCard(batch),
        grades && gradeCards(grades, batch.handler),
        cascadeCard(batch),
        providerCard(batch),
        errors.length > 0 && errorsCard(errors, failed),
      ),
      resultsCard(batch, rows, query, failed),
    );
    // A filter or another page of rows draws the page anew, which would leave the rows out of sight.
    if (isFirst && location.hash.includes("?")) root.lastChild.scrollIntoView({ block: "nearest" });
    return batch.finished || batch.state === "aborted";
  });
}
