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

/** Split a line wherever it has no value. */
function stretches(points) {
  const found = [[]];
  for (const point of points) {
    if (point[1] == null) found.push([]);
    else found.at(-1).push(point);
  }
  return found.filter((each) => each.length);
}

function plot(series, formatX, formatY, span) {
  const [xs, ys] = [0, 1].map((axis) => series.flatMap(({ points }) => points.map((point) => point[axis] ?? 0)));
  const [first, last] = span ?? [Math.min(...xs), Math.max(...xs)];
  const levels = ticks(Math.min(0, ...ys), Math.max(0, ...ys));
  const x = (value) => LEFT + ((value - first) / (last - first || 1)) * (RIGHT - LEFT);
  const y = (value) => BOTTOM - ((value - levels[0]) / (levels.at(-1) - levels[0])) * (BOTTOM - TOP);
  const grid = levels.map((level) => [
    svg("line", { x1: LEFT, x2: RIGHT, y1: y(level), y2: y(level) }),
    svg("text", { x: LEFT - 8, y: y(level) + 4, "text-anchor": "end" }, formatY(level)),
  ]);
  const stretch = (points) => {
    const line = points.map(([at, value]) => `${x(at)},${y(value)}`).join(" ");
    const [end, value] = points.at(-1);
    return [
      svg("polygon", { points: `${x(points[0][0])},${y(0)} ${line} ${x(end)},${y(0)}` }),
      svg("polyline", { points: line }),
      (points.length === 1 || end === last) && svg("circle", { cx: x(end), cy: y(value), r: end === last ? 3 : 2 }),
    ];
  };
  const lines = series.map(({ state, points }) => svg("g", { "data-state": state }, stretches(points).map(stretch)));
  return svg(
    "svg",
    { class: "chart", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, "aria-hidden": "true" },
    grid,
    lines,
    svg("text", { x: LEFT, y: HEIGHT - 5 }, formatX(first)),
    svg("text", { x: RIGHT, y: HEIGHT - 5, "text-anchor": "end" }, formatX(last)),
  );
}

/** Return a card with a line for each {label, state, points}. The state gives the colour; a null value leaves a gap. */
export function chart(title, series, { formatX = clock, formatY = number, span, otherwise }) {
  if (series.every(({ points }) => !stretches(points).length)) return card(title, empty(otherwise));
  const legend = series.map(({ label, state, points }) =>
    h("span", { "data-state": state }, label, h("b", {}, formatY(points.at(-1)?.[1]))),
  );
  return card(title, h("div", { class: "legend" }, legend), plot(series, formatX, formatY, span));
}
