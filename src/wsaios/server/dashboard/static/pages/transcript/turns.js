// One turn of a chat: the message, the calls of marked tools, and the reply.
import { h } from "../../lib/dom.js";
import { moment, number } from "../../lib/format.js";
import { t } from "../../lib/language.js";
import { serverText } from "../../lib/messages.js";
import { badge, note } from "../../lib/widgets.js";
import { workLink } from "../task_details.js";
import { costOf, figuresView } from "./entries.js";
import { briefValue, longText } from "./texts.js";

const timeView = (at) => at && h("time", { datetime: at }, moment(at));

const labelled = (label, value) => h("div", { class: "reply" }, h("small", {}, label), briefValue(value));

const header = (title, badges, figures) =>
  h("div", { class: "entry-header" }, h("h3", {}, title), badges, figuresView(figures));

/** Return a call's state in the words of a transcript. One without an outcome is over once its turn has ended. */
function callState(call, isOpen) {
  if (call.state === "asked") return isOpen ? "waiting" : "not run";
  if (call.state === "begun") return isOpen ? "running" : "interrupted";
  return call.state === "denied" ? "rejected" : call.state;
}

function callView(call, isOpen) {
  const state = callState(call, isOpen);
  const isApproved = call.needs_approval && !["asked", "denied"].includes(call.state);
  return h(
    "div",
    { class: "message outcome", "data-kind": state === "waiting" ? "approval" : "tool", "data-state": state },
    header(
      [h("small", {}, t("Tool")), " ", call.tool],
      [isApproved && badge("approved"), state !== "succeeded" && badge(state)],
      [timeView(call.at)],
    ),
    briefValue(call.arguments),
    call.asked_arguments && labelled(t("Edited by the approver. The model had asked for:"), call.asked_arguments),
    !["asked", "begun"].includes(call.state) && labelled(t("Result"), call.result),
    state === "interrupted" && note(t("The task ended during this call, which may have had an effect.")),
  );
}

function replyView(turn) {
  const { usage } = turn;
  const state = turn.state === "open" ? "unfinished" : turn.state;
  return h(
    "div",
    { class: "message outcome", "data-kind": "model", "data-state": state },
    header(t("Assistant"), state !== "succeeded" && badge(state), [
      usage?.tokens > 0 && t("{0} tokens in, {1} out", number(usage.input_tokens), number(usage.output_tokens)),
      costOf(turn),
      workLink(turn.task, t("Open")),
    ]),
    turn.reply !== null && briefValue(turn.reply),
    turn.partial_reply && [longText(turn.partial_reply), note(t("It was stopped here. No model reads this text."))],
    turn.error && h("div", { class: state === "cancelled" ? "note" : "words error" }, serverText(turn.error)),
  );
}

/** Show a turn. `fileView` comes from `chatFiles`. */
export const turnView = (turn, fileView) =>
  h(
    "article",
    { class: "entry" },
    h(
      "div",
      { class: "message", "data-role": "user" },
      header(t("User"), null, [timeView(turn.sent_at)]),
      turn.text && longText(turn.text),
      turn.files.length > 0 &&
        h(
          "div",
          { class: "chat-files" },
          turn.files.map((_, position) => fileView(turn, position)),
        ),
    ),
    turn.calls.map((call) => callView(call, turn.state === "open")),
    replyView(turn),
  );
