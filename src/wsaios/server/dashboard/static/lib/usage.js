// Tokens and cost, as several pages show them.

import { items } from "./api.js";
import { number } from "./format.js";
import { language, t } from "./language.js";

let currencies = new Map();

/** Learn the currency of each model's price. Until that succeeds, only amounts in US dollars have a currency. */
export async function loadCurrencies() {
  const models = await items("/models").catch(() => []);
  currencies = new Map(models.filter((model) => model.currency).map((model) => [model.handler, model.currency]));
}

const ownCurrency = () => [...currencies.values()].find((code) => code !== "USD");

/** Return the currency of a model's handler. Other costs are in that of the models, as all prices must share one. */
export const currencyOf = (handler = "") =>
  handler.startsWith("model/")
    ? (currencies.get(handler) ?? ownCurrency() ?? null)
    : (ownCurrency() ?? [...currencies.values()][0]);

export function money(amount, currency = currencyOf()) {
  const digits =
    amount >= 1 || !amount
      ? { minimumFractionDigits: 2, maximumFractionDigits: 2 }
      : { minimumSignificantDigits: 2, maximumSignificantDigits: 3 };
  const shown = amount.toLocaleString(language(), digits);
  return currency ? `${shown} ${currency}` : amount ? shown : "0";
}

/** Return what stands before the cost of a usage: ≥ if it leaves out calls, and ≈ if it rests on estimated tokens. */
export const costMark = (usage) => (usage.unpriced || usage.lost ? "≥ " : "") + (usage.estimated ? "≈ " : "");

/** Explain the marks of a usage's cost, if it has any. */
export const costNotes = (usage) =>
  [
    usage.unpriced > 0 && t("The cost leaves out calls without a price: {0}.", number(usage.unpriced)),
    usage.lost > 0 && t("The cost leaves out calls that a stop or a crash cut off: {0}.", number(usage.lost)),
    usage.estimated > 0 &&
      t(
        "The cost is an estimate, and the bill may be higher. Calls without a token count: {0}.",
        number(usage.estimated),
      ),
  ].filter(Boolean);

/** Format the cost of a usage, with its mark. */
export const cost = (usage) => (usage.calls <= usage.unpriced ? number(null) : costMark(usage) + amounts(usage));

/** Amounts that may be in two currencies are shown apart. */
function amounts(usage) {
  if (!usage.cost) return money(0);
  const other = usage.cost - usage.cost_usd;
  return [usage.cost_usd && money(usage.cost_usd, "USD"), other > 1e-10 && money(other, ownCurrency() ?? null)]
    .filter(Boolean)
    .join(" + ");
}

/** Return the field and the label of each count that most usage lacks, if this one has it. */
export const details = (usage) =>
  [
    ["cached_input_tokens", t("Cached input tokens")],
    ["cache_write_tokens", t("Cache write tokens")],
    ["reasoning_tokens", t("Reasoning tokens")],
    ["estimated", t("Estimated calls")],
  ].filter(([name]) => usage?.[name]);
