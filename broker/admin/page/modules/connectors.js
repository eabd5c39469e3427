// The view of the connectors.

import { byId, el } from "./dom.js";
import * as format from "./format.js";
import { badge, pairs, queueLink, sentence } from "./parts.js";
import { ResourceList } from "./resourcelist.js";

/** @param {Connector} connector */
function row({ metadata, spec, status, activity }) {
  const other = el("span", spec.protocol, " ", el("code", spec.address));
  const own = spec.queue ? ["queue ", queueLink(spec.queue)] : ["exchange ", el("code", spec.exchange)];
  const [from, to] = spec.direction === "source" ? [other, own] : [own, other];
  const problems = activity?.reason ? [activity] : status.conditions ?? [];
  const policy = Object.entries(spec.policy ?? {}).map(([key, value]) => `${key}: ${value}`);
  return [
    el("div.line", el("b", metadata.name), badge((activity?.phase ?? status.phase).toLowerCase()),
      el("span.end", from, " → ", to)),
    el("dl.across", pairs([
      ["Direction", spec.direction], ["Evidence", activity?.evidence || spec.evidence], ["Accepted loss", spec.loss],
      ...spec.routingKey ? [["Routing key", spec.routingKey]] : [],
      ...activity ? [
        ["Node", activity.node],
        ["Moved", `${format.counted(activity.messages, "message")}, ${format.bytes(activity.bytes)}`],
        ["Rejected", format.count(activity.rejected)], ["Duplicates", format.count(activity.duplicates)],
      ] : [],
    ])),
    policy.length > 0 && el("small", policy.join(" · ")),
    activity?.basis && el("small", sentence(activity.basis)),
    problems.map(({ reason, message }) => el("p.notice.warn", el("b", reason + ": "), sentence(message))),
  ];
}

const list = new ResourceList({
  container: byId("connectors-list"), search: byId("connectors-search", HTMLInputElement), plural: "connectors",
  live: true, emptyText: "There are no connectors. Declare one in a manifest, and apply it with weida apply.", row,
});

/** @param {() => void} action is called when the user asks for another page */
export function onChange(action) {
  list.changed = action;
}

/** @param {() => boolean} current */
export const refresh = (current) => list.refresh(current);
