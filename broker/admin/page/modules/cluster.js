// The cluster's health, totals and nodes.

import { Activity } from "./activity.js";
import { byId, el, render, setText } from "./dom.js";
import * as format from "./format.js";
import { percentile } from "./histogram.js";
import { fillLatency } from "./latency.js";
import { nodeBadge } from "./node.js";
import { badge, nodeLink, pairs, queueLink, sentence } from "./parts.js";

const activity = new Activity(byId("depth-chart"), byId("rates-chart"), byId("activity-note"));
let sampledAt = -Infinity;

export async function fillCharts() {
  fillLatency(await activity.fill("v1/activity"));
}

/** @param {Overview} overview */
export function showCluster(overview) {
  showHealth(overview);
  const { depth, unsettled, rates, oldestAgeSeconds, consumers } = overview.totals;
  const { queueCount, uncounted = 0 } = overview;
  const at = performance.now() - overview.ageSeconds * 1000;
  if (at - sampledAt > overview.refreshSeconds * 1000 / 2) { // several answers may come from one sample
    sampledAt = at;
    activity.add(at, uncounted > 0 ? null : { depth, unsettled }, uncounted > 0 ? null : rates);
  }
  /**
   * The totals lack the queues whose leaders do not answer.
   * @type {(text: string) => string}
   */
  const known = (text) => {
    if (uncounted === 0) return text;
    return uncounted === queueCount || text === "0" || text === format.unknown ? "unknown" : "≥ " + text;
  };
  render(byId("totals"), pairs([
    ["Queues", format.count(queueCount)],
    ["Messages", known(format.count(depth))],
    ["In per second", known(format.rate(rates?.in))],
    ["Out per second", known(format.rate(rates?.out))],
    ["Oldest message", known(format.oldest(oldestAgeSeconds))],
    ["Consumers", known(format.count(consumers))],
  ]));
  // A user who may see only some queues gets no nodes.
  for (const id of ["nodes-card", "counters-card"]) byId(id).hidden = overview.nodes.length === 0;
  render(byId("nodes"), overview.nodes.map(nodeItem));
  showCounters(overview.counters);
}

/** @type {(text: string, tone: string) => void} */
function setHealth(text, tone) {
  byId("health").className = "badge " + tone;
  setText(byId("health"), text);
}

export const showUnknownHealth = () => setHealth("No connection", "bad");

/** @param {Overview} overview */
function showHealth({ healthy, counts, problems, problemCount }) {
  const problemText = format.counted(problemCount, "problem");
  if (problemCount === 0) setHealth(healthy ? "Healthy" : "Not healthy", healthy ? "good" : "warn");
  else setHealth(problemText, counts.unavailable > 0 ? "bad" : "warn");
  byId("problems-card").hidden = problemCount === 0;
  render(byId("problems"), problems.map(problemItem));
  render(byId("problems-more"), problemCount > problems.length &&
    [`The first ${problems.length} of ${problemText}. `, el("code", "weida status"), " has more."]);
}

/** @type {Record<string, (name: string) => HTMLElement>} */
const links = { queue: queueLink, node: nodeLink, pool: (name) => el("a", { href: "#/pools" }, name) };

/** @param {Problem} problem */
function problemItem({ object, state, why, remedy }) {
  const [, kind, resource] = /^(queue|node|pool)\/(.+)$/s.exec(object) ?? [];
  const name = kind ? [kind + "/", links[kind](resource)] : object;
  return el("li", { "data-key": object + " " + state },
    el("div.line", badge(state), el("b", name), el("span", sentence(why))),
    remedy && el("small", sentence(remedy)));
}

/** @param {Member} node */
function nodeItem(node) {
  const { reached, replicas, leads, disk } = node.live;
  const facts = [format.counted(replicas, "replica"), "leads " + format.counted(leads, "group")];
  if (disk?.totalBytes) facts.push(format.bytes(disk.freeBytes) + " free");
  return el("li.line", { "data-key": node.metadata.uid },
    el("b", nodeLink(node.metadata.name)), el("span.soft", node.spec.address), nodeBadge(node),
    el("span.soft.end", reached ? facts.join(" · ") : "It did not answer."));
}

/** @param {Counters} c */
function showCounters(c) {
  /** @type {(prefix: string, counts: Record<string, number> | null) => string[][]} */
  const byName = (prefix, counts) =>
    Object.entries(counts ?? {}).map(([name, n]) => [prefix + name, format.count(n)]);
  render(byId("counters"), pairs([
    ["Open connections", format.count(c.connections)],
    ...byName("Published, ", c.published),
    ["Indeterminate", format.count(c.indeterminate)],
    ["Delivered", format.count(c.delivered)],
    ["Settled", format.count(c.settled)],
    ["Flush rounds", format.count(c.flushRounds)],
    ["Flush time, p99", format.latency(percentile(c.flushSeconds, 0.99))],
    ...byName("Refused, ", c.refusals),
  ]));
}
