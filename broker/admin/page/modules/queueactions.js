// The dialogs that purge and delete a queue, and acknowledge its data-loss events.

import { queuePath, request } from "./api.js";
import { openDialog } from "./dialog.js";
import { el } from "./dom.js";
import { word } from "./fields.js";
import * as format from "./format.js";
import { depthOf, describeLoss } from "./queuefacts.js";
import { labelled } from "./specform.js";
import { Target } from "./target.js";

/** @param {number} n */
const messages = (n) => format.counted(n, "message");

/**
 * @param {Queue} queue
 * @param {() => void} ended is called when messages may be gone
 */
export function purgeQueue({ metadata: { name, uid }, live }, ended) {
  const path = queuePath(name, "purge");
  /** @param {number} n */
  const harm = (n) => n > 0 ? [`this deletes ${n} message${n === 1 ? "" : "s"}`] : [];
  openDialog({
    title: `Purge ${name}?`,
    content: [
      el("p", "This permanently deletes all ready, delayed and dead messages",
        live && [": ", el("b", messages(depthOf(live) - live.unsettled)), " at the last count"], "."),
      el("p", "Messages that are being delivered stay.", live?.history && " The history keeps all its messages."),
    ],
    submit: "Purge",
    destroys: true,
    stated: harm(live ? depthOf(live) - live.unsettled : 0),
    async action(dialog) {
      dialog.require(harm((await request("POST", path, { query: { uid, dryRun: 1 } })).purged));
      /** @type {{purged: number, left: number}} */
      const { purged, left } = await request("POST", path, { query: { uid } }).finally(ended);
      return [`Purged ${messages(purged)} from ${name}.`, left > 0 && ` ${messages(left)} in delivery stayed.`];
    },
  });
}

/** @param {Queue} queue */
export async function deleteQueue(queue) {
  const { metadata: { name }, spec, live } = queue, target = new Target(queuePath(name), queue);
  const when = labelled("drainDeadline", {
    label: "When", kind: word,
    options: [["", `Let consumers drain it for up to ${format.duration(spec.drainDeadline)}`], ["0s", "At once"]],
  });
  openDialog({
    title: `Delete ${name}?`,
    content: [
      el("p", "This permanently deletes the queue", live && !spec.stream && [", which holds ",
        el("b", messages(depthOf(live))), " and has ", format.counted(live.consumers, "consumer")],
      ". It takes no new messages from now on."),
      !spec.stream && when.element,
    ],
    submit: "Delete",
    destroys: true,
    losses: await target.losses(),
    async action(dialog) {
      await target.delete({ ...dialog.consent, ...when.input.value && { drainDeadline: when.input.value } });
      if (dialog.isOpen) location.hash = "#/";
      return `${name} is being deleted.`;
    },
  });
}

/** @param {Queue} queue */
export function acknowledgeLoss({ metadata: { name }, live }) {
  const loss = live?.dataLoss, term = loss?.events.at(-1)?.term;
  if (!loss || !term) return;
  openDialog({
    title: `Acknowledge the data loss of ${name}?`,
    content: [
      el("p", describeLoss(loss)),
      el("p", "The console, the status and the alert will stop reporting this. No message comes back."),
    ],
    submit: "Acknowledge",
    destroys: true,
    async action() {
      // The term leaves out an event that the user has not seen.
      /** @type {{remaining: number}} */
      const { remaining } = await request("POST", queuePath(name, "acknowledge-loss"), { query: { term } });
      return ["Acknowledged the data loss.", remaining > 0 && " A later event is still open."];
    },
  });
}
