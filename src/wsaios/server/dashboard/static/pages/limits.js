// The limits and the budget that apply to a key's work. A global admin sees all limits, and changes them.
import { get, items, patch } from "../lib/api.js";
import { h, update } from "../lib/dom.js";
import { DECIMAL, field, fieldRow, numbersIn } from "../lib/fields.js";
import { dialogButton, formDialog } from "../lib/form_dialog.js";
import { duration, number } from "../lib/format.js";
import { t } from "../lib/language.js";
import { poll } from "../lib/live.js";
import { hasRole } from "../lib/roles.js";
import { bar, card, empty, heading, note, table } from "../lib/widgets.js";
import { budgetFacts, readBudget, spentText } from "./budgets.js";

const DEFAULT_PERIOD_S = 60;
const rateLabels = () => ({ requests: t("Calls per period"), tokens: t("Tokens per period") });

function bounds({ limit, running, used, allowed, is_shared }) {
  const meter = (label, value = 0, most) =>
    is_shared
      ? h("div", {}, `${number(most)} ${label}`)
      : h("div", { class: "meter" }, `${number(value)} / ${number(most)} ${label}`, bar({ running: value }, most));
  return [
    Object.entries(limit.running).map(([unit, most]) => meter(t("{0} at once", t(unit)), running[unit], most)),
    Object.entries(limit.rates).map(([unit, rate]) =>
      meter(t("{0} per {1}", t(unit), duration(rate.per_s)), used[unit], rate.amount),
    ),
    allowed !== null &&
      meter(t("calls at once (adaptive)"), running.tasks, Math.min(allowed, limit.running.tasks ?? allowed)),
  ];
}

const numberField = (label, name, value, attributes, hint) =>
  field(label, "input", { ...DECIMAL, name, value, ...attributes }, hint);

const storedLimit = ({ limit, stored }) => stored ?? { on: limit.on, running: {}, rates: {} };

/** Return the fields of a limit. They hold only stored amounts, so that saving does not copy what a model declares. */
function limitFields(view) {
  const stored = storedLimit(view);
  const { running, rates, learn } = view.limit;
  const amountField = (label, name, own, effective, attributes, hint) => {
    const placeholder = own !== undefined ? t("Default") : effective ? t("Default: {0}", effective) : t("No limit");
    return numberField(label, name, own, { placeholder, ...attributes }, hint);
  };
  // No more calls run than an adaptive limit allows, so a higher number would have no effect.
  const max = learn?.most;
  const maxHint = max && t("At most {0}. To allow more, change its declaration.", number(max));
  return [
    amountField(
      t("Calls at once"),
      "tasks",
      stored.running.tasks,
      running.tasks,
      { type: "number", min: 0, max, "data-field": "limits.0.running.tasks" },
      maxHint,
    ),
    Object.entries(rateLabels()).map(([unit, label]) =>
      fieldRow(
        amountField(label, unit, stored.rates[unit]?.amount, rates[unit]?.amount, {
          "data-field": `limits.0.rates.${unit}.amount`,
        }),
        numberField(t("Period in seconds"), `${unit}_per_s`, rates[unit]?.per_s ?? DEFAULT_PERIOD_S, {
          required: true,
          "data-field": `limits.0.rates.${unit}.per_s`,
        }),
      ),
    ),
  ];
}

/** Return a limit with the form's amounts. It keeps what the form has no field for, such as a burst or a resource. */
function editedLimit(limit, data) {
  const running = { ...limit.running, tasks: numbersIn(data, "tasks").tasks };
  const rates = { ...limit.rates };
  for (const unit of Object.keys(rateLabels())) {
    const { [unit]: amount, [`${unit}_per_s`]: per_s } = numbersIn(data, unit, `${unit}_per_s`);
    rates[unit] = amount === undefined ? undefined : { ...rates[unit], amount, per_s };
  }
  return { ...limit, running, rates };
}

const storeLimit = (limit) => patch("/limits", { limits: [limit] });

