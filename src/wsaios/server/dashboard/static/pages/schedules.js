// The list of triggers, with the buttons that pause, resume, fire and backfill them.
import { get, post } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { moment, number, shortened, text } from "../lib/format.js";
import { t } from "../lib/language.js";
import { CHECKBOX, listView } from "../lib/lists.js";
import { poll } from "../lib/live.js";
import { serverText } from "../lib/messages.js";
import { hasRole } from "../lib/roles.js";
import { badge, busy, empty, heading, link, note, withTenant } from "../lib/widgets.js";
import { stateOf } from "./batches.js";
import { backfillDialog, historyStrip, stripLegend, tenantOf } from "./schedule_history.js";
import { workLink } from "./task_details.js";

const STATES = ["active", "paused", "stopped", "broken", "done"];

const isTimed = (spec) => ["cron", "time"].includes(spec.when.on);

const detail = (words, kind) => words && h("small", { class: kind }, words);

const nameCell = ({ name, state, fault, skipping, waiting }) => [
  name,
  detail(state === "stopped" && t("Its application no longer declares it.")),
  detail(serverText(fault, { format: shortened }), "error"),
  detail(serverText(skipping), "error"),
  detail(waiting > 0 && t("Queued firings: {0}", number(waiting))),
];

function targetCell({ spec: { start } }) {
  if (start.start === "workflow") return [link("workflows", start.workflow, start.workflow), detail(t("Workflow"))];
  return [start.handler, detail(start.start === "batch" ? t("Batch") : t("Task"))];
}

function whenCell({ spec: { when } }) {
  if (when.on === "cron") return [h("code", {}, when.expression), detail(when.tz)];
  if (when.on === "time") return [moment(new Date(Number(text(when.at_us)) / 1000)), detail(t("Once"))];
  const kind = when.on === "event" ? t("Event") : t("Change of state");
  return [when.event ?? when.key, detail(when.where ? `${kind} · ${shortened(when.where, 80)}` : kind)];
}

function lastCell({ last_for, latest_for, last_started, last_work }) {
  if (!last_work) return moment(latest_for ?? last_for);
  if (latest_for && latest_for !== last_for) {
    const work = workLink(last_started, moment(last_for));
    return [
      moment(latest_for),
      h("div", {}, detail([t("Last backfilled time"), " ", work])),
      badge(stateOf(last_work)),
    ];
  }
  return [workLink(last_started, moment(last_for)), h("div", {}, badge(stateOf(last_work)))];
}

const historyCell = ({ history, problems }) => [
  historyStrip(history),
  detail(problems.dropped && serverText(problems.dropped), "error"),
  detail(problems.failed && t("Latest work failed"), "error"),
];

/** Fire a trigger. The API counts a firing that starts nothing as skipped, and reports no error. */
async function runNow({ name, spec }, path) {
  const question = isTimed(spec) ? t("Run “{0}” now?", name) : t("Run “{0}” now, without the data of an event?", name);
  if (!confirm(withTenant(question, tenantOf(spec)))) return;
  const before = await get(path);
  const after = await post(`${path}/fire`);
  if (after.fired > before.fired || after.skipped === before.skipped) return;
  throw new Error(
    after.running
      ? t("Nothing was started, because the previous work of “{0}” has not finished.", name)
      : t("“{0}” has skipped this firing.", name),
  );
}

async function pause({ name, spec }, path) {
  const question = t("Pause “{0}”? Its events will be discarded until you resume it.", name);
  if (isTimed(spec) || confirm(question)) await post(`${path}/pause`);
}

async function cancelBackfill({ name }, path) {
  const question = t("Cancel the backfill of “{0}”? Work that has already started will continue.", name);
  if (confirm(question)) await post(`${path}/backfill/cancel`);
}

function buttons(trigger, draw, signal) {
  const { name, state, spec, backfill_waiting } = trigger;
  const path = `/triggers/${encodeURIComponent(name)}`;
  // `update` keeps a button that looks the same, so the path tells the buttons of different triggers apart.
  const button = (label, work) => h("button", { onclick: busy(() => work().finally(draw)), "data-path": path }, label);
  const backfill = async () => backfillDialog(await get(path, { history: true }), path, signal);
  const canBackfill = state === "active" && spec.when.on === "cron" && !backfill_waiting;
  return h(
    "div",
    { class: "trigger-buttons" },
    state === "paused" && button(t("Resume"), () => post(`${path}/resume`)),
    ["active", "done"].includes(state) && button(t("Run now"), () => runNow(trigger, path)),
    ["active", "broken"].includes(state) && button(t("Pause"), () => pause(trigger, path)),
    canBackfill && button(t("Backfill"), backfill),
    backfill_waiting > 0 && button(t("Cancel backfill"), () => cancelBackfill(trigger, path)),
  );
}

const emptyHint = () =>
  hasRole("global admin")
    ? t("Add one with “wsaios trigger add”, or through the API.")
    : t("Only a global admin sees those that code, a local command or a global admin has added.");

export function scheduleList(page) {
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const draw = listView(page, {
    head: heading(t("Schedules"), null, note(t("Times are shown in your time zone, {0}.", zone))),
    read: (parameters) => get("/triggers", { ...parameters, last_work: true, history: true }),
    filters: [
      ["state", t("State"), STATES],
      ["name", t("Name")],
      ["attention", t("Needs attention"), CHECKBOX],
    ],
    columns: [
      [t("Name"), nameCell, "name"],
      [t("State"), (trigger) => badge(trigger.state)],
      [t("Starts"), targetCell, "wrap"],
      [t("When"), whenCell, "wrap"],
      [t("Last 14 times"), historyCell],
      [t("Last firing"), lastCell, "time"],
      [t("Next firing"), (trigger) => moment(trigger.next_at), "time"],
      ...(hasRole("operator") ? [[t("Actions"), (trigger) => buttons(trigger, draw, page.signal)]] : []),
    ],
    otherwise: empty(t("No schedules yet"), emptyHint()),
  });
  page.root.querySelector(".filters").append(stripLegend());
  return poll(page.signal, draw);
}
