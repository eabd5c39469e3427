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
const list = new MessageList(byId("history"), "The history is empty.", "history");

/** A read of the readers wakes an idle queue, so they are read again only when these counts have changed. */
let readersSeen = "";

/** @type {import("./parts.js").Column<Reader>[]} */
const columns = [
  ["Reader", (r) => el("div.clip", { title: r.name }, r.name)],
  ["State", (r) => r.connected ? badge("connected", "good") : badge("stored", "soft")],
  ["Offset", (r) => r.offset, ".n.minor"],
  ["Lag", (r) => format.count(r.lag), ".n"],
  ["Missed", (r) => el(r.missed ? "span.warn" : "span.soft", format.count(r.missed)), ".n"],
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
    kept?.named ? ["Highest lag", format.count(kept.maxLag)] : false,
    kept?.missed ? ["Missed by readers", el("span.warn", format.count(kept.missed))] : false,
  ]));
  byId("history").hidden = !reads;
  if (kept || !reads) list.open(reads ? name : null);
  await refreshReaders(name, reads || servesMessages() && seesCluster() ? kept : undefined, current);
}

/** @type {(name: string, kept: QueueHistory | undefined, current: () => boolean) => Promise<void>} */
async function refreshReaders(name, kept, current) {
  const seen = kept?.named ? [kept.first, kept.end, kept.named, kept.connected, kept.totalLag].join() : "";
  if (seen === readersSeen) return;
  /** @type {Reader[]} */
  let items = [];
  try {
    if (seen) ({ items } = await get(queuePath(name, "readers")));
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
  }
  if (!current()) return;
  readersSeen = items.length > 0 ? seen : "";
  byId("readers").hidden = items.length === 0;
  render(byId("readers"), table(columns, items.toSorted((a, b) => b.lag - a.lag).slice(0, readersMax), (r) => r.name),
    items.length > readersMax && el("p.foot.soft",
      el("span", `The ${readersMax} with the highest lag. `, el("code", "weida get readers"), " lists all.")));
}

/** @param {Queue} queue */
export function cutHistory({ metadata: { name }, spec }) {
  const { input, element } = labelled("before", { label: "Only below the offset", kind: word, blank: "all messages" });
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
