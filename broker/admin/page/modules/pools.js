// The view of the pools.

import { byId, el } from "./dom.js";
import * as format from "./format.js";
import { badge, pairs, sentence } from "./parts.js";
import { depthOf } from "./queuefacts.js";
import { ResourceList } from "./resourcelist.js";

/** @param {Pool} pool */
function row({ metadata, spec, status, live }) {
  const unserved = live ? live.trouble : status.phase === "Ready" || status.phase === "Degraded";
  return [
    el("div.line", el("b", metadata.name), badge(unserved ? "unavailable" : status.phase.toLowerCase())),
    el("dl.across", pairs([
      ["Storage", `${format.counted(spec.replicas, "replica")}, ${spec.durability}`],
      ["Leader", status.leader || format.unknown],
      ["Queues", format.count(status.queues)],
      ["Messages", format.count(live && depthOf(live))],
      ["On the leader's disk", format.bytes(live?.diskBytes)],
    ])),
    status.conditions?.map(({ message }) => el("small", sentence(message))),
  ];
}

const list = new ResourceList({
  container: byId("pools-list"), search: byId("pools-search", HTMLInputElement), plural: "pools", live: true,
  emptyText: "There are no pools. Each queue has a consensus group of its own.", row,
});

/** @param {() => void} action is called when the user asks for another page */
export function onChange(action) {
  list.changed = action;
}

/** @param {() => boolean} current */
export const refresh = (current) => list.refresh(current);
