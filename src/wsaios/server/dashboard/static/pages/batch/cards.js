// The cards of a batch's page that say what it asks, how it runs and why it does not.

import { h } from "../../lib/dom.js";
import { duration, number, pairs, percent, shortened, text } from "../../lib/format.js";
import { t } from "../../lib/language.js";
import { serverText, waitText } from "../../lib/messages.js";
import { hasRole } from "../../lib/roles.js";
import { currencyOf, money } from "../../lib/usage.js";
import { bar, card, facts, link, note, table } from "../../lib/widgets.js";
import { raiseCapsForm, savedCapWarning } from "./caps.js";
import { countLabel, hasParts, rowTitle } from "./parts.js";
import { readRowId } from "./rows.js";

export const GROUPED_ERRORS = 500;
const SHOWN_CAUSES = 20;

const attention = (title, ...content) => h("section", { class: "card attention" }, h("h2", {}, title), content);
const exactPercent = (share) => `${number(share * 100)}%`;

const stopReasons = () => ({
  cap: t("It has reached its cap. Raise the cap to go on; finished rows are not paid for again."),
  cap_above: t("The work that started it has reached its cap."),
  uncounted: t("The provider reports no usage, so the cap cannot be applied."),
  outage: t("The provider was down for too long."),
  account: t("Every call fails because of a setting or the account."),
  refused: t("The provider refused all of the first rows for the same reason."),
  attachment: t("The provider refuses these attachments."),
  unusable: t("None of the first rows gave a usable answer."),
  failing: t("The provider now fails a request that had succeeded."),
  reuse: t("The answers of earlier batches could not be read."),
  provider_batch: t("The provider's batch API cannot be used."),
  not_online: t("The time limit needs direct calls."),
  not_found: t("The provider's batch cannot be found."),
  cheap_model: t("The cheap model cannot be used."),
});

const stopReasonsOfParts = () => ({
  ...stopReasons(),
  cap: t("It has reached its cap. Raise the cap to go on; finished parts are not paid for again."),
  refused: t("The provider refused all of the first parts for the same reason."),
  unusable: t("None of the first parts gave a usable answer."),
});

/** Return whether a batch has paused at its own cap, so that it can go on only under a higher one. */
export const isAtCap = (batch) => batch.stopped?.reason === "cap" && !batch.finished;

/** Return why a batch has stopped, or what its `hold` says that it waits for; nothing if it simply runs. */
export function statusCard(batch, hold, { capControl = raiseCapsForm } = {}) {
  if (batch.stopped) {
    const { reason, message } = batch.stopped;
    const reasons = hasParts(batch) ? stopReasonsOfParts() : stopReasons();
    const raisable = hasRole("operator") && isAtCap(batch);
    return attention(
      t("Why it stopped"),
      h("p", {}, reasons[reason]),
      // The form has the amounts of a cap's message already, with their currency.
      !raisable && h("pre", {}, serverText(message)),
      isAtCap(batch) && savedCapWarning(batch.id, batch.done),
      raisable && capControl(batch, currencyOf(batch.handler)),
    );
  }
  if (!hold || batch.paused) return null;
  if (hold.outage) {
    const timeout = duration(batch.definition.outage_timeout_s);
    const words = hasParts(batch)
      ? t("The provider is down. The parts are held for up to {0}, and go on when it answers.", timeout)
      : t("The provider is down. The rows are held for up to {0}, and go on when it answers.", timeout);
    return attention(t("Why it waits"), h("p", {}, words), h("pre", {}, serverText(hold.outage)));
  }
  if (hold.batch_api_error) {
    const words = t("A request to the provider's batch API has failed. The scheduler keeps trying.");
    return attention(t("Why it waits"), h("p", {}, words), h("pre", {}, serverText(hold.batch_api_error)));
  }
  if (hold.retry) {
    const title = hasParts(batch) ? t("Some parts will be retried") : t("Some rows will be retried");
    return attention(title, h("pre", {}, serverText(hold.retry)));
  }
  return (
    hold.waiting &&
    hold.waiting.waits_for !== "nothing" &&
    attention(t("Why it waits"), h("p", {}, waitText(hold.waiting)))
  );
}

