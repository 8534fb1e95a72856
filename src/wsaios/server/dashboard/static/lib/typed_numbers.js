// Read a number as people type it, with a decimal point or a decimal comma.
import { t } from "./language.js";

const NUMBER = /^([-+]?)(\d*)(?:[.,](\d*))?([eE][-+]?\d+)?$/;
// In one country or another, these have a separator of thousands.
const GROUPED_BY_COMMA = /^[-+]?[1-9]\d{0,2},\d{3}$/;
const GROUPED_BY_POINT = /^[-+]?[1-9]\d{0,2}\.\d{3}$/;

/** Return a number as JSON with the same digits, or null. JSON itself has no decimal comma, .5, 5., +5 or 05. */
export function numberJson(words) {
  const [, sign, whole, fraction, exponent = ""] = NUMBER.exec(words) ?? [];
  if ((!whole && !fraction) || GROUPED_BY_COMMA.test(words)) return null;
  return `${sign.replace("+", "")}${BigInt(whole)}${fraction ? `.${fraction}` : ""}${exponent}`;
}

export function integerJson(words) {
  const json = numberJson(words)?.replace(/\.0+$/, "");
  return json && Number.isInteger(Number(json)) ? json : null;
}

/** Return whether the point or comma in a number could be a decimal mark or a separator of thousands. */
export const isAmbiguous = (words) => GROUPED_BY_COMMA.test(words) || GROUPED_BY_POINT.test(words);

/** Return what to type instead of these words, which were refused as a number. */
export function numberProblem(words) {
  if (!isAmbiguous(words)) return t("Enter a number, such as 1250 or 0.5.");
  const small = String(Number(words.replace(",", ".")));
  const readings = [words.replace(/[.,]/, ""), isAmbiguous(small) ? `${small}0` : small];
  return t("{0} can be read in two ways. Enter {1} or {2}.", words, ...readings);
}
