// The scheduler at a glance.
import { items } from "../lib/api.js";
import { chart } from "../lib/chart.js";
import { h, update } from "../lib/dom.js";
import { duration, number, sum } from "../lib/format.js";
import { t } from "../lib/language.js";
import { poll } from "../lib/live.js";
import { latencyMeter, levels, rates, takeSample } from "../lib/samples.js";
import { card, heading, note, table, tiles } from "../lib/widgets.js";
import { batchColumns, newBatchButton, noBatches } from "./batches.js";

function warnings({ owned, lacking, paused, suspects }) {
  const lines = [
    !owned && t("No scheduler is running."),
    lacking.length && t("Tasks wait for: {0}", lacking.join(", ")),
    paused.length && t("Paused: {0}", paused.join(", ")),
    suspects.length && t("Running during several crashes: {0}", suspects.map((task) => task.id).join(", ")),
  ];
  return h("div", {}, lines.filter(Boolean).map((line) => h("p", { class: "warning" }, line)));
}

function charts(samples) {
  const otherwise = t("Measuring…");
  return h("div", { class: "columns" },
    chart(t("Throughput"), [{ label: t("Succeeded per second"), state: "succeeded", points: rates(samples, "succeeded") }], { otherwise }),
    chart(t("Queue length"), [
      { label: t("Waiting"), state: "waiting", points: levels(samples, "waiting") },
      { label: t("Running"), state: "running", points: levels(samples, "running") },
    ], { otherwise }),
    chart(t("Latency"), [
      { label: "p50", state: "running", points: levels(samples, "p50") },
      { label: "p95", state: "waiting", points: levels(samples, "p95") },
    ], { formatY: duration, otherwise: samples.at(-1).succeeded ? otherwise : t("No task has succeeded yet.") }),
    chart(t("Failures"), [{ label: t("Failed per second"), state: "failed", points: rates(samples, "failed") }], { otherwise }));
}

export function overviewPage({ root, signal }) {
  const meter = latencyMeter();
  return poll(signal, async () => {
    const [{ overview, samples }, batches] = await Promise.all([takeSample(signal, meter), items("/batches", { limit: 5 })]);
    const now = samples.at(-1);
    update(root,
      heading(t("Overview"), null, newBatchButton()),
      warnings(overview),
      tiles(
        [t("Running"), number(now.running), "#/tasks?state=running"],
        [t("Waiting"), number(now.waiting), "#/tasks?state=pending,ready,retrying,paused"],
        [t("Succeeded"), number(now.succeeded), "#/tasks?state=succeeded"],
        [t("Failed"), number(now.failed), "#/tasks?state=failed,lost,expired"],
        [t("Unfinished runs"), number(sum(Object.values(overview.runs))), "#/runs"]),
      charts(samples),
      card(t("Latest batches"), table(batches, batchColumns(), noBatches())),
      note(t("The charts are sampled while this page is open. Latency is from submission to result, over the 100 newest successful tasks.")));
  });
}
