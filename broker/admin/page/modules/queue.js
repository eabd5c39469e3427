// The view of one queue.

import { Activity } from "./activity.js";
import { get, queuePath, Refusal } from "./api.js";
import { clearBacklog, refreshBacklog } from "./backlog.js";
import { BindingTable } from "./bindings.js";
import { byId, el, onAction, render, setText } from "./dom.js";
import * as format from "./format.js";
import { clearHistory, closeReader, cutHistory, refreshHistory, reloadHistory } from "./history.js";
import { closeConsumer, describePause, pauseQueue, resumeQueue } from "./levers.js";
import { clearMessageGroups, onGroupTaken, refreshMessageGroups } from "./messagegroups.js";
import { MessageList } from "./messages.js";
import { actionButton, exchangeLink, healthBadges, queueLink, sentence, toneOf } from "./parts.js";
import * as publish from "./publish.js";
import { acknowledgeLoss, deleteQueue, purgeQueue } from "./queueactions.js";
import { depthOf, describeLoss, showCounts, showPolicy, showReplicas, showTotals } from "./queuefacts.js";
import { editQueue } from "./queueform.js";
import { clearUsers, refreshUsers } from "./queueusers.js";
import { redrive } from "./redrive.js";
import { may, seesExchanges, servesMessages } from "./session.js";

const rateMinMs = 1000;
const rateMaxMs = 15_000;

/**
 * @typedef {object} View
 * @property {string} name
 * @property {Queue} [queue] as it was last read
 * @property {Rates & {at: number} | null} [passed] the messages that had entered and left at the latest measurement
 * @property {Rates | null} [rates]
 * @property {number | null} [deadLettered]
 */

const peek = new MessageList(byId("peek"), "The queue is empty.");
const deadLetters = new MessageList(byId("dead"), "The dead-letter queue has no message from this queue.");
const bindings = new BindingTable(byId("queue-bindings-card"));
const activity = new Activity(byId("queue-depth-chart"), byId("queue-rates-chart"), byId("queue-activity-note"));

/** @type {View | null} */
let view = null;

/** @param {() => void} action is called when the user asks for another page of bindings */
export function onChange(action) {
  bindings.changed = action;
}

/**
 * open shows a queue from the next refresh on.
 * @param {string | null} name is null to close the view
 */
export function open(name) {
  view = name === null ? null : { name };
  setText(byId("queue-title"), name);
  showAbsent(null);
  activity.clear();
  clearUsers();
  clearBacklog();
  clearMessageGroups();
  bindings.clear();
  publish.open("queue", name ?? "", () => {
    peek.reload();
    reloadHistory();
  });
}

/**
 * refresh throws if the node fails, and shows its other refusals in the view.
 * @param {() => boolean} current
 */
export async function refresh(current) {
  if (!view) return;
  if (/^\.\.?$/.test(view.name)) {
    showAbsent(["A browser cannot request this name. Use ", el("code", "weida describe"), "."]);
    return;
  }
  try {
    /** @type {QueueOverview} */
    const answer = await get("v1/overview/queues/" + encodeURIComponent(view.name));
    if (!current()) return;
    show(view, answer);
    await Promise.all([
      activity.fill(queuePath(view.name, "activity")),
      refreshBacklog(answer.queue, current),
      refreshMessageGroups(answer.queue, current),
      refreshHistory(answer.queue, current),
      refreshUsers(answer.queue, current),
      seesExchanges() ? bindings.refresh(queuePath(view.name, "bindings"), {}, current) : bindings.clear(),
    ]);
  } catch (error) {
    if (!(error instanceof Refusal) || error.status >= 500) throw error;
    if (current()) showAbsent(error.status === 404 ? "There is no queue with this name." : error.message);
  }
}

/** @param {Child} why */
function showAbsent(why) {
  byId("queue-body").hidden = true;
  for (const id of ["queue-health", "queue-actions"]) render(byId(id));
  render(byId("queue-notices"), why && el("p.notice.warn", why));
  peek.open(null);
  deadLetters.open(null);
  clearHistory();
}

/** @type {(view: View, answer: QueueOverview) => void} */
function show(view, { queue, group, replicas }) {
  const { name } = view, stream = Boolean(queue.spec.stream), delays = Boolean(queue.spec.delays);
  if (view.queue && view.queue.metadata.uid !== queue.metadata.uid) { // all that is shown belongs to a deleted queue
    showAbsent(null);
    activity.clear();
  }
  view.queue = queue;
  byId("queue-body").hidden = false;
  render(byId("queue-health"), healthBadges(queue.metadata.deletionTimestamp ? "deleting" : group.health,
    { ...queue.live, paused: queue.live?.pause }));
  render(byId("queue-actions"), may("admin", name) && (delays ? actionButton("purge", "Purge", ".bad") : [
    !stream && !queue.live?.pause && actionButton("pause", "Pause"),
    actionButton("edit", "Edit"), !stream && may("consume", name) && actionButton("redrive", "Redrive from this queue"),
    !stream && actionButton("purge", "Purge", ".bad"), actionButton("delete", "Delete", ".bad"),
  ]));
  showNotices(queue, group);
  measure(view, queue.live);
  showTotals(queue.live, view.rates ?? null, queue.spec);
  showPolicy(queue.spec, queue.status.defaults);
  showCounts(queue.live, queue.spec);
  showReplicas(group, replicas);
  showDeadLetters(view, queue);
  byId("dead-card").hidden = stream || delays;
  byId("queue-depth-chart").hidden = stream;
  const reads = may("consume", name), peeks = reads && !stream;
  const publishes = may("publish", name) && !delays && !queue.metadata.deletionTimestamp;
  byId("messages-off").hidden = servesMessages() || !(reads || publishes);
  byId("messages-on").hidden = !servesMessages() || !(peeks || publishes);
  byId("peek-card").hidden = !peeks;
  byId("publish-card").hidden = !publishes;
  publish.offer(queue.spec);
  const isNew = peek.open(servesMessages() && peeks && queue.status.phase !== "Pending" ? name : null);
  if (!isNew && queue.live) peek.follow(depthOf(queue.live), queue.live.in);
}

