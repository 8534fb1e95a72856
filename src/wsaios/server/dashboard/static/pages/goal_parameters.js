// What a goal has learned: the observed mean for each value of each parameter, drawn with its interval.
import { h } from "../lib/dom.js";
import { number, scoreFormat, shortened, text } from "../lib/format.js";
import { t } from "../lib/language.js";
import { card, note, table } from "../lib/widgets.js";

const SHOWN_VALUES = 25;

export const directionText = (goal) => (goal.direction === "up" ? t("Higher is better") : t("Lower is better"));

const spanText = (ends) => t("{0} to {1}", ...ends.map(scoreFormat(ends)));

/** Return the ends of an axis for these means. A very wide interval is cut, so that the means stay apart. */
function axisOf(means) {
  const scores = means.flatMap((mean) => mean.score ?? []);
  const ends = [...scores, ...means.flatMap((mean) => mean.interval ?? [])];
  const spread = Math.max(...scores) - Math.min(...scores) || Infinity;
  const low = Math.max(Math.min(...ends), Math.min(...scores) - spread);
  const high = Math.min(Math.max(...ends), Math.max(...scores) + spread);
  return low < high ? [low, high] : [low - 1, high + 1];
}

function intervalPlot({ score, interval, left_out }, [low, high], isBest) {
  if (score === null)
    return h("span", { class: "note" }, left_out ? t("Old scores left out: {0}", number(left_out)) : t("No score yet"));
  const percentAt = (value) => 100 * Math.min(1, Math.max(0, (value - low) / (high - low)));
  return h(
    "div",
    { class: "interval", "data-state": isBest ? "succeeded" : "running", "aria-hidden": "true" },
    interval && h("span", { style: { left: `${percentAt(interval[0])}%`, right: `${100 - percentAt(interval[1])}%` } }),
    h("b", { style: { left: `${percentAt(score)}%` } }),
  );
}

function parameterTable(goal, title, values, axis) {
  const scores = values.flatMap((mean) => mean.score ?? []);
  const scoreText = scoreFormat(scores);
  const bestScore = goal.direction === "up" ? Math.max(...scores) : Math.min(...scores);
  const isBest = (mean) => mean.score === bestScore;
  const label = (mean) => (mean.range ? spanText(mean.range) : shortened(text(mean.value), 80));
  return h(
    "div",
    { class: "parameter" },
    table(values.slice(0, SHOWN_VALUES), [
      [title, (mean) => h(isBest(mean) ? "strong" : "span", {}, label(mean)), "name"],
      [t("Trials"), (mean) => number(mean.trials), "number"],
      [t("Observed mean"), (mean) => scoreText(mean.score), "number"],
      [t("95% interval"), (mean) => (mean.interval ? spanText(mean.interval) : number(null)), "number"],
      [directionText(goal), (mean) => intervalPlot(mean, axis, isBest(mean)), "plot"],
    ]),
    values.length > SHOWN_VALUES && note(t("{0} more values are not shown.", values.length - SHOWN_VALUES)),
  );
}

/** Return a card with a table for each parameter. All share one axis, so that their effects can be compared. */
export function parametersCard(goal, { parameters }) {
  if (parameters.length === 0) return null;
  const axis = axisOf(parameters.flatMap(({ values }) => values.slice(0, SHOWN_VALUES)));
  const hasSeveralStrategies = new Set(parameters.map(({ strategy }) => strategy)).size > 1;
  return card(
    t("Observed means by parameter"),
    parameters.map(({ name, strategy, values }) =>
      parameterTable(goal, hasSeveralStrategies ? `${name} (${strategy})` : name, values, axis),
    ),
    note(t("A dot is a mean score, and its bar is the 95% interval. The best mean of each parameter is green.")),
    note(t("The search does not choose at random, so other parameters may explain a difference between means.")),
  );
}
