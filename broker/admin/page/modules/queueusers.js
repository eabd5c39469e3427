// The tables of a queue's subscriptions and producer ids.

import { get, queuePath, Refusal } from "./api.js";
import { byId, el, render } from "./dom.js";
import * as format from "./format.js";
import { closeButton } from "./levers.js";
import { badge, table } from "./parts.js";
import { may, seesCluster } from "./session.js";

const listMax = 50;

/** @typedef {import("./parts.js").Column<QueueUser>} Column */

/** @type {Column} */
const client = ["Client", (u) => el("div.clip", { title: u.client }, u.client || format.unknown), ".minor"];
/** @type {Column} */
const activity = ["Last activity", (u) => u.lastActivity ? format.age(u.idleSeconds) + " ago" : format.unknown, ".n"];

/** @param {QueueUser} subscription */
function subscriptionState({ id, active, attached }) {
  if (id.startsWith("~lease-")) return badge("leases", "good"); // it holds what one client has received by polling
  return active ? badge("active", "good") : badge(attached ? "standby" : "detached", "soft");
}

/** @type {{id: string, route: "subscriptions" | "producers", empty: string, columns: Column[]}[]} */
const lists = [{
  id: "consumers",
  route: "subscriptions",
  empty: "No consumer is subscribed.",
  columns: [
    ["Subscription", (s) => s.id],
    ["State", subscriptionState],
    client, ["Unsettled", (s) => format.count(s.unsettled), ".n"], activity,
  ],
}, {
  id: "producers",
  route: "producers",
  empty: "No producer id is registered. Producers without an id are not listed.",
  columns: [
    ["Producer id", (p) => p.id],
    ["State", (p) => p.connected ? badge("connected", "good") : badge("disconnected", "soft")],
    client, ["Next sequence", (p) => format.count(p.nextSeq), ".n.minor"],
    ["In the queue", (p) => format.count(p.messages), ".n"], activity,
  ],
}];

export function clearUsers() {
  for (const { id } of lists) render(byId(id), el("p.empty", "Loading…"));
}

/** @type {(queue: Queue, current: () => boolean) => Promise<void>} */
export async function refreshUsers({ metadata: { name }, spec, live }, current) {
  const allowed = seesCluster() || may("admin", name);
  byId("queue-users").hidden = !allowed;
  if (!allowed) return;
  await Promise.all(lists.map(async ({ id, route, empty, columns }) => {
    byId(id).closest("section")?.toggleAttribute("hidden", Boolean(spec.stream) && route === "subscriptions");
    /** @type {Column[]} */
    const actions = route === "subscriptions" && may("admin", name) ?
      [["Action", (s) => Boolean(s.attached || s.unsettled) && closeButton(name, s.id), ".n"]] : [];
    /** @type {Child} */
    let content;
    try {
      /** @type {List<QueueUser>} */
      const { items, next } = live?.[route] ? await get(queuePath(name, route), { limit: listMax }) : { items: [] };
      content = items.length === 0 ? el("p.empty", live ? empty : "The queue's leader did not answer.") : [
        table([...columns, ...actions], items, (item) => item.id),
        next && el("p.foot.soft", el("span", `The first ${listMax} of ${format.count(live?.[route])}. `,
          el("code", `weida get ${route}`), " lists all.")),
      ];
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      content = el("p.empty", error.message);
    }
    if (current()) render(byId(id), content);
  }));
}