/**
 * deletionNotice says until when consumers can drain a queue.
 * @param {number} until in milliseconds since 1970
 */
function deletionNotice(until) {
  const left = (until - Date.now()) / 1000;
  return el("p.notice.warn", el("b", "Being deleted: "), "It takes no new messages. ", left > 0 ?
    `Consumers can drain it until ${format.time(until)}, which is in ${format.age(left)}. The rest is deleted.` :
    `Its time to drain ended at ${format.time(until)}.`);
}

/** @type {(queue: Queue, group: GroupState) => void} */
function showNotices({ metadata, spec, status, live }, { health, why, remedy }) {
  const conditions = (status.conditions ?? []).filter((c) => !why || !c.message.includes(why));
  const loss = live?.dataLoss;
  render(byId("queue-notices"),
    why && !(metadata.deletionTimestamp && health === "changing" && conditions.length > 0) &&
      el("p.notice." + toneOf(health), sentence(why), " ", remedy && sentence(remedy)),
    conditions.map(({ reason, message }) => reason === "Draining" ? deletionNotice(metadata.drainUntil ?? 0) :
      el("p.notice.warn", el("b", sentence(reason.replace(/\B[A-Z]/g, (c) => " " + c.toLowerCase()))), " ",
        sentence(message))),
    spec.delays && el("p.notice", "This queue holds the messages of the delayed exchange ",
      exchangeLink(spec.delivery?.deadLetterExchange ?? ""), " until they are due."),
    spec.delays && live?.deadLetterTrouble && el("p.notice.warn", sentence(live.deadLetterTrouble)),
    live?.pause && el("div.notice.warn.line", { "data-key": "pause" },
      el("span", el("b", "Paused: "), describePause(live.pause)),
      may("admin", metadata.name) && actionButton("resume", "Resume", ".end")),
    Boolean(live?.stalledSeconds) && el("p.notice.warn", el("b", "Stalled: "),
      `Consumers have held messages and settled none for ${format.age(live?.stalledSeconds)}.`),
    loss && loss.acknowledged !== loss.count && el("div.notice.warn.line", { "data-key": "loss" },
      el("span", el("b", "Data loss: "), describeLoss(loss)),
      may("admin", metadata.name) && actionButton("acknowledge", "Acknowledge", ".end")));
}

/**
 * measure updates the rates and the charts.
 * @type {(view: View, live: Live | null) => void}
 */
function measure(view, live) {
  const was = view.passed, at = performance.now();
  if (live && was && at - was.at < rateMinMs) return;
  const now = view.passed = live && { at, in: live.in, out: live.in - depthOf(live) };
  view.rates = null;
  if (now && was && at - was.at <= rateMaxMs && now.in >= was.in && now.out >= was.out) {
    const seconds = (at - was.at) / 1000;
    view.rates = { in: (now.in - was.in) / seconds, out: (now.out - was.out) / seconds };
  }
  activity.add(at, live && { depth: depthOf(live), unsettled: live.unsettled }, view.rates);
}

/** @type {(view: View, queue: Queue) => void} */
function showDeadLetters(view, { spec, live }) {
  const target = spec.delivery?.deadLetterQueue;
  const moved = live && (live.deadLettered ?? 0), waiting = live && (live.dead ?? 0);
  const exchange = spec.delivery?.deadLetterExchange;
  const where = target ? [" moved to ", queueLink(target)] : exchange && [" moved through the exchange ", exchange];
  render(byId("dead-summary"),
    where ?
      el("p", el("b", format.count(moved)), where, ", ", el("b", format.count(waiting)), " waiting to be moved.") :
      el("p.soft", "This queue has no dead-letter queue, so it removes the messages that are rejected, expire or run ",
        "out of attempts."),
    live?.deadLetterTrouble && el("p.notice.warn", sentence(live.deadLetterTrouble)));
  const readable = target && may("consume", target) ? target : null;
  render(byId("dead-actions"), readable && may("admin", readable) && may("publish", view.name) &&
    actionButton("redrive-here", "Redrive to this queue"));
  const listed = servesMessages() ? readable : null;
  byId("dead").hidden = listed === null;
  if (!deadLetters.open(listed, view.name) && live && moved !== view.deadLettered) deadLetters.reload();
  view.deadLettered = moved;
}

function reloadMessages() {
  peek.reload();
  deadLetters.reload();
}

/** @type {(action: (queue: Queue) => void) => () => void} */
const onQueue = (action) => () => view?.queue && action(view.queue);

onGroupTaken(reloadMessages);
onAction(byId("queue"), {
  "pause": onQueue(pauseQueue),
  "resume": onQueue(resumeQueue),
  "close-consumer": closeConsumer,
  "close-reader": closeReader,
  "edit": onQueue(editQueue),
  "delete": onQueue(deleteQueue),
  "cut": onQueue(cutHistory),
  "acknowledge": onQueue(acknowledgeLoss),
  "purge": onQueue((queue) => purgeQueue(queue, reloadMessages)),
  "redrive": onQueue(({ metadata }) => redrive(metadata.name, "", reloadMessages)),
  "redrive-here": onQueue(({ metadata, spec }) =>
    redrive(spec.delivery?.deadLetterQueue ?? "", metadata.name, reloadMessages)),
});
