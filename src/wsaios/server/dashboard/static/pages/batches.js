// The list of batches, and one batch.
import { download, get, items } from "../lib/api.js";
import { h, update } from "../lib/dom.js";
import { failure, moment, number, shortened, text } from "../lib/format.js";
import { t } from "../lib/language.js";
import { pagedList, pager } from "../lib/lists.js";
import { follow } from "../lib/live.js";
import { unsuccessful } from "../lib/samples.js";
import { action, badge, bar, busy, card, controls, empty, facts, heading, itemHeading, link, note, table, tiles } from "../lib/widgets.js";
import { cost, details } from "../lib/usage.js";
import { raiseCapsForm } from "./batch_caps.js";

const FORMATS = ["csv", "xlsx", "jsonl", "parquet"];
const GROUPED_ERRORS = 500;

function stateOf(batch) {
  if (batch.state !== "sealed") return batch.state;
  if (!batch.finished) return batch.paused ? "paused" : "running";
  if (batch.ended.cancelled) return "cancelled";
  if (!unsuccessful(batch.ended)) return "succeeded";
  return batch.ended.succeeded ? "partly failed" : "failed";
}

const nameOf = (batch) => text(batch.meta.name ?? batch.id);

export const newBatchButton = () => h("a", { class: "button primary", href: "#/upload" }, t("New batch"));

export const noBatches = () => empty(t("No batches yet"), t("Choose “New batch” to run a file of prompts through a model."));

export const batchColumns = () => [
  [t("Batch"), (batch) => link("batches", batch.id, shortened(nameOf(batch), 48))],
  [t("State"), (batch) => badge(stateOf(batch))],
  [t("Handler"), (batch) => batch.handler],
  [t("Progress"), (batch) => bar(batch.ended, batch.rows), "wide"],
  [t("Rows"), (batch) => `${number(batch.done)} / ${number(batch.rows)}`, "number"],
  [t("Submitted"), (batch) => moment(batch.created_at)],
];

export const batchList = (page) =>
  pagedList(page, {
    head: heading(t("Batches"), null, newBatchButton()),
    path: "/batches",
    filters: [["handler", t("Handler")], ["tenant", t("Tenant")]],
    columns: batchColumns(),
    otherwise: noBatches(),
  });

/**
 * Group tasks by their error, largest group first.
 * Messages that differ only in numbers or ids are one cause, unless those are HTTP statuses.
 */
function causes(tasks) {
  const groups = new Map();
  for (const task of tasks) {
    const message = failure(task.failure) || task.reason || task.state;
    const cause = message.replace(/[\w-]*\d[\w-]*/g, (word) => (/^[45]\d\d$/.test(word) && /HTTP|status|code/i.test(message) ? word : "#"));
    if (!groups.has(cause)) groups.set(cause, { message, example: task.id, count: 0 });
    groups.get(cause).count += 1;
  }
  return [...groups.values()].sort((a, b) => b.count - a.count);
}

const errorsCard = (tasks, total) =>
  card(t("Errors by cause"),
    table(causes(tasks).slice(0, 20), [
      [t("Rows"), (group) => number(group.count), "number"],
      [t("Error"), (group) => shortened(group.message), "text"],
      [t("Example"), (group) => link("tasks", group.example)],
    ]),
    tasks.length === GROUPED_ERRORS && note(t("Counted over the last {0} of {1} failed rows.", number(tasks.length), number(total))));

function downloads(batch) {
  // The page is redrawn while the batch runs, and keeps the elements that have not changed. So look the box up.
  const keepColumns = () => document.getElementById("keep-columns").checked;
  const save = (format) => busy(() => download(`/batches/${batch.id}/download`, { format, keep_columns: keepColumns() }, `${batch.id}.${format}`));
  return h("div", { class: "downloads" },
    h("label", {}, h("input", { type: "checkbox", id: "keep-columns" }), t("With input columns")),
    t("Download"), FORMATS.map((format) => h("button", { onclick: save(format) }, format.toUpperCase())));
}

const STOP_REASONS = {
  outage: t("The provider was down for too long."),
  account: t("The provider rejects every call. Check the key, the credit and the model."),
  refused: t("The provider refused all of the first rows for the same reason."),
  unusable: t("None of the first rows gave a usable answer."),
};

function stopCard(batch) {
  const { reason, message } = batch.stopped;
  return card(t("Why it stopped"), reason in STOP_REASONS && note(STOP_REASONS[reason]), h("pre", { class: "error" }, message),
    reason === "cap" && !batch.finished && raiseCapsForm(batch));
}

export function batchPage({ root, id, query, signal }) {
  const path = `/batches/${id}`;
  let counted = { failed: 0, errors: [] };
  return follow(path, signal, async () => {
    const batch = await get(path);
    const failed = unsuccessful(batch.ended);
    const [[usage], results, errors] = await Promise.all([
      items("/usage", { batch: id }),
      get(`${path}/results`, { cursor: query.get("cursor"), limit: 25 }),
      // Finding a few failed rows can take a scan of the batch, so ask only when their number has changed.
      failed === counted.failed ? counted.errors : items("/tasks", { batch: id, state: ["failed", "lost", "expired"], limit: GROUPED_ERRORS }),
    ]);
    counted = { failed, errors };
    update(root,
      itemHeading("batches", t("Batches"), nameOf(batch), stateOf(batch),
        failed > 0 && action(t("Replay failed rows"), `${path}/replay`),
        !batch.finished && batch.state === "sealed" && controls(path, batch.paused)),
      card(null, bar(batch.ended, batch.rows), facts(
        [t("Batch"), batch.id], [t("Handler"), batch.handler], [t("Tenant"), batch.tenant], [t("Submitted"), moment(batch.created_at)]),
        Array.isArray(batch.meta.notes) && batch.meta.notes.map((each) => note(text(each)))),
      h("div", {}, batch.stopped && stopCard(batch)),
      tiles(
        [t("Rows"), `${number(batch.done)} / ${number(batch.rows)}`, `#/tasks?batch=${id}`],
        [t("Succeeded"), number(batch.ended.succeeded ?? 0), `#/tasks?batch=${id}&state=succeeded`],
        [t("Failed"), number(failed), `#/tasks?batch=${id}&state=failed,lost,expired`],
        [t("Tokens"), number(usage.tokens)],
        ...details(usage).map(([name, label]) => [label, number(usage[name])]),
        [t("Cost"), cost(usage)]),
      h("div", {}, errors.length > 0 && errorsCard(errors, failed)),
      card(t("Results"), downloads(batch),
        table(results.items, [
          [t("Row"), (row) => link("tasks", row.id, number(row.row)), "number"],
          ...(batch.meta.id_column ? [[text(batch.meta.id_column), (row) => shortened(text(row.input_id ?? ""), 60)]] : []),
          [t("State"), (row) => badge(row.state)],
          [t("Result"), (row) => shortened(row.state === "succeeded" ? text(row.result) : failure(row.failure), 300), "text"],
        ]),
        pager(query, results.next)));
    return batch.finished || batch.state === "aborted";
  });
}
