// Tokens and cost, as several pages show them.

import { number } from "./format.js";
import { t } from "./language.js";

/** Format the cost of a usage. Amounts that may be in two currencies are shown apart. */
export function cost(usage) {
  if (usage.calls <= usage.unpriced) return number(null);
  if (!usage.cost_usd) return number(usage.cost);
  const other = usage.cost - usage.cost_usd;
  return `${number(usage.cost_usd)} USD${other > 1e-10 ? ` + ${number(other)}` : ""}`;
}

/** Return the field and the label of each count that most usage lacks, if this one has it. */
export const details = (usage) => [
  ["cached_input_tokens", t("Cached input tokens")],
  ["cache_write_tokens", t("Cache write tokens")],
  ["reasoning_tokens", t("Reasoning tokens")],
  ["estimated", t("Estimated calls")],
].filter(([name]) => usage?.[name]);
