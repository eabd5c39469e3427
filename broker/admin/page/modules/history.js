// A queue's history: its range, its named readers and its messages.

import { get, queuePath, Refusal, request } from "./api.js";
import { FieldError, openDialog } from "./dialog.js";
import { byId, el, render } from "./dom.js";
import { word } from "./fields.js";
import * as format from "./format.js";
import { MessageList } from "./messages.js";
import { actionButton, badge, pairs, table } from "./parts.js";
import { may, seesCluster, servesMessages } from "./session.js";
import { labelled } from "./specform.js";

const readersMax = 50;
// The holder of a name can change, and a lag can grow older, while all counts stay the same.
const rereadMs = 5000;
const list = new MessageList(byId("history"), "The history is empty.", "history");

/** A read of the readers wakes an idle queue, so idle readers are read again only when these counts change. */
let readersSeen = "";

/** @type {(queue: string) => import("./parts.js").Column<Reader>[]} */
const columns = (queue) => [
  ["Reader", (r) => r.name ? el("div.clip", { title: r.name }, r.name) : el("span.soft", "no name")],
  ["State", (r) => r.connected ? badge("connected", "good") : badge("stored", "soft")],
  ["Offset", (r) => r.offset, ".n.minor"],
  ["Lag", (r) => format.count(r.lag), ".n"],
  ["Missed", (r) => el(r.missed ? "span.warn" : "span.soft", format.count(r.missed)), ".n"],
  ["Behind", (r) => el(r.atRisk ? "span.warn" : "span", format.oldest(r.lagSeconds)), ".n.minor"],
  ["Holder", (r) => el("div.clip", { title: r.holder ?? "" }, r.holder ?? ""), ".minor"],
  ["Action", (r) => r.connected && r.name !== "" && may("admin", queue) &&
    actionButton("close-reader", "Close", ".link",
      { "data-queue": queue, "data-name": r.name, "aria-label": "Close the reader " + r.name }), ".n"],
];

/** @param {QueueSpec} spec */
export const keepsHistory = (spec) => Boolean(spec.stream || spec.history);

export const reloadHistory = () => list.reload();

export function clearHistory() {
  byId("history-card").hidden = byId("readers").hidden = true;
  readersSeen = "";
  list.open(null);
}

/** @type {(queue: Queue, current: () => boolean) => Promise<void>} */
export async function refreshHistory({ metadata: { name }, spec, live }, current) {
  if (!keepsHistory(spec)) return clearHistory();
  const kept = live?.history, reads = servesMessages() && may("consume", name);
  byId("history-card").hidden = false;
  render(byId("history-actions"), may("admin", name) && actionButton("cut", "Cut", ".bad"));
  render(byId("history-facts"), pairs([
    ["Messages", format.count(kept?.messages)],
    ["Offsets", kept?.messages ? `${kept.first} to ${kept.end - 1}` : format.unknown],
    ["Size", format.bytes(kept?.bytes)],
    ["Oldest", format.oldest(kept?.oldestAgeSeconds)],
    ["Named readers", format.count(kept?.named)],
    kept?.named || kept?.slowestLag ? ["Highest lag", format.count(kept.slowestLag || kept.maxLag)] : false,
    kept?.missed ? ["Missed by readers", el("span.warn", format.count(kept.missed))] : false,
  ]));
  byId("history").hidden = !reads;
  if ((kept || !reads) && !list.open(reads ? name : null) && kept) list.follow(kept.messages, kept.end);
  await refreshReaders(name, may("consume", name) || seesCluster() ? kept : undefined, current);
}

/** @param {QueueHistory} kept */
function countsOf({ first, end, named, held, connected, totalLag, atRisk }) {
  const period = held || connected || totalLag ? Math.floor(Date.now() / rereadMs) : 0;
  return [first, end, named, held, connected, totalLag, atRisk, period].join();
}

/**
 * A cluster that is being upgraded lists only the named readers, and only on a port that serves messages.
 * @type {(queue: string) => Promise<Reader[]>}
 */
async function listReaders(queue) {
  for (const route of ["reader-details", "readers"]) {
    try {
      /** @type {{named?: Reader[], unnamed?: Reader[], items?: Reader[]}} */
      const { named = [], unnamed = [], items = [] } = await get(queuePath(queue, route));
      return [...named, ...unnamed, ...items];
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
    }
  }
  return [];
}

/** @type {(name: string, kept: QueueHistory | undefined, current: () => boolean) => Promise<void>} */
async function refreshReaders(name, kept, current) {
  const seen = kept && kept.named + kept.connected > 0 ? countsOf(kept) : "";
  if (seen === readersSeen) return;
  const items = seen ? await listReaders(name) : [];
  if (!current()) return;
  readersSeen = items.length > 0 ? seen : "";
  byId("readers").hidden = items.length === 0;
  const shown = items.toSorted((a, b) => b.lag - a.lag).slice(0, readersMax);
  render(byId("readers"), table(columns(name), shown, (r) => r.name ? "name " + r.name : "row " + shown.indexOf(r)),
    items.length > readersMax && el("p.foot.soft",
      el("span", `The ${readersMax} with the highest lag. `, el("code", "weida get readers"), " lists all.")));
}

/** @param {HTMLElement} button has the queue and the reader in data-queue and data-name */
export function closeReader({ dataset: { queue = "", name = "" } }) {
  openDialog({
    title: `Close the reader ${name}?`,
    content: [el("p", "Its stored position stays. A reader that waits for the name goes on there.")],
    submit: "Close reader",
    destroys: true,
    async action() {
      const body = JSON.stringify({ name });
      /** @type {{description: string}} */
      const { description } = await request("POST", queuePath(queue, "close-reader"), { body });
      readersSeen = "outdated";
      return `Closed the reader ${name} (${description}).`;
    },
  });
}

/** @param {Queue} queue */
export function cutHistory({ metadata: { name }, spec }) {
  const { input, element } = labelled("below", { label: "Only below the offset", kind: word, blank: "all messages" });
  openDialog({
    title: `Cut the history of ${name}?`,
    content: [
      el("p", "This permanently deletes messages from the history.", !spec.stream && " Workers still get theirs."),
      element,
    ],
    submit: "Cut",
    destroys: true,
    async action() {
      const before = input.value.trim(), query = { history: 1, ...before && { before } };
      if (/\D/.test(before)) throw new FieldError(input.name, "Write an offset, such as 120.");
      /** @type {{purged: number}} */
      const { purged } = await request("POST", queuePath(name, "purge"), { query }).finally(reloadHistory);
      return `Cut ${format.counted(purged, "message")} from the history of ${name}.`;
    },
  });
}
