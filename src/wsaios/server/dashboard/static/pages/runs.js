// The list of workflow runs, and one run.
import { get, items, post } from "../lib/api.js";
import { h, refresh, update } from "../lib/dom.js";
import { duration, failure, moment, secondsBetween, shortened, text } from "../lib/format.js";
import { t } from "../lib/language.js";
import { pagedList } from "../lib/lists.js";
import { follow } from "../lib/live.js";
import { graph, timeline } from "../lib/run_diagrams.js";
import { action, badge, busy, card, controls, empty, facts, failureCard, heading, itemHeading, link, note, table } from "../lib/widgets.js";

const STATES = ["running", "paused", "cancelling", "succeeded", "failed", "cancelled"];
const lengthOf = (run) => duration(secondsBetween(run.created_at, run.ended_at ?? Date.now()));
const childLinks = (step) => h("div", { class: "links" }, step.children.map((id) => link("runs", id)));

export const runList = (page) =>
  pagedList(page, {
    head: heading(t("Workflow runs")),
    path: "/runs",
    filters: [["state", t("State"), STATES], ["workflow", t("Workflow")], ["tenant", t("Tenant")]],
    columns: [
      [t("Workflow"), (run) => link("runs", run.id, run.workflow)],
      [t("State"), (run) => badge(run.state)],
      [t("Run"), (run) => run.id, "id"],
      [t("Tenant"), (run) => run.tenant],
      [t("Submitted"), (run) => moment(run.created_at)],
      [t("Duration"), lengthOf, "number"],
    ],
    otherwise: empty(t("No workflow runs yet"), t("Start one with “wsaios workflow run”, or through the API.")),
  });

/** Return a form that sends a waiting step its event. */
function approval(run, step) {
  const data = h("textarea", { rows: 2 }, JSON.stringify({ run: run.id }));
  const onsubmit = busy(async () => {
    await post(`/runs/${run.id}/signal`, { step: step.id, data: JSON.parse(data.value.trim() || "null") });
    refresh();
  });
  return h("form", { class: "card", onsubmit },
    h("h2", {}, t("Step “{0}” waits for the event “{1}”", step.id, step.event)),
    h("label", {}, t("Event data (JSON)"), data),
    step.kept > 0 && note(t("Events that its filter has rejected: {0}", step.kept)),
    h("button", { class: "primary" }, t("Approve")));
}

export function runPage({ root, id, signal }) {
  const path = `/runs/${id}`;
  return follow(path, signal, async () => {
    const run = await get(path);
    const steps = await items(`${path}/steps`);
    const actions = run.ended_at ? run.state !== "succeeded" && action(t("Retry"), `${path}/retry`) : controls(path, run.state === "paused");
    update(root,
      itemHeading("runs", t("Workflow runs"), run.workflow, run.state, actions),
      card(null, facts(
        [t("Run"), run.id],
        [t("Tenant"), run.tenant],
        [t("Submitted"), moment(run.created_at)],
        [t("Duration"), lengthOf(run)],
        [t("Retries"), run.tries],
        [t("Input"), shortened(text(run.input))])),
      h("div", {}, steps.filter((step) => step.state === "waiting").map((step) => approval(run, step))),
      card(t("Graph"), graph(steps)),
      card(t("Timeline"), timeline(run, steps)),
      card(t("Steps"), table(steps, [
        [t("Step"), (step) => step.id],
        [t("State"), (step) => badge(step.state)],
        [t("Task"), (step) => link("tasks", step.task)],
        ...(steps.some((step) => step.children.length) ? [[t("Child runs"), childLinks]] : []),
        [t("Attempts"), (step) => step.attempts, "number"],
        [t("Details"), (step) => shortened(failure(step.failure) || step.does), "text"],
      ])),
      run.state === "succeeded" && card(t("Result"), h("pre", {}, shortened(text(run.result, 2), 100_000))),
      failureCard(run.failure));
    return Boolean(run.ended_at);
  });
}
