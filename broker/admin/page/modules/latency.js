// The chart of publish latency: p50 and p99 of each level of evidence, over all nodes.

import { get } from "./api.js";
import { Chart, logarithmic } from "./chart.js";
import { byId, el, setText } from "./dom.js";
import * as format from "./format.js";
import { increase, percentile } from "./histogram.js";
import { seesCluster } from "./session.js";

const levels = ["stored:written", "stored:flushed", "replicated:flushed", "replicated:written"];
const stepMinMs = 1500; // a refresh after an action must not add points
const stepMaxMs = 15_000; // a longer step, as after a hidden tab, leaves a gap

const chart = new Chart(byId("latency-chart"), {
  caption: ["Publish latency", el("span.soft", el("i.stroke"), " p50 ", el("i.stroke.dashed"), " p99")],
  series: levels.map((name, color) => ({ name, color })),
  scale: logarithmic,
  tickText: format.latency,
  describe: ([p50, p99]) => `p50 ${format.latency(p50)} · p99 ${format.latency(p99)}`,
  emptyText: "No recent publishes.",
});

/** @type {{at: number, answer: LatencyList} | null} */
let before = null;
let asking = false;

export async function refreshLatency() {
  byId("latency-chart").hidden = !seesCluster();
  if (!seesCluster() || asking || before && performance.now() - before.at < stepMinMs) return;
  asking = true;
  /** @type {LatencyList} */
  const answer = await get("v1/latency").finally(() => { asking = false; });
  const at = performance.now(), last = before;
  before = { at, answer };
  if (last) {
    const usable = at - last.at <= stepMaxMs;
    chart.add({ at, values: levels.map((level) => usable ? percentiles(increase(last.answer, answer, level)) : null) });
  }
  const missing = answer.nodes.filter((n) => n.why).map((n) => n.node);
  byId("latency-note").hidden = missing.length === 0;
  setText(byId("latency-note"), `No latency measurements from ${missing.join(", ")}.`);
}

/** @param {ActivityPoint[]} points have their times from performance.now */
export function fillLatency(points) {
  if (points.length === 0) return;
  chart.fill(points.map(({ at, latency }) =>
    ({ at, values: levels.map((level) => latency?.[level] ? percentiles(latency[level]) : null) })));
}

/** @param {Histogram} histogram */
function percentiles(histogram) {
  const p50 = percentile(histogram, 0.5), p99 = percentile(histogram, 0.99);
  return p50 && p99 ? [p50, p99] : null;
}
