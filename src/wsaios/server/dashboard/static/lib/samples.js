// Sample the scheduler for the overview's charts. The server keeps no time series, so the tab keeps one.
import { get, items } from "./api.js";
import { secondsBetween, sum } from "./format.js";
import { PAUSE_FACTOR, sleep } from "./live.js";

const KEPT_MS = 15 * 60_000;
const LATENCY_WAIT_MS = 200;

export const unsuccessful = (ended) => sum([ended.failed, ended.lost, ended.expired]);

/**
 * Return a function that gives the latest latencies. Finding a tenant's newest tasks can take a scan of the ledger, so
 * it asks only when more have succeeded, pauses after a slow answer, and does not keep the page waiting.
 */
export function latencyMeter() {
  let [latencies, counted, nextMs] = [[], 0, 0];
  async function measure(succeeded) {
    const began = performance.now();
    nextMs = Infinity;
    try {
      const newest = await items("/tasks", { state: "succeeded", limit: Math.min(succeeded, 100) });
      latencies = newest.map((task) => secondsBetween(task.accepted_at, task.ended_at)).sort((a, b) => a - b);
      counted = succeeded;
    } finally {
      nextMs = began + (performance.now() - began) * PAUSE_FACTOR;
    }
  }
  return async (succeeded) => {
    if (succeeded && succeeded !== counted && performance.now() >= nextMs) await Promise.race([measure(succeeded), sleep(LATENCY_WAIT_MS)]);
    return latencies;
  };
}

/** Take one sample, and return the overview with the samples of the last 15 minutes. */
export async function takeSample(signal, meter) {
  const overview = await get("/overview", { size: "false" });
  const at = Date.now();
  const latencies = await meter(overview.ended.succeeded);
  signal.throwIfAborted();
  const quantile = (share) => latencies[Math.ceil(share * latencies.length) - 1] ?? null;
  const samples = JSON.parse(sessionStorage.getItem("wsaios.samples") ?? "[]").filter((each) => each.at > at - KEPT_MS);
  const running = overview.live.running ?? 0;
  samples.push({
    at,
    running,
    waiting: sum(Object.values(overview.live)) - running,
    succeeded: overview.ended.succeeded ?? 0,
    failed: unsuccessful(overview.ended),
    p50: quantile(0.5),
    p95: quantile(0.95),
  });
  sessionStorage.setItem("wsaios.samples", JSON.stringify(samples));
  return { overview, samples };
}

export const levels = (samples, name) => samples.map((sample) => [sample.at, sample[name]]);

/** Return a count's growth per second. Pruning and replays lower a count, and that interval has no rate. */
export const rates = (samples, name) =>
  samples.slice(1).map((sample, index) => {
    const growth = sample[name] - samples[index][name];
    return [sample.at, growth < 0 ? null : (1000 * growth) / (sample.at - samples[index].at)];
  });
