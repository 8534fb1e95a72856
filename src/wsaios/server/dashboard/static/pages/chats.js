// The list of chats, and one chat as a conversation.
import { get, items, post, remove } from "../lib/api.js";
import { arrange, h, update } from "../lib/dom.js";
import { moment, number, sum } from "../lib/format.js";
import { inbox, taskWait } from "../lib/inbox.js";
import { t } from "../lib/language.js";
import { address, pagedList } from "../lib/lists.js";
import { poll } from "../lib/live.js";
import { hasRole, ownTenant } from "../lib/roles.js";
import { cost } from "../lib/usage.js";
import { busy, card, empty, facts, heading, itemHeading, link, note, withTenant } from "../lib/widgets.js";
import { liveText } from "./task_text.js";
import { chatFiles } from "./transcript/chat_files.js";
import { turnView } from "./transcript/turns.js";

const PAGE_TURNS = 50;

const chatAddress = (name, tenant) => `#/chats/${encodeURIComponent(name)}?${new URLSearchParams({ tenant })}`;

export const chatLink = (name, tenant) =>
  name && (hasRole("submitter") ? h("a", { href: chatAddress(name, tenant) }, name) : name);

export const chatList = (page) =>
  pagedList(page, {
    head: heading(t("Chats")),
    path: "/chats",
    filters: [["tenant", t("Tenant")]],
    columns: [
      [t("Chat"), (chat) => chatLink(chat.name, chat.tenant), "name"],
      [t("Tenant"), (chat) => chat.tenant, "wrap"],
      [t("Handler"), (chat) => chat.handler, "wrap"],
      [t("Last message"), (chat) => moment(chat.last_sent_at)],
      [t("Last turn"), (chat) => link("tasks", chat.last_task)],
    ],
    otherwise: empty(t("No chats yet"), t("A chat appears here once your application sends its first message.")),
  });

function totals(turns, tenant, isWhole) {
  const usages = turns.map((turn) => turn.usage).filter(Boolean);
  const total = (name) => sum(usages.map((usage) => usage[name]));
  const usage = Object.fromEntries(
    ["calls", "unpriced", "estimated", "cost", "cost_usd"].map((name) => [name, total(name)]),
  );
  return card(
    null,
    facts(
      [t("Tenant"), tenant],
      [t("Turns"), number(turns.length)],
      [t("Tokens"), usages.length > 0 && number(total("tokens"))],
      [t("Cost"), usages.length > 0 && cost(usage)],
    ),
    !isWhole && note(t("These figures cover only the turns on this page.")),
  );
}

export function chatPage({ root, id, query, signal }) {
  const name = decodeURIComponent(id);
  if (!hasRole("submitter")) {
    const refusal = empty(t("This page cannot be shown."), t("Messages need a key with the role submitter."));
    return root.append(itemHeading("chats", t("Chats"), name), card(null, refusal));
  }
  const path = `/chats/${encodeURIComponent(name)}`;
  const tenant = query.get("tenant") ?? "";
  const cursor = query.get("cursor");
  const ofTenant = `?${new URLSearchParams({ tenant })}`;
  const fileView = chatFiles(path, tenant, signal);
  const stop = h("button", { onclick: busy(stopChat) }, t("Stop"));
  const deletion = hasRole("operator") && h("button", { class: "danger", onclick: busy(deleteChat) }, t("Delete"));
  const top = h("div");
  const conversation = h("section", { class: "card transcript turns" });
  const approvals = inbox();
  const live = h("div");
  const bottom = h("div");
  let views = new Map();
  let followed = null;

  async function stopChat() {
    await post(`${path}/stop${ofTenant}`);
    await draw();
  }

  async function deleteChat() {
    const question = t("Delete the chat {0} with all its messages and files? This cannot be undone.", name);
    if (!confirm(withTenant(question, tenant || ownTenant()))) return;
    await remove(path + ofTenant);
    location.hash = "#/chats";
  }

  /** Draw the turns. The element of an unchanged one is reused, with what the visitor has unfolded. */
  function drawTurns(turns) {
    const viewOf = (turn, key) => [key, views.get(key) ?? turnView(turn, fileView)];
    views = new Map(turns.map((turn) => viewOf(turn, JSON.stringify(turn))));
    arrange(conversation, [...views.values()]);
    conversation.hidden = !turns.length;
  }

  function followText(task) {
    if (followed?.task !== task) {
      followed?.controller.abort();
      const controller = new AbortController();
      const text = task && liveText(`/tasks/${task}`, AbortSignal.any([signal, controller.signal]));
      followed = { task, controller, text };
      live.replaceChildren(text?.element ?? "");
    }
    followed.text?.connect();
  }

  const pageLink = (label, to) => h("div", { class: "pager" }, h("a", { class: "button", href: to }, label));

  async function draw() {
    const { items: turns, next } = await get(`${path}/turns`, { tenant, cursor, limit: PAGE_TURNS });
    // Turns run one at a time, so only the first open one can write or wait for an approval.
    const current = turns.find((turn) => turn.state === "open")?.task ?? null;
    const waits = current ? await items("/waits", { task: current }) : [];
    const isFirstDrawing = !root.childElementCount;
    if (isFirstDrawing) {
      const header = itemHeading("chats", t("Chats"), name, null, stop, deletion);
      header.classList.add("sticky");
      root.append(header, top, conversation, live, approvals.element, bottom);
    }
    stop.hidden = !current;
    if (deletion) deletion.hidden = !turns.length;
    update(
      top,
      turns.length ? totals(turns, tenant, !next && !cursor) : card(null, empty(t("This chat has no messages."))),
      next && pageLink(t("Earlier turns"), address(query, { cursor: next })),
    );
    drawTurns(turns);
    followText(current);
    approvals.show(waits.map((wait) => taskWait({ ...wait, tenant: null })));
    approvals.tidy();
    update(bottom, cursor && pageLink(t("Latest turns"), address(query, { cursor: "" })));
    if (isFirstDrawing && current) bottom.scrollIntoView({ block: "end" });
  }

  return poll(signal, draw);
}
