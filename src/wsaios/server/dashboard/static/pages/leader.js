// Say on every page that this service does not lead its ledger, and what that rules out.
import { get } from "../lib/api.js";
import { h, update } from "../lib/dom.js";
import { t } from "../lib/language.js";
import { poll } from "../lib/live.js";

function state({ kind, name, pid }) {
  if (kind === "none") return t("No scheduler is running. Submitted work waits, and the gateway is unavailable.");
  if (kind === "scheduler")
    return t("{0} (pid {1}) runs the tasks, so only its handlers and models can run.", name, pid);
  return t("{0} (pid {1}) has the ledger. You can follow and control work, but not start any.", name, pid);
}

const outlook = (leader) =>
  leader.takes_over
    ? t("This service takes over when the ledger is free.")
    : t("This service won't take over, but leads if you restart it while the ledger is free.");

/** Keep the notice in `banner` current. It stays empty while this service leads. */
export const watchLeader = (banner, signal) =>
  poll(signal, async () => {
    const leader = await get("/leader");
    if (signal.aborted) return;
    update(banner, leader.kind !== "self" && h("p", {}, state(leader), " ", outlook(leader)));
  }).catch((error) => {
    if (error.status !== 401 && error.status !== 403) throw error;
  });
