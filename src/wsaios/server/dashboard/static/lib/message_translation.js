// Translate a message of the server into Chinese, by matching each of its clauses against templates.
import { FAILURE_KINDS } from "./chinese_causes.js";
import { CHINESE_ADVICE, CHINESE_MESSAGES } from "./chinese_messages.js";

const MAX_CHARS = 4000;

// While a message is matched, one character for private use stands for each file name or quoted value.
const FIRST_MASK = 0xe000;
const MASK = /[\ue000-\uf8ff]/g;
const FILE_NAME =
  /^[^:;\n]*[^:;\s]\.(?:csv|tsv|txt|jsonl?|ndjson|xls[xm]?|parquet|gz|xz|zst|md|html?)(?=[:,] | and \d)/;
const QUOTED = /(?<!\w)(?:'(?:[^'\\\n]|\\.)*'|"(?:[^"\\\n]|\\.)*")(?!\w)/;
const MASKED = new RegExp([FILE_NAME, QUOTED, MASK].map(({ source }) => source).join("|"), "gi");

const EXCEPTION_NAME = /^(?:\w+\.)*[A-Z]\w*$/;
// Failures of these kinds have a message of ours, or one that a handler wrote.
const SHARED_KINDS = ["ApiError", "ChildProcessError", "GiveUp", "RetryAfter", "TimeoutError"];

function patternOf(template) {
  const group = (placeholder, mark, index, offset, source) => {
    const isLast = offset + placeholder.length === source.length;
    const text = isLast ? ".+" : "(?:(?!: ).)+?";
    return `(?<${mark === "!" ? "foreign" : "value"}${index}>${mark === "#" ? "[\\d.,]+%?" : text})`;
  };
  const source = template
    .replaceAll("|", "")
    .replace(/[.*+?^$()[\]\\]/g, "\\$&")
    .replaceAll("\\(s\\)", "s?")
    .replace(/\{([#!]?)(\d)\}/g, group);
  return new RegExp(`^${source}$`, "s");
}

const compiled = (table) => Object.entries(table).map(([english, chinese]) => [patternOf(english), chinese]);
const adviceTemplates = compiled(CHINESE_ADVICE);
const templates = [...adviceTemplates, ...compiled(CHINESE_MESSAGES)];

/** Return whether a text has English words, and is not only a name, an amount, a time or a list of those. */
const isSentence = (text) =>
  text
    .split(/, | → /)
    .some((item) => item.includes(" ") && /(?:^|[ (])(?!(?:ms|min)\b)[A-Za-z][a-z]+(?:$|[ )])/.test(item));

export const isOwnFailure = (kind) => Object.hasOwn(FAILURE_KINDS, kind);

// Each function below returns null if it has no translation, or else an object with:
//   text       the translation
//   isPartial  whether it leaves something out
//   isForeign  whether it ends in the text of a user or a provider, which may go on in the next clause

function fillTemplate(chinese, { input: clause, groups = {} }) {
  const parts = [];
  for (const [name, value] of Object.entries(groups))
    parts[name.at(-1)] = name.startsWith("foreign") ? { text: value, isForeign: true } : translateClause(value);
  if (parts.includes(null)) return null;
  const [lastName, lastValue] = Object.entries(groups).at(-1) ?? [];
  return {
    text: chinese.replace(/\{(\d)\}/g, (_, index) => parts[index].text),
    isPartial: parts.some((part) => part.isPartial),
    isForeign: lastName && clause.endsWith(lastValue) && parts[lastName.at(-1)].isForeign,
  };
}

function translateFailure(kind, message) {
  const own = isOwnFailure(kind) || SHARED_KINDS.includes(kind) ? translateClause(message) : null;
  if (isOwnFailure(kind)) {
    if (!own) return { text: FAILURE_KINDS[kind], isPartial: true };
    return { ...own, text: own.isPartial ? `${FAILURE_KINDS[kind]}：${own.text}` : `${kind}: ${own.text}` };
  }
  // Only a template shows that the message of a shared kind is ours.
  if (own && !message.startsWith(own.text)) return { ...own, text: `${kind}: ${own.text}`, isForeign: true };
  // "Answer" and "Output" look like the names of exceptions, and a user's text follows them too.
  return { text: `${translateClause(kind).text}: ${message}`, isForeign: true };
}

function translateClause(clause) {
  // A clause often starts with its subject, such as a file, an option or the kind of a failure.
  const [, subject, rest] = /^(.*?): (.*)$/s.exec(clause) ?? [];
  if (subject && EXCEPTION_NAME.test(subject)) return translateFailure(subject, rest);
  for (const [pattern, chinese] of templates) {
    const match = pattern.exec(clause);
    if (match) return fillTemplate(chinese, match);
  }
  if (!rest) return isSentence(clause) ? null : { text: clause };
  const start = translateClause(subject);
  if (!start) return null;
  const end = translateClause(rest);
  return end ? { ...end, text: `${start.text}：${end.text}` } : { text: start.text, isPartial: true };
}

function translateAdvice(clause) {
  const [pattern, chinese] = adviceTemplates.find(([candidate]) => candidate.test(clause)) ?? [];
  return pattern ? fillTemplate(chinese, pattern.exec(clause)) : null;
}

function translateClauses(message) {
  const [firstClause, ...others] = message.split(/(; |\n)/);
  const first = translateClause(firstClause);
  const lacksCause = !first || Boolean(first.isPartial);
  let text = first?.text ?? "";
  let isPartial = lacksCause;
  let isForeign = first?.isForeign;
  for (let index = 0; index < others.length; index += 2) {
    const [separator, clause] = others.slice(index, index + 2);
    const next = isForeign ? translateAdvice(clause) : translateClause(clause);
    if (next && !next.isPartial) text += (text && separator.replace("; ", "；")) + next.text;
    else if (isForeign) text += separator + clause;
    else isPartial = true;
    isForeign ||= next?.isForeign;
  }
  return { text, isPartial, lacksCause };
}

/**
 * Return the `text` of all clauses that have a translation, with the words of users and providers as they are.
 * `isPartial` says that something is left out, and `lacksCause` that this concerns the first clause.
 */
export function translateMessage(message) {
  if (message.length > MAX_CHARS) return { text: "", isPartial: true, lacksCause: true };
  const values = [];
  const masked = message.replace(MASKED, (value) => String.fromCharCode(FIRST_MASK + values.push(value) - 1));
  const translation = translateClauses(masked);
  return { ...translation, text: translation.text.replace(MASK, (mask) => values[mask.charCodeAt(0) - FIRST_MASK]) };
}
