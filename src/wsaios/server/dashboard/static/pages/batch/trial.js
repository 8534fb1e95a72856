// Try a new batch on random rows. The full run reuses their answers.
import { get, items, post } from "../../lib/api.js";
import { h, update } from "../../lib/dom.js";
import { number, shortened } from "../../lib/format.js";
import { t } from "../../lib/language.js";
import { follow } from "../../lib/live.js";
import { unsuccessful } from "../../lib/samples.js";
import { cost, currencyOf, money } from "../../lib/usage.js";
import { busy, card, facts, link } from "../../lib/widgets.js";
import { statusCard } from "./cards.js";
import { rowReader, rowTable } from "./rows.js";

export const TRIAL_ROWS = 10;

/** Return what all rows would cost online at the trial's cost per row, if that is known. */
function projected(batch, usage) {
  const rows = batch.meta.input_rows;
  const paid = (batch.ended.succeeded ?? 0) - batch.reused;
  return (
    batch.finished &&
    rows &&
    paid > 0 &&
    !usage.unpriced &&
    `≈ ${money((usage.cost / paid) * rows, currencyOf(batch.handler))}`
  );
}

/** Submit a sample of an upload, and return the trial. */
export async function startTrial(upload) {
  upload.set("sample", TRIAL_ROWS);
  return { id: (await post("/batches/upload", upload)).id, prompt: upload.get("prompt") };
}

/** Show a trial above those in `list`, and keep it current until it has finished or paused. */
export async function showTrial(list, { id, prompt }, signal, { scroll = false } = {}) {
  const [path, readRows, panel] = [`/batches/${id}`, rowReader(id), h("div")];
  list.prepend(panel);
  let shown = !scroll;
  await follow(path, signal, async () => {
    const batch = await get(path);
    const [[usage], rows, hold] = await Promise.all([
      items("/usage", { batch: id }),
      readRows({ limit: TRIAL_ROWS }),
      !batch.finished && get(`${path}/why`),
    ]);
    const cancel = h(
      "button",
      { class: "danger", "data-path": path, onclick: busy(() => post(`${path}/cancel`)) },
      t("Cancel"),
    );
    update(
      panel,
      h("div", {}, statusCard(batch, hold, { changeable: false })),
      card(
        null,
        h(
          "header",
          {},
          h("h2", {}, t("Trial")),
          h("div", { class: "actions" }, !batch.finished && !batch.paused && cancel),
        ),
        facts(
          [t("Model"), batch.handler.replace(/^model\//, "")],
          [t("Prompt template"), prompt && shortened(prompt, 400)],
          [t("Succeeded"), `${number(batch.ended.succeeded ?? 0)} / ${number(batch.rows)}`],
          [t("Failed"), unsuccessful(batch.ended) || null],
          [t("Reused"), batch.reused || null],
          [t("Cost"), cost(usage)],
          [t("All {0} rows online, at this rate", number(batch.meta.input_rows)), projected(batch, usage)],
          [t("Batch"), link("batches", id)],
        ),
        rowTable(batch, rows),
      ),
    );
    if (!shown) panel.scrollIntoView({ block: "start", behavior: "smooth" });
    shown = true;
    return batch.finished || batch.paused;
  });
}
