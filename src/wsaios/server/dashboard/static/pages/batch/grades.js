// The summary of a batch's answers: its labels, its accuracy, its projected cost, and the rows that are wrong.

import { get } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { number, shortened } from "../../lib/format.js";
import { t } from "../../lib/language.js";
import { serverText } from "../../lib/messages.js";
import { currencyOf, money } from "../../lib/usage.js";
import { card, facts, folded, link, note, table } from "../../lib/widgets.js";
import { confusionMatrix, labelBars, multiLabelMatrix, omitsLabels } from "./label_charts.js";

const WRONG_ROWS = 50;

const share = (value) => `${(value * 100).toFixed(1)}%`;
// An empty set of labels is an empty text.
const orNone = (words) => words || t("(none)");
const clamped = (words, kind = "") => h("div", { class: `clamp ${kind}` }, shortened(orNone(words), 400));

const rowError = (message) =>
  h("div", { class: "clamp error" }, serverText(message, { format: (words) => shortened(words, 400) }));

export const accuracyText = (accuracy) => accuracy && share(accuracy.share);

export const intervalText = (accuracy) => accuracy && t("{0} to {1}", share(accuracy.low), share(accuracy.high));

/** Return what all rows of a sample's file would cost online, or their tokens if the model has no price. */
export function projectionText(projection, handler) {
  if (!projection) return null;
  if (projection.cost === null) return t("≈ {0} tokens", number(projection.tokens));
  return `≈ ${money(projection.cost, currencyOf(handler))}`;
}

/** Return the first wrong rows of the batch that has this summary. */
export async function readWrongRows({ id, accuracy }) {
  const wrong = [];
  let cursor = "";
  while (accuracy && cursor !== null && wrong.length < Math.min(WRONG_ROWS, accuracy.rows - accuracy.correct)) {
    const page = await get(`/batches/${id}/wrong`, { cursor, limit: WRONG_ROWS - wrong.length });
    wrong.push(...page.items);
    cursor = page.next;
  }
  return wrong;
}

const part = (title, content) => content && h("div", {}, h("h3", {}, title), content);
export const correctText = ({ correct, rows }) => `${number(correct)} / ${number(rows)}`;
const itemShare = (figures, name) => (figures?.[name] == null ? null : share(figures[name]));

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
    accuracy.field ? t("Figures by label: {0}", accuracy.field) : t("Figures by label"),
    facts(
      [t("Macro-F1"), score(accuracy.macro_f1)],
      [t("Cohen's kappa"), score(accuracy.kappa)],
      [t("Always answering “{0}”", shortened(orNone(accuracy.commonest_label), 60)), share(accuracy.commonest_share)],
    ),
    h("div", { class: "figures" }, part(t("The worst labels first, with 95% intervals"), figureTable(accuracy))),
  );
}

const answerText = ({ answer }) => (answer === null ? t("failed") : shortened(orNone(answer), 60));

const mistakeTable = (cells) =>
  table(cells, [
    [t("Expected"), (cell) => shortened(orNone(cell.expected), 60)],
    [t("Answer"), answerText],
    [t("Rows"), (cell) => number(cell.rows), "number"],
  ]);

/** Return the confusions of labels as a matrix, and those of other answers as a list. */
function confusions({ table: cells, confusions: frequent, field, labels, items }) {
  if (!cells.length) return part(t("Most frequent mistakes"), mistakeTable(frequent));
  // Only answers that are sets of labels have both a table and items.
  const isMultiLabel = Boolean(items);
  const mistakes = cells.filter(({ expected, answer }) => expected !== answer);
  return part(field ? t("Confusion matrix: {0}", field) : t("Confusion matrix"), [
    isMultiLabel ? multiLabelMatrix(labels) : confusionMatrix(cells),
    (isMultiLabel || omitsLabels(cells)) && mistakes.length > 0 && folded(t("All mistakes"), mistakeTable(mistakes)),
  ]);
}

function fieldTable(fields) {
  const mistake = ({ confusions: [first] }) =>
    first && `${shortened(orNone(first.expected), 60)} → ${answerText(first)} (${number(first.rows)})`;
  const itemColumns = [
    [t("Precision"), ({ items }) => itemShare(items, "precision"), "number"],
    [t("Recall"), ({ items }) => itemShare(items, "recall"), "number"],
  ];
  return table(fields, [
    [t("Field"), ({ field }) => field],
    [t("Accuracy"), (field) => h("strong", {}, accuracyText(field)), "number"],
    [t("95% interval"), intervalText, "number"],
    [t("Correct"), correctText, "number"],
    ...(fields.some(({ items }) => items) ? itemColumns : []),
    [t("Most frequent mistake"), mistake, "text"],
  ]);
}

function accuracyParts(accuracy) {
  const { fields, items } = accuracy;
  const single = accuracy.field ? t("Accuracy of {0}", accuracy.field) : t("Accuracy");
  return [
    facts(
      [fields.length ? t("Rows with every field right") : single, accuracyText(accuracy)],
      [t("95% interval"), intervalText(accuracy)],
      [t("Correct"), correctText(accuracy)],
      [t("Precision"), itemShare(items, "precision")],
      [t("Recall"), itemShare(items, "recall")],
    ),
    fields.length > 0 && h("div", { class: "field-grades" }, fieldTable(fields)),
  ];
}

function wrongRowsCard(accuracy, wrong) {
  const total = accuracy.rows - accuracy.correct;
  return card(
    t("Wrong rows"),
    h(
      "div",
      { class: "wrong-rows stacked" },
      table(wrong, [
        [t("Row"), (row) => link("tasks", row.id, number(row.row)), "number fit"],
        [t("Text"), (row) => clamped(row.text), "value"],
        [t("Expected"), (row) => clamped(row.expected)],
        [t("Answer"), (row) => (row.answer === null ? rowError(row.error) : clamped(row.answer))],
      ]),
    ),
    total > wrong.length &&
      note(t("These are the first {0} of {1}. The download marks all in its column “correct”.", wrong.length, total)),
  );
}

/** Return the cards for a batch's summary and its wrong rows; none if it has no labels or expected answers. */
export function gradeCards(summary, wrong) {
  const { labels, labels_without_blank: withoutBlank, blank_rows: blankRows, accuracy, ended } = summary;
  if (!labels && !accuracy) return null;
  const graded = accuracy ? [accuracy, ...accuracy.fields] : [];
  const compared = accuracy?.fields.length ? accuracy.fields.filter((field) => field.table.length) : graded;
  const rowsWithText = ended.succeeded - blankRows;
  return [
    card(
      t("Summary"),
      accuracy && accuracyParts(accuracy),
      h(
        "div",
        { class: "grades" },
        labels && part(t("Labels given"), labelBars(labels, ended.succeeded)),
        withoutBlank && part(t("Labels without the blank rows"), labelBars(withoutBlank, rowsWithText)),
        compared.map(confusions),
      ),
      accuracy && scopeNotes(accuracy),
    ),
    wrong.length > 0 && wrongRowsCard(accuracy, wrong),
    graded.filter((figures) => figures.labels.length).map(figuresCard),
  ];
}
