// Draw the steps of a workflow or a run as a graph, and those of a run as a timeline.
import { h, svg } from "./dom.js";
import { clock, duration, shortened } from "./format.js";
import { t } from "./language.js";

const [WIDTH, HEIGHT, COLUMN, ROW] = [160, 52, 204, 68];

/** Put each step one column after its last dependency. The API lists a step after its dependencies. */
function places(steps) {
  const found = new Map();
  const heights = [];
  for (const step of steps) {
    const column = Math.max(-1, ...step.depends_on.map((id) => found.get(id).column)) + 1;
    heights[column] = (heights[column] ?? 0) + 1;
    found.set(step.id, { column, x: 1 + column * COLUMN, y: 1 + (heights[column] - 1) * ROW });
  }
  return {
    found,
    width: (heights.length - 1) * COLUMN + WIDTH + 2,
    height: (Math.max(...heights) - 1) * ROW + HEIGHT + 2,
  };
}

// Beside the word "failed", a count of all finished rows would read as if all had failed.
const rowsInState = (step) => (step.state === "failed" ? step.failed : step.done - step.cancelled);

/** Say what a step does. */
export function workText({ event, does }) {
  if (event) return t("waits for {0}", event);
  const [, kind, name] = /^(command|workflow|waits for) (.*)$/s.exec(does) ?? [];
  if (!kind) return does;
  return { command: t("command {0}", name), workflow: t("workflow {0}", name), "waits for": t("waits for {0}", name) }[
    kind
  ];
}

/** Say what a step of a definition does. */
function definedWorkText({ handler, model, http, command, workflow, wait_for }) {
  if (command) return t("command {0}", command[0]);
  if (workflow) return t("workflow {0}", workflow);
  if (http) return http.url ? `http ${http.url}` : "http";
  return handler ?? model ?? t("waits for {0}", wait_for.event);
}

/** Return the steps of a definition for `graph`, each after its dependencies. They have no state. */
export function definedSteps(definition) {
  const steps = definition.steps.map((step) => ({ depends_on: [], ...step, does: definedWorkText(step) }));
  const dependents = new Map(steps.map((step) => [step.id, []]));
  for (const step of steps) for (const id of step.depends_on) dependents.get(id).push(step);
  const unmet = new Map(steps.map((step) => [step, step.depends_on.length]));
  const ordered = steps.filter((step) => !step.depends_on.length);
  // The loop also visits the steps that it appends.
  for (const step of ordered) {
    for (const dependent of dependents.get(step.id)) {
      unmet.set(dependent, unmet.get(dependent) - 1);
      if (!unmet.get(dependent)) ordered.push(dependent);
    }
  }
  return ordered;
}

const stateText = (step) => [t(step.state), step.items !== null && ` ${rowsInState(step)}/${step.items}`];

/** Draw the steps. Each links to the address that `addressOf` returns for it, if there is one. */
export function graph(steps, addressOf = () => null) {
  const { found, width, height } = places(steps);
  const edges = steps.map((step) =>
    step.depends_on.map((id) => {
      const [from, to] = [found.get(id), found.get(step.id)];
      const [x, y, endY] = [from.x + WIDTH, from.y + HEIGHT / 2, to.y + HEIGHT / 2];
      return svg("path", { d: `M${x},${y} C${x + 24},${y} ${to.x - 24},${endY} ${to.x},${endY} m-6,-4 l6,4 l-6,4` });
    }),
  );
  const nodes = steps.map((step) => {
    const { x, y } = found.get(step.id);
    const href = addressOf(step);
    return svg(
      href ? "a" : "g",
      { href, "data-state": step.state ?? "", transform: `translate(${x} ${y})` },
      svg("title", {}, `${step.id}: ${workText(step)}`),
      svg("rect", { width: WIDTH, height: HEIGHT, rx: 8 }),
      svg("text", { x: 12, y: 22 }, shortened(step.id, 18)),
      svg("text", { x: 12, y: 40, class: "state" }, step.state ? stateText(step) : shortened(step.does, 22)),
    );
  });
  return h("div", { class: "scroll" }, svg("svg", { class: "graph", width, height }, edges, nodes));
}

export function timeline(run, steps) {
  const time = (at) => (at ? Date.parse(at) : Date.now());
  const start = time(run.created_at);
  const share = (ms) => `${(100 * ms) / Math.max(time(run.ended_at) - start, 1)}%`;
  const marks = [0, 0.25, 0.5, 0.75, 1].map((part) =>
    h("span", {}, part ? `+${duration((part * (time(run.ended_at) - start)) / 1000)}` : clock(start)),
  );
  return h(
    "div",
    { class: "timeline" },
    h("span"),
    h("div", { class: "axis" }, marks),
    h("span"),
    steps.map((step) => {
      const ms = Math.max(time(step.ended_at ?? run.ended_at) - time(step.began_at), 0);
      const style = { left: share(time(step.began_at) - start), width: share(ms) };
      return [
        h("span", {}, step.id),
        h("div", { class: "track" }, step.began_at && h("span", { "data-state": step.state, style })),
        h("span", { class: "number" }, duration(step.began_at && ms / 1000)),
      ];
    }),
  );
}
