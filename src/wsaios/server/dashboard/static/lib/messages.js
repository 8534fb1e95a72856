// Show the server's messages, which arrive in English, in the page's language.
import { ERROR_CODES, STATUSES, WAIT_REASONS } from "./chinese_causes.js";
import { h } from "./dom.js";
import { language, t } from "./language.js";
import { isOwnFailure, translateMessage } from "./message_translation.js";

const unchanged = (words) => words;

const withOriginal = (summary, original) =>
  h(
    "details",
    { class: "original" },
    h("summary", {}, summary && `${summary} `, h("small", {}, t("English original"))),
    h("div", { lang: "en" }, original),
  );

/**
 * Return a message as a string or, if a part of it has no translation, as an element that folds the original away.
 * `cause` says in Chinese what kind of message it is, and `format` changes the words that are in view.
 */
export function serverText(message, { cause = "", format = unchanged } = {}) {
  if (!message) return "";
  if (language() !== "zh") return format(message);
  const { text, isPartial, lacksCause } = translateMessage(message);
  if (!isPartial) return format(text);
  return withOriginal(format([lacksCause && cause, text].filter(Boolean).join("：")), message);
}

/** Show the error of a request, or one that a page has thrown. */
export function errorText({ message, status, code, format = unchanged }) {
  if (!status) return format(message);
  return serverText(message, { cause: ERROR_CODES[code] ?? STATUSES[status] ?? t("The request failed"), format });
}

/** Show why a task, a step or a run has failed. A row that did not run has a failure without a kind. */
export const failureText = (failure, options) =>
  failure ? serverText([failure.kind, failure.message].filter(Boolean).join(": "), options) : "";

/** Show a failure's traceback. That of a failure of ours repeats its English message. */
export const tracebackText = ({ kind, traceback }) =>
  language() === "zh" && isOwnFailure(kind) ? withOriginal(t("Details"), traceback) : traceback;

/** Say why a task waits. */
export const waitText = ({ waits_for: kind, detail }) => serverText(detail, { cause: WAIT_REASONS[kind] });
