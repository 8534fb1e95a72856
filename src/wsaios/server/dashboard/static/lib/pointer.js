// Keep the item under the pointer in its place, so that a refresh never puts another item's button there.
//
// An item is a row or a card with buttons, and the attribute data-item identifies it. Whatever changes around it, the
// page is scrolled to make up for that before the browser paints.

let pointer = null;
let pinned = null;

function aim() {
  const element = pointer && document.elementFromPoint(pointer.x, pointer.y)?.closest("main [data-item]");
  pinned = element ? { key: element.dataset.item, box: element.getBoundingClientRect() } : null;
}

/** Return whether the pointer is on this item. Such an item must stay in its list. */
export const isPinned = (element) => pinned !== null && element.dataset?.item === pinned.key;

/** Return whether the pointer is on any item. A page must not scroll by itself then. */
export const isPointingAtItem = () => pinned !== null;

/** Move an element's top to this height in the window. Margins make up for what the page cannot scroll. */
function moveTo(element, top) {
  const { style } = element.closest("main");
  const excess = () => element.getBoundingClientRect().top - top;
  const grow = (margin, pixels) => (style[margin] = `${Math.max(0, (parseFloat(style[margin]) || 0) + pixels)}px`);
  if (Math.abs(excess()) < 1) return;
  if (excess() > 0) grow("marginTop", -excess());
  scrollBy(0, excess());
  if (excess() <= -1) grow("marginTop", -excess());
  if (excess() < 1) return;
  const unusedHeight =
    document.documentElement.scrollHeight - scrollY - element.closest("main").getBoundingClientRect().bottom;
  style.marginBottom = `${unusedHeight + excess()}px`;
  scrollBy(0, excess());
}

function restore() {
  const element = pinned && document.querySelector(`main [data-item="${CSS.escape(pinned.key)}"]`);
  if (element) {
    const { top, height } = pinned.box;
    // The next item would take the place of one that has shrunk. The height of a table's row is a minimum.
    if (top + element.offsetHeight <= pointer.y)
      element.style[element.matches("tr") ? "height" : "minHeight"] = `${height}px`;
    moveTo(element, top);
  }
  aim();
}

function follow(event) {
  pointer = { x: event.clientX, y: event.clientY };
  aim();
}

addEventListener("pointermove", follow);
addEventListener("pointerdown", follow);
addEventListener("scroll", aim);
addEventListener("resize", aim);
document.documentElement.addEventListener("mouseleave", () => {
  pointer = null;
  aim();
});
new MutationObserver(restore).observe(document.body, { childList: true, characterData: true, subtree: true });
