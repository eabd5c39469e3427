// The deepest or oldest message groups of a queue, and who holds each.

import { get, queuePath, Refusal } from "./api.js";
import { byId, el, onAction, render, setText } from "./dom.js";
import * as format from "./format.js";
import { table } from "./parts.js";
import { takeButtons, takeMessages } from "./selection.js";
import { may, servesMessages } from "./session.js";

const order = /** @type {HTMLSelectElement} */ (byId("message-groups-order"));

/** @param {MessageGroup} group */
function stateOf({ holder, delaySeconds, attempts }) {
  if (!holder) return delaySeconds ? (attempts ? "retry in " : "due in ") + format.age(delaySeconds) : "ready";
  return [
    "held for " + format.age(holder.heldSeconds),
    holder.subscription && "by " + (holder.tag || holder.subscription),
    holder.from && "from " + holder.from,
  ].filter(Boolean).join(" ");
}

/** @type {import("./parts.js").Column<MessageGroup>[]} */
const columns = [
  ["Group", (g) => el("div.clip", { title: g.name }, g.name || format.unknown)],
  ["Waiting", (g) => format.count(g.waiting), ".n"],
  ["Unsettled", (g) => format.count(g.unsettled), ".n.minor"],
  ["Oldest", (g) => format.age(g.oldestAgeSeconds), ".n"],
  ["State", stateOf],
  ["Last error", (g) => el("div.clip", { title: g.lastError ?? "" }, g.lastError ?? ""), ".minor"],
];

/** @param {() => void} ended is called when the messages of a group may be gone */
export function onGroupTaken(ended) {
  /** @param {HTMLElement} button */
  const take = ({ dataset: { action = "", queue = "", group } }) =>
    takeMessages(action, queue, { filter: { group } }, ended);
  onAction(byId("message-groups"), { move: take, remove: take });
}

export function clearMessageGroups() {
  byId("message-groups-card").hidden = true;
}

/** @type {(queue: Queue, current: () => boolean) => Promise<void>} */
export async function refreshMessageGroups({ metadata: { name }, live }, current) {
  /** @type {MessageGroupList | null} */
  let list = null;
  try {
    if (live?.messageGroups) list = await get(queuePath(name, "message-groups"), { order: order.value });
  } catch (error) {
    if (!(error instanceof Refusal)) throw error; // the names need the permission consume
  }
  if (!current()) return;
  byId("message-groups-card").hidden = !list?.items.length;
  if (!list) return;
  setText(byId("message-groups-count"), `${list.items.length} of ${format.count(list.total)}`);
  /** @param {MessageGroup} g */
  const buttons = (g) =>
    g.name && takeButtons(name, "the group " + g.name, { "data-queue": name, "data-group": g.name });
  /** @type {typeof columns} */
  const actions = may("admin", name) && servesMessages() ? [["Actions", buttons, ".n"]] : [];
  render(byId("message-groups"), table([...columns, ...actions], list.items, (g) => g.name));
}
