// The server's samples of the last hour, for the overview's charts.
import { items } from "./api.js";
import { sum } from "./format.js";

const KEPT_S = 3600;
const SHORTEST_SPAN_S = 60;

export const unsuccessful = (ended) => sum([ended.failed, ended.lost, ended.expired]);

/** Return a function that gives the samples of the last hour. It fetches only those that it does not have yet. */
export function sampleReader() {
  let samples = [];
  return async () => {
    samples.push(...(await items("/activity", { after_s: samples.at(-1)?.at_s })));
    samples = samples.filter((each) => each.at_s > samples.at(-1).at_s - KEPT_S);
    return samples;
  };
}

export const points = (samples, name) => samples.map((sample) => [sample.at_s * 1000, sample[name]]);

/** Return the first and the last time of the charts in ms, so that all have the same axis. */
export const span = (samples) =>
  samples.length
    ? [Math.min(samples[0].at_s, samples.at(-1).at_s - SHORTEST_SPAN_S) * 1000, samples.at(-1).at_s * 1000]
    : null;