/** Return what a batch asks. The server leaves it out for a viewer. */
export function templateCard({ definition, model_versions: versions = [] }) {
  const { prompt, system, schema, fields, labels, params, then_prompts } = definition;
  const parts = [
    [t("Prompt template"), prompt],
    [t("System text"), system],
    ...Object.entries(then_prompts).map(([handler, template]) => [t("Template for {0}", handler), template]),
    [
      definition.multi_label ? t("Labels (any number)") : t("Labels"),
      labels &&
        Object.entries(labels)
          .map((pair) => pair.filter(Boolean).join(": "))
          .join("\n"),
    ],
    fields ? [t("Fields"), fields.join("\n")] : [t("Schema"), schema && text(schema)],
    [t("Parameters"), pairs(params)],
    [
      t("Model versions"),
      versions.map((each) => `${each.version}: ${t("{0} to {1}", each.first_day, each.last_day)}`).join("\n"),
    ],
  ].filter(([, value]) => value);
  return (
    parts.length > 0 &&
    card(
      null,
      h(
        "div",
        { class: "template" },
        parts.map(([label, value]) => h("div", {}, h("h3", {}, label), h("pre", {}, value))),
      ),
    )
  );
}

function cascadeStatus({ cascade, rows }) {
  const { phase, cheap_model: cheap } = cascade;
  if (cascade.abandoned) {
    const format = (reason) => t("{0} was dropped, because {1}.", cheap, reason);
    return serverText(cascade.abandoned, { cause: t("it cannot be used"), format });
  }
  if (cascade.kept) {
    return t(
      "With a confidence of {0}, at least {1} of all answers equal those of the main model.",
      exactPercent(cascade.confidence),
      exactPercent(cascade.agreement),
    );
  }
  if (phase === "decided") return t("No answer of {0} was kept.", cheap);
  if (phase === "learning") return t("A classifier is learning from the answers of the main model.");
  if (phase === "sampling") return t("The two models are being compared on a random sample.");
  return t(
    "{0} has answered {1} of {2} rows. No row finishes until the models have been compared.",
    cheap,
    number(cascade.asked),
    number(rows),
  );
}

const recallNote = ([label, share]) =>
  note(t("At least {0} of the rows that the main model would call {1} have that label.", exactPercent(share), label));

function rareLabelNote(labels) {
  const named = labels.slice(0, 3).map(({ label, rows }) => `${label} (${number(rows)})`);
  return note(
    t(
      "Up to {0} rows may be missing from a rare label: {1}. To prevent that, run the file again with {2} under “{3}”.",
      number(labels[0].missing),
      [...named, ...(labels.length > named.length ? ["…"] : [])].join(", "),
      `${labels[0].label}=0.9`,
      t("Recall of rare labels"),
    ),
  );
}

export function cascadeCard(batch) {
  const { cascade, rows } = batch;
  if (!cascade) return null;
  const amount = (cost) => cost !== null && money(cost, cascade.usd ? "USD" : currencyOf(batch.handler));
  const status =
    batch.finished && !cascade.asked ? t("No answer of {0} was kept.", cascade.cheap_model) : cascadeStatus(batch);
  return card(
    t("Cheap model: {0}", cascade.cheap_model),
    facts(
      [t("Answers kept"), `${number(cascade.kept)} / ${number(rows)} (${percent(cascade.kept / rows)})`],
      [t("Training rows"), cascade.trained > 0 && number(cascade.trained)],
      [
        t("Agreement in the sample"),
        cascade.sampled > 0 &&
          `${number(cascade.agreed)} / ${number(cascade.sampled)} (${percent(cascade.agreed / cascade.sampled)})`,
      ],
      [t("Its cost"), amount(cascade.cheap_cost)],
      [
        cascade.saved < 0 ? t("Extra cost (estimated)") : t("Saved (estimated)"),
        cascade.phase === "decided" && cascade.saved !== null && amount(Math.abs(cascade.saved)),
      ],
    ),
    note(status),
    cascade.kept > 0 && Object.entries(cascade.recall).map(recallNote),
    cascade.rare_labels.length > 0 && rareLabelNote(cascade.rare_labels),
  );
}

