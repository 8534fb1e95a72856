// Format numbers, times and values for display.
import { language } from "./language.js";

const NONE = "–";

export const number = (value, digits = 2) =>
  value == null
    ? NONE
    : value.toLocaleString(
        language(),
        Math.abs(value) < 1 ? { maximumSignificantDigits: 3 } : { maximumFractionDigits: digits },
      );

const SCORE_DIGITS = 6;
// Any further digits are errors of rounding.
const MAX_SCORE_DIGITS = 14;

/** Return a function that formats scores as the command does, or with more digits if these need them to differ. */
export function scoreFormat(scores = []) {
  const format = (digits) => (value) =>
    value == null ? NONE : value.toLocaleString(language(), { maximumSignificantDigits: digits });
  const distinct = (digits) => new Set(scores.map(format(digits))).size;
  const wanted = distinct(MAX_SCORE_DIGITS);
  let digits = SCORE_DIGITS;
  while (distinct(digits) < wanted) digits += 1;
  return format(digits);
}

export const percent = (share) => (share == null ? NONE : `${Math.round(share * 100)}%`);

export function duration(seconds) {
  if (seconds == null) return NONE;
  if (seconds < 1) return `${Math.round(seconds * 1000)} ms`;
  if (seconds < 120) return `${number(seconds, 1)} s`;
  return seconds < 7200 ? `${number(seconds / 60, 1)} min` : `${number(seconds / 3600, 1)} h`;
}

export const secondsBetween = (start, end) => (start && end ? (new Date(end) - new Date(start)) / 1000 : null);

export const clock = (at) => new Date(at).toLocaleTimeString(language(), { hourCycle: "h23" });

/** Format a time with its date, and with its year unless that is the current one. */
export function moment(at) {
  if (!at) return NONE;
  const date = new Date(at);
  const year = date.getFullYear() === new Date().getFullYear() ? undefined : "numeric";
  return `${date.toLocaleDateString(language(), { year, month: "short", day: "numeric" })} ${clock(at)}`;
}

export const text = (value, indent) => (typeof value === "string" ? value : JSON.stringify(value, null, indent));

export const shortened = (words, length = 200) => (words.length > length ? `${words.slice(0, length)}…` : words);

export const pairs = (object) =>
  Object.entries(object ?? {})
    .map(([name, value]) => `${name}=${text(value)}`)
    .join(", ");

export const sum = (values) => values.reduce((total, value) => total + (value ?? 0), 0);