const viewOf = (views, on) => views.find((view) => view.limit.on === on) ?? { limit: { on, running: {}, rates: {} } };

const restartNote = () =>
  note(t("It applies at once. If wsaios.toml has this limit under [limits], a restart puts that one back."));

async function changeDialog(signal, on) {
  const view = viewOf(await items("/limits"), on);
  return formDialog({
    signal,
    title: t("Limit on {0}", on),
    content: [limitFields(view), restartNote()],
    save: (data) => storeLimit(editedLimit(storedLimit(view), data)),
    remove: view.stored && { label: t("Remove limit"), work: () => storeLimit({ on }) },
  });
}

/** Offer the models and handlers, and show the chosen one's limit if it has one. */
async function newLimitDialog(signal) {
  const [handlers, views] = await Promise.all([items("/handlers"), items("/limits")]);
  const fields = h("div", {}, limitFields(viewOf(views, "")));
  const onchange = ({ target }) => fields.replaceChildren(h("div", {}, limitFields(viewOf(views, target.value))));
  const subject = field(
    t("Model or handler"),
    "select",
    { name: "on", required: true, onchange },
    null,
    h("option", { value: "" }, t("Choose…")),
    handlers.map(({ name }) => h("option", { value: `handler:${name}` }, name)),
  );
  function save(data) {
    if (!["tasks", ...Object.keys(rateLabels())].some((unit) => data.get(unit)))
      throw new Error(t("Fill in at least one amount."));
    return storeLimit(editedLimit(storedLimit(viewOf(views, data.get("on"))), data));
  }
  return formDialog({ signal, title: t("Set a limit"), content: [subject, fields, restartNote()], save });
}

/** Return this month's usage by the subject of a limit. */
async function monthlyUsage() {
  const since = `${new Date().toISOString().slice(0, 8)}01`;
  const [models, tenants] = await Promise.all(["model", "tenant"].map((by) => items("/usage", { by, since })));
  return new Map([
    ...models.flatMap((row) => [`handler:${row.model}`, `handler:model/${row.model}`].map((on) => [on, row])),
    ...tenants.map((row) => [`tenant:${row.tenant}`, row]),
  ]);
}

export async function limitList({ root, signal }) {
  const { tenant } = await get("/me");
  const isAdmin = hasRole("global admin");
  const opener = (label, open, attributes) => dialogButton(label, () => open().then(draw), attributes);
  const changeButton = ({ limit: { on } }) =>
    opener(t("Change"), () => changeDialog(signal, on), { "aria-label": t("Change the limit on {0}", on) });

  async function draw() {
    const [views, usage, budget] = await Promise.all([items("/limits"), monthlyUsage(), readBudget(tenant)]);
    const columns = [
      [t("Applies to"), (view) => view.limit.on, "name"],
      [t("In use"), bounds, "text"],
      [t("Spent this month"), ({ limit }) => (usage.has(limit.on) ? spentText(usage.get(limit.on)) : "–"), "number"],
      [t("Blocked queues"), (view) => (view.is_shared ? "–" : view.waiting), "number"],
      [t("Paused for"), (view) => duration(view.closed_s || null), "number"],
      ...(isAdmin ? [["", changeButton, "buttons"]] : []),
    ];
    const hasBudget = budget.cost !== null || budget.tokens !== null;
    update(
      root,
      heading(
        t("Limits"),
        null,
        isAdmin && h("a", { class: "button", href: "#/administration" }, t("Tenants' budgets")),
        isAdmin && opener(t("Set a limit"), () => newLimitDialog(signal), { class: "primary" }),
      ),
      h("div", {}, hasBudget && card(t("Budget of {0}", tenant), budgetFacts(budget))),
      card(
        null,
        table(views, columns, empty(hasBudget ? t("No other limits") : t("No limits"))),
        views.some((view) => view.is_shared) &&
          note(t("Other tenants share some of these limits, so their use is hidden. The cost is your own.")),
      ),
    );
  }

  return poll(signal, draw);
}
