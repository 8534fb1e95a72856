// Show one error at a time, at the bottom of the window.

const notice = document.getElementById("notice");
let shown = null;

export function showError(error) {
  shown = error;
  notice.textContent = error.message;
  notice.hidden = false;
}

/** Hide the notice; with `error`, only if that is the one shown. */
export function hideNotice(error = shown) {
  if (error === shown) notice.hidden = true;
}

notice.addEventListener("click", () => hideNotice());
