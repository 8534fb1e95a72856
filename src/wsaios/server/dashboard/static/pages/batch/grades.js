// The summary of a batch's answers: its labels, its accuracy, its projected cost, and the rows that are wrong.
import { get } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { number, shortened } from "../../lib/format.js";
import { t } from "../../lib/language.js";
import { currencyOf, money } from "../../lib/usage.js";
import { card, facts, link, note, table } from "../../lib/widgets.js";

const WRONG_ROWS = 50;

const share = (value) => `${(value * 100).toFixed(1)}%`;
const clamped = (words, kind = "") => h("div", { class: `clamp ${kind}` }, shortened(words, 400));

export const accuracyText = (accuracy) => accuracy && share(accuracy.share);

export const intervalText = (accuracy) => accuracy && t("{0} to {1}", share(accuracy.low), share(accuracy.high));

/** Return what all rows of a sample's file would cost online, or their tokens if the model has no price. */
export function projectionText(projection, handler) {
  if (!projection) return null;
  if (projection.cost === null) return t("≈ {0} tokens", number(projection.tokens));
  return `≈ ${money(projection.cost, currencyOf(handler))}`;
}

/** Return the summary of a batch that has stopped running, with its first wrong rows. */
export async function readGrades(id) {
  const summary = await get(`/batches/${id}/summary`);
  const { accuracy } = summary;
  const wrong = [];
  let cursor = "";
  while (accuracy && cursor !== null && wrong.length < Math.min(WRONG_ROWS, accuracy.rows - accuracy.correct)) {
    const page = await get(`/batches/${id}/wrong`, { cursor, limit: WRONG_ROWS - wrong.length });
    wrong.push(...page.items);
    cursor = page.next;
  }
  return { ...summary, wrong };
}

const part = (title, content) => content && h("div", {}, h("h3", {}, title), content);

const labelTable = (labels) =>
  labels &&
  table(Object.entries(labels), [
    [t("Label"), ([label]) => label],
    [t("Rows"), ([, rows]) => number(rows), "number"],
  ]);

const score = (value) => value?.toFixed(3);
const withInterval = (value, low, high) =>
  value === null ? "" : `${share(value)} (${t("{0} to {1}", share(low), share(high))})`;

const figureTable = (accuracy) =>
  table(accuracy?.labels ?? [], [
    [t("Label"), (each) => shortened(each.label, 60)],
    [t("Rows"), (each) => number(each.rows), "number"],
    [t("Precision"), (each) => withInterval(each.precision, each.precision_low, each.precision_high), "number"],
    [t("Recall"), (each) => withInterval(each.recall, each.recall_low, each.recall_high), "number"],
    ["F1", (each) => score(each.f1), "number"],
  ]);

/** Return notes on which rows the accuracy describes. */
const scopeNotes = ({ models, ungraded, without_field: withoutField }) => [
  models.map(({ model, rows, graded, correct }) =>
    note(
      graded
        ? t(
            "{0} answered {1} of the graded rows, and {2} of those are correct.",
            model,
            number(graded),
            number(correct),
          )
        : t("{0} answered no graded row, so the accuracy says nothing about its {1} answers.", model, number(rows)),
    ),
  ),
  ungraded > 0 && note(t("These figures say nothing about the {0} rows without an expected answer.", number(ungraded))),
  withoutField > 0 &&
    note(t("{0} results count as wrong because they have no field named like the column.", number(withoutField))),
];

function figuresCard(accuracy) {
  return card(
    t("Figures by label"),
    facts(
      [t("Macro-F1"), score(accuracy.macro_f1)],
      [t("Cohen's kappa"), score(accuracy.kappa)],
      [t("Always answering “{0}”", shortened(accuracy.commonest_label, 60)), share(accuracy.commonest_share)],
    ),
    h(
      "div",
      { class: "figures" },
      part(t("The worst labels first, with 95% intervals"), figureTable(accuracy)),
      part(t("Confusion table"), confusionTable(accuracy.table)),
    ),
  );
}

const confusionTable = (cells = []) =>
  table(cells, [
    [t("Expected"), (each) => shortened(each.expected, 60)],
    [t("Answer"), (each) => (each.answer === null ? t("failed") : shortened(each.answer, 60))],
    [t("Rows"), (each) => number(each.rows), "number"],
  ]);

function wrongRowsCard({ wrong, accuracy }) {
  const total = accuracy.rows - accuracy.correct;
  return card(
    t("Wrong rows"),
    h(
      "div",
      { class: "wrong-rows" },
      table(wrong, [
        [t("Row"), (row) => link("tasks", row.id, number(row.row)), "number fit"],
        [t("Text"), (row) => clamped(row.text), "value"],
        [t("Expected"), (row) => clamped(row.expected)],
        [t("Answer"), (row) => (row.answer === null ? clamped(row.error, "error") : clamped(row.answer))],
      ]),
    ),
    total > wrong.length &&
      note(t("These are the first {0} of {1}. The download marks all in its column “correct”.", wrong.length, total)),
  );
}

/** Return the cards for what `readGrades` has read; none if the batch has no labels, expected answers or sample. */
export function gradeCards(grades, handler) {
  const { labels, accuracy, projection, wrong } = grades;
  if (!labels && !accuracy && !projection) return null;
  return [
    card(
      t("Summary"),
      facts(
        [t("Accuracy"), accuracyText(accuracy)],
        [t("95% interval"), intervalText(accuracy)],
        [t("Correct"), accuracy && `${number(accuracy.correct)} / ${number(accuracy.rows)}`],
        [t("All {0} rows online, at this rate", number(projection?.rows)), projectionText(projection, handler)],
      ),
      h(
        "div",
        { class: "grades" },
        part(t("Labels"), labelTable(labels)),
        part(t("Most frequent mistakes"), confusionTable(accuracy?.confusions)),
      ),
      accuracy && scopeNotes(accuracy),
    ),
    accuracy?.labels.length > 0 && figuresCard(accuracy),
    wrong.length > 0 && wrongRowsCard(grades),
  ];
}
