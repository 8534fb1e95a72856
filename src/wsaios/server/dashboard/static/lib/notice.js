// Show one error at a time, at the bottom of the window.
import { errorText } from "./messages.js";

const notice = document.getElementById("notice");
let shown = null;

export function showError(error) {
  shown = error;
  notice.replaceChildren(errorText(error));
  notice.hidden = false;
}

/** Hide the notice; with `error`, only if that is the one shown. */
export function hideNotice(error = shown) {
  if (error === shown) notice.hidden = true;
}

notice.addEventListener("click", ({ target }) => target.closest("details") || hideNotice());
