// Show what a model is asked, as a conversation.
import { h } from "./dom.js";
import { number, shortened, text } from "./format.js";
import { t } from "./language.js";
import { textBlock } from "./values.js";

const SHOWN_CHARS = 20_000;

/** Describe an attachment by its name, its address, or its type and size. It is never loaded. */
function attachment(part) {
  const url = text(part.image_url?.url ?? part.file?.file_data ?? part.type ?? part);
  const stored = /^(?:data:[^,]*,)?wsaios-blob:\w+:(\d+):(.+)$/.exec(url);
  // An estimate has the type and the size already, in angle brackets.
  const what = stored
    ? `${stored[2]}, ${number(stored[1] / 1024, 0)} KiB`
    : shortened(url.replace(/^data:([^;,]*).*/s, "$1").replace(/^<(.*)>$/, "$1"), 80);
  return `[${[part.file?.filename, what].filter(Boolean).join(", ")}]`;
}

export const contentText = (content) =>
  Array.isArray(content)
    ? content.map((part) => text(part?.text ?? attachment(part ?? {}))).join("\n")
    : text(content ?? "");

/** Return the messages in a task's arguments, or null if they are not those of a model. */
export function messagesOf(given) {
  const request = given?.body ?? given ?? {};
  const prompt = request.prompt ?? request.text ?? request.input;
  const messages = Array.isArray(request.messages)
    ? request.messages
    : prompt != null && [{ role: "user", content: text(prompt) }];
  return messages ? [...(request.system ? [{ role: "system", content: request.system }] : []), ...messages] : null;
}

export function conversation(messages) {
  const roles = new Map([
    ["system", t("System")],
    ["user", t("User")],
    ["assistant", t("Assistant")],
  ]);
  return h(
    "div",
    { class: "conversation" },
    messages.map((message) =>
      h(
        "div",
        {},
        h("span", {}, roles.get(message?.role) ?? text(message?.role ?? "")),
        textBlock(contentText(message?.content), { length: SHOWN_CHARS, tag: "p" }),
      ),
    ),
  );
}
