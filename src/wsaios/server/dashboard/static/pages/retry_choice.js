// The dialog for a retry or a replay for which starting over and carrying on could both be wrong.
import { post } from "../lib/api.js";
import { h, refresh } from "../lib/dom.js";
import { t } from "../lib/language.js";
import { hasRole } from "../lib/roles.js";
import { busy, note, openDialog } from "../lib/widgets.js";

/**
 * Ask whether to carry on or to start over, and post the answer to `path` together with `body`.
 *
 * `carryOn` and `startOver` each have the `effect` in words, and are left out if that answer isn't possible.
 * `startOver` also has either the `steps` that start over, or the `options` from which to choose one.
 */
export function askToChoose({ path, body, seen, cause, tenant, carryOn, startOver }, signal) {
  const answerButton = (label, answer) => {
    const onclick = busy(async () => {
      await post(path, { ...body, ...answer() }, { seen });
      dialog.close();
      refresh();
    });
    return h("button", { onclick }, label);
  };
  const options = startOver?.options?.map((name) => h("option", { value: name }, name));
  const select = options && h("select", { "aria-label": t("First step that runs again") }, options);
  const dialog = openDialog(
    t("Carry on or start over?"),
    "narrow",
    signal,
    h("p", {}, cause),
    carryOn && [h("p", {}, carryOn.effect), answerButton(t("Carry on"), () => ({ keep_steps: true }))],
    startOver && [
      h("p", {}, startOver.effect),
      h(
        "div",
        { class: "actions" },
        select,
        answerButton(t("Start over"), () => ({ from_step: select ? select.value : startOver.steps })),
      ),
    ],
    note(t("Tenant: {0}", tenant)),
  );
}

/** Return a button that opens the dialog. `loadChoice` returns its current content. `seen` is as for `request`. */
export function choiceButton(label, loadChoice, seen, signal) {
  if (!hasRole("operator")) return null;
  const onclick = busy(async () => askToChoose({ ...(await loadChoice()), seen }, signal));
  // `update` keeps a button that looks the same, so the attribute tells this one from a plain action.
  return h("button", { onclick, "aria-haspopup": "dialog", "data-seen": seen }, label);
}

export const carryOnEffect = () => t("Carrying on keeps the stored steps, and runs only what is left.");
