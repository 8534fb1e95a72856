// Show one error at a time, at the bottom of the window.
import { errorText } from "./messages.js";

const REMARK_MS = 20_000;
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

/** Show a remark that outlasts the redrawing of the page. */
export function showRemark(message) {
  const remark = { message, isRemark: true };
  showError(remark);
  setTimeout(() => hideNotice(remark), REMARK_MS);
}

export const hideError = () => shown?.isRemark || hideNotice();

notice.addEventListener("click", ({ target }) => target.closest("details") || hideNotice());
