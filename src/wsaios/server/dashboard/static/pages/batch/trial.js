// Try a new batch on its first rows. The full run reuses their answers.
import { get, items, post } from "../../lib/api.js";
import { h, update } from "../../lib/dom.js";
import { number } from "../../lib/format.js";
import { t } from "../../lib/language.js";
import { follow } from "../../lib/live.js";
import { unsuccessful } from "../../lib/samples.js";
import { cost, currencyOf, money } from "../../lib/usage.js";
import { busy, card, facts, link } from "../../lib/widgets.js";
import { statusCard } from "./cards.js";
import { rowReader, rowTable } from "./rows.js";

export const TRIAL_ROWS = 10;

/** Return what `rows` rows would cost online at the trial's cost per row, if that is known. */
function projected(batch, usage, rows) {
  const paid = (batch.ended.succeeded ?? 0) - batch.reused;
  return (
    batch.finished &&
    rows &&
    paid > 0 &&
    !usage.unpriced &&
    `≈ ${money((usage.cost / paid) * rows, currencyOf(batch.handler))}`
  );
}

/** Submit the first rows of an upload, and show them in `panel` until they have finished or paused. */
export async function runTrial(panel, upload, allRows, signal) {
  upload.set("limit", TRIAL_ROWS);
  const { id } = await post("/batches/upload", upload);
  const [path, readRows] = [`/batches/${id}`, rowReader(id)];
  let shown = false;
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
          [t("Succeeded"), `${number(batch.ended.succeeded ?? 0)} / ${number(batch.rows)}`],
          [t("Failed"), unsuccessful(batch.ended) || null],
          [t("Reused"), batch.reused || null],
          [t("Cost"), cost(usage)],
          [t("All {0} rows online, at this rate", number(allRows())), projected(batch, usage, allRows())],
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
