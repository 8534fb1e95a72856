// A modal dialog with a form that changes one setting.
import { h } from "./dom.js";
import { t } from "./language.js";
import { errorText } from "./messages.js";
import { showError } from "./notice.js";
import { busy } from "./widgets.js";

/** Return a button that calls `open`. It is never disabled, so that it gets the focus back when the dialog closes. */
export function dialogButton(label, open, attributes) {
  let opened = null;
  const onclick = () => {
    opened ??= open()
      .catch(showError)
      .finally(() => (opened = null));
  };
  return h("button", { onclick, ...attributes }, label);
}

/**
 * Open the dialog, and return a promise of its closing. `save` gets the form's data. With `remove`, which is a label and
 * a function, there is a second button. An error is shown inside the dialog, since that covers the page's notice.
 */
export function formDialog({ title, content, save, saveLabel = t("Save"), remove, signal }) {
  const problem = h("div", { class: "error", role: "alert", hidden: "" });
  const close = () => dialog.close();
  const attempt = (work) =>
    busy(
      () => {
        problem.hidden = true;
        return work().then(close);
      },
      (error) => {
        problem.replaceChildren(errorText(error));
        problem.hidden = false;
      },
    );
  const form = h(
    "form",
    { onsubmit: attempt(async () => save(new FormData(form))) },
    content,
    problem,
    h(
      "div",
      { class: "actions" },
      h("button", { class: "primary" }, saveLabel),
      remove && h("button", { type: "button", class: "danger", onclick: attempt(remove.work) }, remove.label),
      h("button", { type: "button", onclick: close }, t("Cancel")),
    ),
  );
  const dialog = h("dialog", { class: "row setting", "aria-label": title }, h("h2", {}, title), form);
  document.body.append(dialog);
  dialog.showModal();
  signal.addEventListener("abort", close);
  return new Promise((resolve) => dialog.addEventListener("close", resolve)).then(() => dialog.remove());
}
