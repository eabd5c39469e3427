// The view of one node. It shows what the cluster's overview has, and reads nothing itself.

import { byId, el, render, setText } from "./dom.js";
import * as format from "./format.js";
import { badge, pairs, sentence, toneOf } from "./parts.js";

/** A resource is shown as short from this share of its limit on. */
const shortShare = 0.9;

/** @param {Member} node */
export function nodeBadge({ status, live }) {
  const state = status.state.toLowerCase();
  if (!live.reached) return badge(state === "joining" ? state : "unreachable");
  if (live.disk && live.disk.state !== "ok") return badge("disk " + live.disk.state);
  return state === "member" ? badge("up", "good") : badge(state, "soft");
}

/** @type {(used: number, limit: number, text: (n: number) => string) => HTMLElement} */
const share = (used, limit, text) =>
  el(used >= shortShare * limit ? "span.warn" : "span", `${text(used)} of ${text(limit)}`);

/** @param {MemoryPool} pool */
const poolText = ({ used, limit, waiting, full }) =>
  [share(used, limit, format.bytes), full && [" ", badge(`full, ${format.count(waiting)} waiting`, "warn")]];

/**
 * @param {string | null} name is null if no node is in view
 * @param {Overview | null} overview is null before the first one
 */
export function show(name, overview) {
  const node = overview?.nodes.find(({ metadata }) => metadata.name === name);
  setText(byId("node-title"), name);
  render(byId("node-health"), node && nodeBadge(node));
  byId("node-body").hidden = !node;
  const absent = overview?.nodes.length ? "There is no node with this name." :
    "You need the role admin or viewer to see nodes.";
  render(byId("node-notices"), overview && !node && el("p.notice.warn", absent),
    overview?.problems.filter(({ object }) => object === "node/" + name).map(({ state, why, remedy }) =>
      el("p.notice." + toneOf(state), sentence(why), " ", remedy && sentence(remedy))));
  if (node) showFacts(node);
}

/** @param {Member} node */
function showFacts({ spec, status, live }) {
  const { reached, build, memory, process, disk } = live, sizes = disk?.totalBytes ? disk : null;
  render(byId("node-totals"), pairs([
    ["Replicas", format.count(reached ? live.replicas : null)],
    ["Groups led", format.count(reached ? live.leads : null)],
    ["Memory", format.bytes(process?.residentBytes)],
    ["Descriptors", format.count(process?.descriptors)],
    ["Free disk", format.bytes(sizes?.freeBytes)],
    ["Running for", format.age(process?.uptimeSeconds)],
  ]));
  render(byId("node-facts"), pairs([
    ["Release", build?.version || format.unknown],
    ["Commit", build?.commit || format.unknown],
    ["Go", build?.go || format.unknown],
    ["Address", spec.address || format.unknown],
    status.zone ? ["Zone", status.zone] : false,
    ["In the control group", status.voter ? "voter" : "learner"],
    ["Key", el("code", spec.fingerprint)],
  ]));
  render(byId("node-resources"), pairs([
    ["Memory budget", format.bytes(memory?.budget)],
    ["Incoming messages", memory ? poolText(memory.incoming) : format.unknown],
    ["Outgoing messages", memory ? poolText(memory.outgoing) : format.unknown],
    ["Open descriptors", process ? share(process.descriptors, process.descriptorLimit, format.count) : format.unknown],
    ["Disk", disk?.state ?? format.unknown],
    ["Disk in use", sizes ? share(sizes.totalBytes - sizes.freeBytes, sizes.totalBytes, format.bytes) : format.unknown],
    ["Disk reserve", format.bytes(sizes?.reserveBytes)],
  ]));
}
