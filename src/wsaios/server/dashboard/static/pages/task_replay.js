// Replay all the failed tasks that the filters of the list select.
import { get, post } from "../lib/api.js";
import { h, update } from "../lib/dom.js";
import { number } from "../lib/format.js";
import { t } from "../lib/language.js";
import { sleep } from "../lib/live.js";
import { errorText } from "../lib/messages.js";
import { hasRole } from "../lib/roles.js";
import { busy, facts, link, table } from "../lib/widgets.js";

// A cancelled task can be replayed too, but someone has stopped it on purpose.
const FAILED_STATES = ["failed", "lost"];
const PAGE_SIZE = 1000;
const MAX_TASKS = 10_000;

/** Say that a replay leaves out so many tasks that are lost, or functions that have called a lost one. */
export const lostNote = (count) =>
  t("Lost tasks are skipped, because they may have run already: {0}. Replay each from its own page.", number(count));

/** Return the ids of the matching failed tasks but steps, oldest first, whether there may be more, and how many are lost. */
async function matchingTasks(filters) {
  const ids = [];
  let lost = 0;
  let cursor = null;
  do {
    const page = await get("/tasks", { ...filters, is_step: "false", order: "oldest", cursor, limit: PAGE_SIZE });
    const failed = page.items.filter((task) => task.state === "failed" && !task.has_lost_child);
    ids.push(...failed.map((task) => task.id));
    lost += page.items.length - failed.length;
    cursor = page.next;
  } while (cursor && ids.length < MAX_TASKS);
  return { ids, hasMore: Boolean(cursor), lost };
}

/** Replay a task, and return the error if that fails. At the key's request limit, wait and try again. */
async function replay(id, isStopped) {
  for (;;) {
    try {
      await post(`/tasks/${id}/replay`);
      return null;
    } catch (error) {
      if (error.code !== "rate_limited") return error;
      await sleep(error.retryAfterS * 1000);
      if (isStopped()) return error;
    }
  }
}

const refusalTable = (refusals) =>
  table(refusals, [
    [t("Task"), ({ id }) => link("tasks", id)],
    [t("Why it was refused"), ({ error }) => errorText(error), "text"],
  ]);

/** Replay the tasks in their order, and show the outcome in a dialog. Closing it or leaving the page stops that. */
async function replayAll(ids, signal) {
  const content = h("div");
  const title = t("Replay failed tasks");
  let isStopped = false;
  const button = h("button", { onclick: () => (isStopped = true) }, t("Stop"));
  const onclose = () => {
    isStopped = true;
    dialog.remove();
  };
  const header = h("header", {}, h("h2", {}, title), h("div", { class: "actions" }, button));
  const dialog = h("dialog", { class: "row replay", "aria-label": title, onclose }, header, content);
  document.body.append(dialog);
  dialog.showModal();
  signal.addEventListener("abort", () => dialog.close());

  const refusals = [];
  let replayed = 0;
  let interruption = null;
  const counts = () =>
    facts(
      [t("Replayed"), number(replayed)],
      [t("Refused"), number(refusals.length)],
      [t("Remaining"), number(ids.length - replayed - refusals.length)],
    );
  for (const id of ids) {
    if (isStopped || interruption) break;
    update(content, counts());
    const error = await replay(id, () => isStopped);
    // An outage or a full quota would refuse all the others too.
    if (error?.temporary) interruption = error;
    else if (error) refusals.push({ id, error });
    else replayed++;
  }
  update(
    content,
    counts(),
    interruption && h("p", { class: "error" }, errorText(interruption)),
    refusalTable(refusals),
  );
  const closeButton = h("button", { onclick: () => dialog.close() }, t("Close"));
  button.replaceWith(closeButton);
  closeButton.focus();
}

/** Return the button for a list with these filters, if they can select failed tasks. `hint` says what it hides. */
export function replayButton(filters, hint, signal) {
  const state = FAILED_STATES.filter((name) => !filters.state || filters.state.includes(name));
  if (!hasRole("operator") || !state.includes("failed")) return null;
  const onclick = busy(async () => {
    const { ids, hasMore, lost } = await matchingTasks({ ...filters, state });
    const withHint = (words) => [words, lost > 0 && lostNote(lost), hint].filter(Boolean).join("\n");
    if (signal.aborted) return;
    if (!ids.length) throw new Error(withHint(t("No failed task matches these filters.")));
    const question = hasMore
      ? t("Replay the oldest {0} of the failed tasks that match these filters?", number(ids.length))
      : t("Failed tasks that match these filters: {0}. Replay them?", number(ids.length));
    if (confirm(withHint(question))) await replayAll(ids, signal);
  });
  return h("button", { onclick }, t("Replay failed tasks"));
}
