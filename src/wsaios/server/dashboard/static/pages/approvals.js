// Everything that waits for a person: durable functions and workflow steps.
import { get } from "../lib/api.js";
import { h, update } from "../lib/dom.js";
import { inbox, stepWait, taskWait } from "../lib/inbox.js";
import { t } from "../lib/language.js";
import { poll } from "../lib/live.js";
import { card, empty, heading, note } from "../lib/widgets.js";

const SHOWN = 100;
const MAX_PAGES = 10;

/** Return the first items of a list whose pages may be empty, and the cursor of the rest. */
async function firstItems(path) {
  const found = [];
  let cursor = null;
  for (let pages = 0; pages < MAX_PAGES && found.length < SHOWN; pages++) {
    const page = await get(path, { cursor, limit: SHOWN });
    found.push(...page.items);
    cursor = page.next;
    if (!cursor) break;
  }
  return { found, cursor };
}

export function approvalsPage({ root, signal }) {
  const list = inbox({ keep: true });
  const rest = h("div");
  return poll(signal, async () => {
    const [tasks, steps] = await Promise.all([firstItems("/waits"), firstItems("/waiting-steps")]);
    const waits = [...tasks.found.map(taskWait), ...steps.found.map(stepWait)];
    list.show(waits.sort((one, other) => new Date(one.since) - new Date(other.since)));
    update(
      rest,
      !list.element.childElementCount &&
        card(
          null,
          empty(
            t("Nothing waits for approval"),
            t("Durable functions and workflow steps appear here while they wait for an event."),
          ),
        ),
      (tasks.cursor || steps.cursor) && note(t("More may be waiting. They appear as these are answered.")),
    );
    if (!root.childElementCount) root.append(heading(t("Approvals")), list.element, rest);
  });
}
