// The columns of expected answers, by which a new batch is graded.
import { h, update } from "../../lib/dom.js";
import { t } from "../../lib/language.js";

const columnsOf = (form) => [...form.querySelector("#columns").options].map(({ value }) => value);
const comparable = (name) => name.toLowerCase().replace(/[\s_-]+/g, "_");

/** Return the columns that the form names. Commas separate them, unless the whole text is a column's name. */
export function expectedColumns(form) {
  const typed = form.elements.expect.value;
  if (columnsOf(form).includes(typed)) return [typed];
  return typed
    .split(/[,，、]/)
    .map((name) => name.trim())
    .filter(Boolean);
}

/** While no column is named, offer a button that names those that are called like the fields, and are not sent. */
export function offerGrading(form) {
  const { fields, expect, prompt } = form.elements;
  const names = fields.value.split("\n").map((line) => comparable(line.trim().split(/[\s:：]/)[0]));
  const gradable = columnsOf(form).filter(
    (column) => names.includes(comparable(column)) && !prompt.value.includes(`{${column}}`),
  );
  const onclick = () => {
    expect.value = gradable.join(", ");
    expect.dispatchEvent(new Event("input", { bubbles: true }));
  };
  update(
    form.querySelector("#gradable"),
    gradable.length > 0 &&
      !expect.value &&
      h("button", { type: "button", onclick }, t("Grade against the columns {0}", gradable.join(", "))),
  );
}
