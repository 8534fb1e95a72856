// The timeline of a transcript: one row for each entry, with a bar for its time.
import { h } from "../../lib/dom.js";
import { duration, sum } from "../../lib/format.js";
import { costOf, kindName, stateOf } from "./entries.js";

const WAITS = new Set(["approval", "wait_for", "sleep", "undo"]);
const MIN_PAUSE_MS = 1000;

/** Return the periods in which none of these intervals is open. They must be in order of their start. */
function pausesBetween(intervals, start, end) {
  const pauses = [];
  let busyUntil = start;
  for (const interval of [...intervals, { start: end, end }]) {
    if (interval.start > busyUntil) pauses.push({ start: busyUntil, length: interval.start - busyUntil });
    busyUntil = Math.max(busyUntil, interval.end);
  }
  return pauses;
}

/**
 * Return the place of each entry's bar, as shares of the width. An open entry lasts until `now`.
 * Long pauses are drawn shorter, since a day's wait for an approval would leave no room for the other bars.
 */
export function placeBars(entries, now) {
  const intervals = entries.map((entry) => {
    const start = Date.parse(entry.started_at);
    const end = Math.max(start, entry.ended_at ? Date.parse(entry.ended_at) : now);
    return { start, end, isWait: WAITS.has(entry.kind) };
  });
  const start = intervals[0].start;
  const end = intervals.reduce((latest, interval) => Math.max(latest, interval.end), start);
  const work = intervals.filter((interval) => !interval.isWait);
  const pauses = pausesBetween(work, start, end);
  const busyMs = end - start - sum(pauses.map((pause) => pause.length));
  const longestMs = Math.max(MIN_PAUSE_MS, busyMs / 4);
  const shortened = pauses.filter((pause) => pause.length > longestMs);
  const cutBefore = (at, pause) =>
    Math.min(Math.max(at - pause.start, 0), pause.length) * (1 - longestMs / pause.length);
  const offset = (at) => at - start - sum(shortened.map((pause) => cutBefore(at, pause)));
  const share = (at) => offset(at) / Math.max(offset(end), 1);
  const bars = intervals.map((interval) => ({
    left: share(interval.start),
    width: share(interval.end) - share(interval.start),
  }));
  return { bars, seconds: (end - start) / 1000, isShortened: shortened.length > 0 };
}

/** Return an entry's row, and the function that moves its bar. */
export function timelineRow(entry, onclick) {
  const bar = h("span");
  const element = h(
    "button",
    {
      onclick,
      title: `${kindName(entry.kind)}: ${entry.label}`,
      "data-kind": entry.kind,
      "data-state": stateOf(entry),
    },
    h("span", { class: "label" }, entry.kind === "approval" && h("small", {}, kindName(entry.kind), " "), entry.label),
    h("span", { class: "track" }, bar),
    h("span", { class: "number" }, entry.duration_s === null ? "…" : duration(entry.duration_s)),
    h("span", { class: "number" }, costOf(entry)),
  );
  function place({ left, width }) {
    // Even the last, shortest bar stays in view.
    bar.style.left = `min(${100 * left}%, 100% - 3px)`;
    bar.style.width = `${100 * width}%`;
  }
  return { element, place };
}
