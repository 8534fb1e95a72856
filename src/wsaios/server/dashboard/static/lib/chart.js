// Draw line charts as SVG.
import { h, svg } from "./dom.js";
import { clock, number } from "./format.js";
import { card, empty } from "./widgets.js";

const [WIDTH, HEIGHT, LEFT, RIGHT, TOP, BOTTOM] = [520, 170, 54, 512, 10, 146];

/** Return round values that span `low` to `high` in about three steps. */
function ticks(low, high) {
  const rough = (high - low || 3) / 3;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = [1, 2, 5, 10].find((factor) => factor * power >= rough) * power;
  const first = Math.floor(low / step);
  const count = Math.max(Math.ceil(high / step) - first, 1);
  return Array.from({ length: count + 1 }, (_, index) => (first + index) * step);
}

function plot(series, formatX, formatY) {
  const [xs, ys] = [0, 1].map((axis) => series.flatMap(({ points }) => points.map((point) => point[axis])));
  const [first, last] = [Math.min(...xs), Math.max(...xs)];
  const levels = ticks(Math.min(0, ...ys), Math.max(0, ...ys));
  const x = (value) => LEFT + ((value - first) / (last - first || 1)) * (RIGHT - LEFT);
  const y = (value) => BOTTOM - ((value - levels[0]) / (levels.at(-1) - levels[0])) * (BOTTOM - TOP);
  const grid = levels.map((level) => [
    svg("line", { x1: LEFT, x2: RIGHT, y1: y(level), y2: y(level) }),
    svg("text", { x: LEFT - 8, y: y(level) + 4, "text-anchor": "end" }, formatY(level)),
  ]);
  const lines = series.filter(({ points }) => points.length).map(({ state, points }) => {
    const line = points.map(([at, value]) => `${x(at)},${y(value)}`).join(" ");
    const [end, value] = points.at(-1);
    return svg("g", { "data-state": state },
      svg("polygon", { points: `${x(points[0][0])},${y(0)} ${line} ${x(end)},${y(0)}` }),
      svg("polyline", { points: line }),
      svg("circle", { cx: x(end), cy: y(value), r: 3 }));
  });
  return svg("svg", { class: "chart", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, "aria-hidden": "true" }, grid, lines,
    svg("text", { x: LEFT, y: HEIGHT - 5 }, formatX(first)),
    svg("text", { x: RIGHT, y: HEIGHT - 5, "text-anchor": "end" }, formatX(last)));
}

/** Return a card with a line for each {label, state, points}. The state gives the colour; a null value is left out. */
export function chart(title, given, { formatX = clock, formatY = number, otherwise }) {
  const series = given.map((each) => ({ ...each, points: each.points.filter(([, value]) => value != null) }));
  if (series.every(({ points }) => !points.length)) return card(title, empty(otherwise));
  const legend = series.map(({ label, state, points }) =>
    h("span", { "data-state": state }, label, h("b", {}, formatY(points.at(-1)?.[1]))));
  return card(title, h("div", { class: "legend" }, legend), plot(series, formatX, formatY));
}
