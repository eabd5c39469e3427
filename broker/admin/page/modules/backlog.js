// Why a queue's messages are still in it, and who holds them.

import { get, queuePath, Refusal } from "./api.js";
import { byId, el, render } from "./dom.js";
import * as format from "./format.js";
import { closeButton } from "./levers.js";
import { badge, sentence, table } from "./parts.js";
import { depthOf } from "./queuefacts.js";
import { may } from "./session.js";

const holdersShown = 10;

/** @type {import("./parts.js").Column<Holder>[]} */
const columns = [
  ["Holder", (h) => h.tag ? [h.tag, h.connection && el("small", h.connection)] : h.subscription],
  ["Client", (h) => el("div.clip", { title: h.client }, h.client || format.unknown), ".minor"],
  ["From", (h) => h.from || format.unknown],
  ["State", (h) => badge(h.state, h.state === "connected" || h.state === "leased" ? "good" : "warn")],
  ["Messages", (h) => format.count(h.messages), ".n"],
  ["Longest", (h) => format.age(h.heldSeconds), ".n"],
  ["At offset", (h) => String(h.offset), ".n.minor"],
];

export function clearBacklog() {
  byId("backlog-card").hidden = true;
}

/** @type {(queue: Queue, current: () => boolean) => Promise<void>} */
export async function refreshBacklog({ metadata: { name }, live }, current) {
  /** @type {Backlog | null} */
  let backlog = null;
  try {
    if (live && depthOf(live) > 0) backlog = await get(queuePath(name, "backlog"));
  } catch (error) {
    if (!(error instanceof Refusal)) throw error; // the queue may have lost its leader
  }
  if (!current()) return;
  byId("backlog-card").hidden = !backlog?.reasons.length;
  if (!backlog) return;
  const shown = backlog.holders.slice(0, holdersShown);
  const others = backlog.holders.length - shown.length + backlog.otherHolders;
  render(byId("backlog-reasons"), backlog.reasons.map((reason) => el("p", sentence(reason))));
  /** @type {typeof columns} */
  const actions = may("admin", name) ? [["Action", (h) => closeButton(name, h.subscription, h.from), ".n"]] : [];
  render(byId("holders"),
    shown.length > 0 && table([...columns, ...actions], shown, (h) => `${h.subscription} ${h.from}`),
    others > 0 && el("p.foot.soft", shown.length === holdersShown ? `And ${format.counted(others, "more holder")}.` :
      `Not shown without the permission admin on the queue: ${format.counted(others, "holder")}.`));
}
