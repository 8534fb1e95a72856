// Draw how often each label was given, and which labels are confused.
import { h } from "../../lib/dom.js";
import { number, percent, shortened, sum } from "../../lib/format.js";
import { t } from "../../lib/language.js";
import { bar, note } from "../../lib/widgets.js";

const MATRIX_LABELS = 12;
// If the labels are longer than this together, those of the columns are written vertically.
const HORIZONTAL_CHARS = 80;
const OTHER = Symbol("other labels");

/** Return a bar for each label, the most frequent first. */
export function labelBars(labels, rows) {
  const counts = Object.entries(labels).sort(([, first], [, second]) => second - first);
  return h(
    "div",
    { class: "label-bars scroll" },
    counts.map(([label, count]) => [
      h("span", { title: label }, label),
      bar({ running: count }, counts[0][1], { titled: false }),
      h("span", { class: "number" }, number(count)),
      h("small", { class: "number" }, percent(count / (rows || 1))),
    ]),
  );
}

/** Return the labels that get a row and a column: all of them, or those that take part in the most mistakes. */
function shownLabels(cells) {
  const mistakes = new Map();
  for (const { expected, answer, rows } of cells)
    for (const label of [expected, answer])
      if (label !== null) mistakes.set(label, (mistakes.get(label) ?? 0) + (expected === answer ? 0 : rows));
  return [...mistakes.keys()]
    .sort((first, second) => mistakes.get(second) - mistakes.get(first))
    .slice(0, MATRIX_LABELS)
    .sort((first, second) => first.localeCompare(second, undefined, { numeric: true }));
}

function title(label) {
  if (label === OTHER) return t("others");
  return label === null ? t("failed") : label;
}

const heading = (words, scope) => h("th", { scope, title: words }, h("span", {}, shortened(words, 40)));

/** Return a cell that is green or red, and the darker the larger its share of `total` is. */
function shadedCell(count, total, isRight) {
  const shade = count && Math.round(10 + (40 * count) / total);
  const style = { background: `color-mix(in srgb, var(${isRight ? "--good" : "--bad"}) ${shade}%, var(--page))` };
  return h("td", { class: !count && "zero", style, title: percent(count / (total || 1)) }, number(count));
}

function matrix(corner, columns, rows) {
  const head = h(
    "tr",
    {},
    h("th", {}, corner),
    columns.map((words) => heading(words, "col")),
  );
  const kind = columns.join("").length > HORIZONTAL_CHARS ? "matrix vertical" : "matrix";
  return h("div", { class: "scroll" }, h("table", { class: kind }, h("thead", {}, head), h("tbody", {}, rows)));
}

/** Return how often each label was rightly given, missed and wrongly given, for rows that can have several labels. */
export function multiLabelMatrix(figures) {
  function row({ label, rows, answered, correct }) {
    const total = rows + answered - correct;
    return h(
      "tr",
      {},
      heading(label, "row"),
      shadedCell(correct, total, true),
      shadedCell(rows - correct, total, false),
      shadedCell(answered - correct, total, false),
    );
  }
  return matrix(t("Label"), [t("Rightly given"), t("Missed"), t("Wrongly given")], figures.map(row));
}

/** Return whether the matrix has too little room for all labels. */
export const omitsLabels = (cells) =>
  new Set(cells.flatMap(({ expected, answer }) => [expected, answer ?? expected])).size > MATRIX_LABELS;

/** Return a matrix with a row for each expected label and a column for each answer. A cell's shade is its row's share. */
export function confusionMatrix(cells) {
  const labels = shownLabels(cells);
  const placeOf = (label) => (label === null || labels.includes(label) ? label : OTHER);
  const answers = cells.filter(({ expected }) => labels.includes(expected)).map(({ answer }) => placeOf(answer));
  const columns = [...labels, ...[OTHER, null].filter((place) => answers.includes(place))];
  function row(expected) {
    const own = cells.filter((cell) => placeOf(cell.expected) === expected);
    const total = sum(own.map(({ rows }) => rows));
    const entries = columns.map((answer) => {
      const count = sum(own.filter((cell) => placeOf(cell.answer) === answer).map(({ rows }) => rows));
      return shadedCell(count, total, answer === expected);
    });
    return total > 0 && h("tr", {}, heading(expected, "row"), entries);
  }
  return h(
    "div",
    {},
    matrix(t("Expected ↓ Answer →"), columns.map(title), labels.map(row)),
    omitsLabels(cells) && note(t("These are the {0} labels that take part in the most mistakes.", MATRIX_LABELS)),
  );
}
