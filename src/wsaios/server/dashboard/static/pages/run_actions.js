// The buttons of a workflow run, and the names of its versions. Only what the scheduler would accept is offered.

import { get } from "../lib/api.js";
import { number } from "../lib/format.js";
import { t } from "../lib/language.js";
import { hasRole } from "../lib/roles.js";
import { action, cancelButton, controls, withTenant } from "../lib/widgets.js";

const HASH_LENGTH = 12;

/** Return a run's workflow with its versions, or null if it is not published. */
export const publishedWorkflow = (run) =>
  get(`/workflows/${encodeURIComponent(run.workflow)}`).catch((error) => {
    if (error.status === 404) return null;
    throw error;
  });

/** Return the start of the hash of a run's version, after its number if one of these workflows has it. */
export function versionText(run, workflows) {
  const hash = run.version.slice(0, HASH_LENGTH);
  const published = workflows.flatMap(({ versions }) => versions).find(({ version }) => version === run.version);
  return published ? `v${published.number} (${hash})` : hash;
}

function stepsLeftText(steps) {
  const left = steps.filter((step) => step.state !== "succeeded" && step.state !== "skipped");
  return t("Steps that have not succeeded: {0}.", number(left.length));
}

function retryQuestion(run, steps, { restarted, repeated = [] }) {
  const others = repeated.filter((step) => !restarted.includes(step));
  const sentences = [stepsLeftText(steps)];
  if (others.length > 0) sentences.push(t("These steps have succeeded, but will run again: {0}.", others.join(", ")));
  if (restarted.length > 0) {
    const functions = restarted.join(", ");
    sentences.push(t("The stored steps of {0} will run again, with new idempotency keys. Retry?", functions));
  } else sentences.push(t("Retry this run?"));
  return withTenant(sentences.join(" "), run.tenant);
}

async function retryButtons(run, steps, latest, plainLabel, keepLabel) {
  const path = `/runs/${run.id}/retry`;
  const { plain, keep_steps } = await get(path, { latest });
  const button = (label, preview, body) => action(label, path, { body, question: retryQuestion(run, steps, preview) });
  const keepsMore = keep_steps?.continued.length > 0 || keep_steps?.partly_kept?.length > 0;
  return [
    keepsMore && button(keepLabel, keep_steps, { latest, keep_steps: true }),
    plain && button(plainLabel, plain, { latest }),
  ];
}

export async function runActions(run, steps, workflow) {
  const path = `/runs/${run.id}`;
  if (run.state === "cancelling" || run.state === "succeeded") return null;
  // At a cap, the run is resumed by raising that cap.
  if (!run.ended_at && run.stopped) return cancelButton(path);
  if (!run.ended_at) return controls(path, run.state === "paused", run.tenant, stepsLeftText(steps));
  if (!hasRole("operator")) return null;
  const buttons = await retryButtons(run, steps, false, t("Retry"), t("Retry, keeping stored steps"));
  const latest = workflow?.versions.findLast((version) => version.number in workflow.route);
  if (!latest || latest.version === run.version) return buttons;
  const labels = [t("Retry on the latest version"), t("Retry on the latest version, keeping stored steps")];
  return [...buttons, ...(await retryButtons(run, steps, true, ...labels))];
}
