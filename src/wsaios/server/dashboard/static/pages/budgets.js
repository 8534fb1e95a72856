// A tenant's budget: its quota on cost and tokens, beside what it has spent.
import { get, put, remove } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { field, fieldRow, numbersIn } from "../lib/fields.js";
import { formDialog } from "../lib/form_dialog.js";
import { moment, number } from "../lib/format.js";
import { t } from "../lib/language.js";
import { cost, currencyOf, money } from "../lib/usage.js";
import { facts, note } from "../lib/widgets.js";
import { costLabel } from "./batch/caps.js";

const quotaPath = (tenant) => `/quotas/${encodeURIComponent(tenant)}`;

export const readBudget = (tenant) => get(quotaPath(tenant));

/** Show how much is used of a quota, which is null if there is none. */
export function quotaMeter({ used, quota }, format = number, usedText = format(used)) {
  if (quota === null) return usedText;
  const tone = used >= quota ? "failed" : used >= 0.8 * quota ? "waiting" : "running";
  const part = h("span", { "data-state": tone, style: { width: `${used >= quota ? 100 : (100 * used) / quota}%` } });
  return h("div", { class: "meter" }, `${usedText} / ${format(quota)}`, h("div", { class: "bar" }, part));
}

export const spentText = (usage) => (usage.calls ? cost(usage) : money(0));

export const costMeter = (usage, quota) => quotaMeter({ used: usage.cost ?? 0, quota }, money, spentText(usage));

export const periodText = (period) => ({ day: t("Today (UTC)"), month: t("This month (UTC)") })[period];

export const budgetFacts = (budget) =>
  facts(
    [t("Cost"), costMeter(budget.used, budget.cost)],
    [t("Tokens"), quotaMeter({ used: budget.used.tokens, quota: budget.tokens })],
    [t("Period"), periodText(budget.period)],
    [t("Resets"), budget.resets_at && moment(budget.resets_at)],
  );

/** Return the field for one unit. It holds only a stored amount, so that saving does not copy the configuration's. */
function amountField(budget, name, label, step) {
  const isStored = budget?.stored.includes(name);
  const configured = isStored ? null : budget?.[name];
  const placeholder = configured == null ? t("No limit") : t("{0}, from wsaios.toml", configured);
  return field(label, "input", { type: "number", name, min: 0, step, value: isStored && budget[name], placeholder });
}

/** Let a global admin set or remove the budget of a tenant. Without `tenant`, the dialog asks for its name. */
export async function budgetDialog(signal, tenant) {
  const budget = tenant && (await readBudget(tenant));
  async function save(data) {
    const amounts = numbersIn(data, "cost", "tokens");
    if (!Object.keys(amounts).length) throw new Error(t("Fill in at least one amount."));
    await put(quotaPath(tenant ?? data.get("tenant").trim()), amounts);
  }
  return formDialog({
    signal,
    title: tenant ? t("Budget of {0}", tenant) : t("Set a budget"),
    content: [
      budget ? budgetFacts(budget) : field(t("Tenant"), "input", { name: "tenant", required: true }),
      fieldRow(
        amountField(budget, "cost", costLabel(currencyOf()), "any"),
        amountField(budget, "tokens", t("Token budget"), 1),
      ),
      note(t("It applies at once, replaces the tenant's earlier budget, and counts what was spent in this period.")),
    ],
    save,
    remove: budget?.stored.length > 0 && { label: t("Remove budget"), work: () => remove(quotaPath(tenant)) },
  });
}
