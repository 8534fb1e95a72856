// The parts that pages are made of.
import { post } from "./api.js";
import { h, refresh } from "./dom.js";
import { t } from "./language.js";
import { failureText, tracebackText } from "./messages.js";
import { hideNotice, showError } from "./notice.js";
import { clearRefusals, showRefusal } from "./refusals.js";
import { hasRole } from "./roles.js";

export const heading = (title, state, ...actions) =>
  h("header", {}, h("h1", {}, title), state && badge(state), h("div", { class: "actions" }, actions));

/** Return the heading of one item, after a link to the list at `section`. */
export const itemHeading = (section, label, title, state, ...actions) =>
  h("header", {}, h("a", { class: "breadcrumb", href: `#/${section}` }, label), [
    ...heading(title, state, ...actions).children,
  ]);

export const card = (title, ...content) => h("section", { class: "card" }, title && h("h2", {}, title), content);

export const empty = (title, hint) => h("div", { class: "empty" }, h("strong", {}, title), hint && h("p", {}, hint));

/** Fold rarely needed content away under a title. */
export const folded = (title, ...content) => h("details", {}, h("summary", {}, title), content);

export const note = (words) => h("p", { class: "note" }, words);

export const badge = (state) => h("span", { class: "badge", "data-state": state }, t(state));

export const link = (section, id, label) =>
  id && h("a", { href: `#/${section}/${encodeURIComponent(id)}`, class: label ? null : "id" }, label ?? id);

export const tiles = (...entries) =>
  h(
    "div",
    { class: "tiles" },
    entries.map(([label, value, href]) =>
      h(href ? "a" : "div", { class: "card tile", href }, h("span", {}, label), h("strong", {}, value)),
    ),
  );

/** List [label, value] entries, without those that have no value. */
export const facts = (...entries) =>
  h(
    "dl",
    {},
    entries
      .filter(([, value]) => value || value === 0)
      .map(([label, value]) => h("div", {}, h("dt", {}, label), h("dd", {}, value))),
  );

export const failureCard = (error) =>
  error &&
  card(
    t("Error"),
    h("pre", { class: "error" }, failureText(error)),
    error.traceback && h("pre", {}, tracebackText(error)),
  );

/**
 * Show `rows` in columns of [label, cell, class], or `otherwise` if there are none. In a table with buttons, each row is
 * an item (see pointer.js), which its `id`, its `name` or else its first cell identifies.
 */
export function table(rows, columns, otherwise) {
  if (!rows.length) return otherwise;
  const head = h(
    "tr",
    {},
    columns.map(([label, , kind]) => h("th", { class: kind, scope: "col" }, label)),
  );
  const body = rows.map((row) =>
    h(
      "tr",
      {},
      columns.map(([label, cell, kind]) => h("td", { class: kind, "data-label": label }, cell(row))),
    ),
  );
  if (body.some((line) => line.querySelector("button")))
    for (const [index, line] of body.entries()) {
      const { id, name } = rows[index];
      line.dataset.item = `${head.firstChild.textContent}/${id ?? name ?? line.firstChild.textContent}`;
    }
  return h("div", { class: "scroll" }, h("table", {}, h("thead", {}, head), h("tbody", {}, body)));
}

/** Show counts by state as parts of one bar. */
export const bar = (counts, total, { titled = true } = {}) =>
  h(
    "div",
    { class: "bar" },
    Object.entries(counts).map(([state, count]) =>
      h("span", {
        "data-state": state,
        title: titled && t(state),
        style: { width: `${(100 * count) / (total || 1)}%` },
      }),
    ),
  );

/**
 * Return a listener that disables the button while `work` runs. It shows an error beside the field that the error
 * concerns, or else passes it to `onError`.
 */
export const busy =
  (work, onError = showError) =>
  async (event) => {
    event.preventDefault();
    // The second click of a double click could hit a button that has just taken the place of the first.
    if (event.detail > 1) return;
    const control = event.submitter ?? event.currentTarget;
    control.disabled = true;
    hideNotice();
    const form = control.closest("form, .answers");
    if (form) clearRefusals(form);
    await work().catch((error) => (form && showRefusal(form, error)) || onError(error));
    control.disabled = false;
  };

/** Add to a question whose work it concerns. */
export const withTenant = (question, tenant) => `${question}\n${t("Tenant: {0}", tenant)}`;

/** Show a modal dialog with a title and a button that closes it. With its page's `signal`, it closes with that page. */
export function openDialog(title, kind, signal, ...content) {
  const close = h("button", { onclick: () => dialog.close() }, t("Close"));
  const header = h("header", {}, h("h2", {}, title), h("div", { class: "actions" }, close));
  const attributes = { class: `row ${kind}`, "aria-label": title, onclose: () => dialog.remove() };
  const dialog = h("dialog", attributes, header, content);
  document.body.append(dialog);
  dialog.showModal();
  signal?.addEventListener("abort", () => dialog.close());
  return dialog;
}

/**
 * Return a button that posts to `path`, after `question` if there is one, and then draws the page again. A key without
 * `role` gets none. `onAnswer` is then called with the response's body. For `seen`, see `request`.
 */
export function action(label, path, { body, question, kind, seen, role = "operator", onAnswer } = {}) {
  if (!hasRole(role)) return null;
  const onclick = busy(async () => {
    if (question && !confirm(question)) return;
    const answer = await post(path, body, { seen });
    refresh();
    onAnswer?.(answer);
  });
  // `update` keeps a button that looks the same, so the attributes tell it when the question or the state has changed.
  return h("button", { onclick, class: kind, "data-path": path, "data-question": question, "data-seen": seen }, label);
}

export const cancelButton = (path) =>
  action(t("Cancel"), `${path}/cancel`, { question: t("Cancel this work?"), kind: "danger", role: "submitter" });

/** Return the button that pauses a tenant's work, or resumes it. `amountLeft` is a sentence on how much is left. */
export function pauseButton(path, paused, tenant, amountLeft) {
  if (!paused) return action(t("Pause"), `${path}/pause`);
  const question = [amountLeft, t("Resume this work?")].filter(Boolean).join(" ");
  return action(t("Resume"), `${path}/resume`, { question: withTenant(question, tenant) });
}

/** Return the buttons that pause, resume and cancel unfinished work. */
export const controls = (path, paused, tenant, amountLeft) => [
  pauseButton(path, paused, tenant, amountLeft),
  cancelButton(path),
];
