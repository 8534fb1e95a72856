// Translate the server's messages, which arrive in English, by matching them against their templates.
import { CHINESE_MESSAGES } from "./chinese_messages.js";
import { h } from "./dom.js";
import { language, t } from "./language.js";

const MAX_CHARS = 2000;

/** In a template, {0} stands for any text, {#0} for a number, and (s) for the ending of a plural. */
function patternOf(template) {
  const source = template
    .replace(/[.*+?^$()|[\]\\]/g, "\\$&")
    .replaceAll("\\(s\\)", "s?")
    .replace(/\{(#?)(\d)\}/g, (_, numeric, index) => `(?<v${index}>${numeric ? "[\\d.,]+%?" : ".+?"})`);
  return new RegExp(`^${source}$`);
}

const templates = Object.entries(CHINESE_MESSAGES).map(([english, chinese]) => [patternOf(english), chinese]);

function translateClause(clause) {
  for (const [pattern, chinese] of templates) {
    const match = pattern.exec(clause);
    if (match) return chinese.replace(/\{(\d)\}/g, (_, index) => translateClause(match.groups[`v${index}`]));
  }
  // A message often starts with its subject, such as a file's name.
  const [, subject, rest] = /^(.*?): (.*)$/.exec(clause) ?? [];
  return rest ? `${translateClause(subject)}: ${translateClause(rest)}` : clause;
}

/** Return a message of the server in the page's language. A clause without a template stays as it is. */
export function serverText(message) {
  if (language() !== "zh" || typeof message !== "string" || message.length > MAX_CHARS) return message;
  const translated = message.split("\n").map((line) => {
    const clauses = line.split("; ").map(translateClause);
    return clauses.join("; ") === line ? line : clauses.join("；");
  });
  return translated.join("\n");
}

const waitReasons = () => ({
  dependency: t("It waits for the tasks that it depends on."),
  time: t("It waits until it is due."),
  event: t("It waits for an event."),
  child: t("It waits for work that it has started."),
  pause: t("It is paused."),
  slot: t("It waits for a free slot."),
  limit: t("It waits for a limit."),
  handler: t("Its handler is not available."),
  lane: t("Its lane is not available."),
  order: t("It waits for its turn."),
  queue: t("The queue of its next stage is full."),
  alone: t("A task that may have caused a crash must run alone first."),
});

/** Say why a task waits. A detail that has no translation is folded away under the kind of its reason. */
export function waitText({ waits_for: kind, detail }) {
  const translated = serverText(detail);
  const reason = language() === "zh" && translated === detail && waitReasons()[kind];
  return reason ? h("details", {}, h("summary", {}, reason), detail) : translated;
}