/** The label and the colour of each state that a provider's batch can have. */
const providerStates = () =>
  new Map(
    [
      [["preparing", "unconfirmed"], t("uploading"), "pending"],
      [["validating"], t("validating"), "pending"],
      [["in_progress"], t("running"), "running"],
      [["finalizing"], t("finishing"), "running"],
      [["completed", "ended"], t("finished"), "succeeded"],
      [["cancelling", "canceling"], t("cancelling"), "waiting"],
    ].flatMap(([states, ...shown]) => states.map((state) => [state, shown])),
  );

export function providerCard(batch) {
  const { provider_batches: batches, definition } = batch;
  if (!definition.provider_batch && !batches.length) return null;
  const state = (each) => {
    const [label, colour] = providerStates().get(each.state) ?? [t(each.state), each.state];
    return h("span", { class: "badge", "data-state": colour, title: each.state }, label);
  };
  return card(
    t("Batches at the provider"),
    table(
      batches,
      [
        ["ID", (each) => each.id || "–", "id"],
        [t("State"), state],
        [t("Progress"), (each) => bar({ running: each.done }, each.rows), "wide"],
        [countLabel(batch), (each) => `${number(each.done)} / ${number(each.rows)}`, "number"],
      ],
      note(
        hasParts(batch)
          ? t("No parts have been sent to the provider's batch API.")
          : t("No rows have been sent to the provider's batch API."),
      ),
    ),
    definition.finish_within_s &&
      note(
        hasParts(batch)
          ? t("Parts are sent directly if that is needed to finish within {0}.", duration(definition.finish_within_s))
          : t("Rows are sent directly if that is needed to finish within {0}.", duration(definition.finish_within_s)),
      ),
  );
}

/**
 * Group tasks by their error, largest group first.
 * Messages that differ only in numbers or ids are one cause, unless those are HTTP statuses.
 */
function causes(tasks) {
  const groups = new Map();
  for (const task of tasks) {
    const message = task.failure ? `${task.failure.kind}: ${task.failure.message}` : task.reason || t(task.state);
    const cause = message.replace(/[\w-]*\d[\w-]*/g, (word) =>
      /^[45]\d\d$/.test(word) && /HTTP|status|code/i.test(message) ? word : "#",
    );
    if (!groups.has(cause)) groups.set(cause, { message, example: task, count: 0 });
    groups.get(cause).count += 1;
  }
  return [...groups.values()].sort((a, b) => b.count - a.count);
}

/** Return the number of these failed tasks, and their most frequent causes, each with the id of an example's row. */
export async function groupErrors(batch, tasks) {
  const withRowId = async (group) => ({ ...group, rowId: await readRowId(batch, group.example) });
  return { count: tasks.length, groups: await Promise.all(causes(tasks).slice(0, SHOWN_CAUSES).map(withRowId)) };
}

export const errorsCard = (batch, { count, groups }, total) =>
  card(
    t("Errors by cause"),
    table(groups, [
      [countLabel(batch), (group) => number(group.count), "number"],
      [t("Error"), (group) => serverText(group.message, { format: shortened }), "text"],
      [t("Example"), ({ example, rowId }) => link("tasks", example.id, rowTitle(batch, rowId))],
    ]),
    count === GROUPED_ERRORS &&
      note(
        hasParts(batch)
          ? t("Counted over the last {0} of {1} failed parts.", number(count), number(total))
          : t("Counted over the last {0} of {1} failed rows.", number(count), number(total)),
      ),
  );
