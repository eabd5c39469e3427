// The dialogs that pause and resume a queue, and close a consumer or a connection.

import { queuePath, request } from "./api.js";
import { announceFailure, openDialog } from "./dialog.js";
import { el } from "./dom.js";
import { duration, text } from "./fields.js";
import * as format from "./format.js";
import { stringify } from "./json.js";
import { actionButton, sentence } from "./parts.js";
import { labelled } from "./specform.js";

/** @param {Pause} pause */
export const describePause = ({ seconds, leftSeconds }) =>
  `Deliveries have been stopped for ${format.age(seconds)}, and publishes go on.` +
  (leftSeconds ? ` The queue resumes in ${format.age(leftSeconds)}.` : "");

/** @param {Queue} queue */
export async function pauseQueue({ metadata: { name } }) {
  const path = queuePath(name, "pause");
  /** @type {{notes: string[]} | void} */
  const dry = await request("POST", path, { query: { dryRun: 1 } }).catch(announceFailure);
  if (!dry) return;
  const length = labelled("for", { label: "For how long", kind: duration, blank: "until it is resumed; such as 30m" });
  openDialog({
    title: `Pause ${name}?`,
    content: [
      el("p", "Consumers get no more messages, and can settle those that they hold. Publishes go on."),
      dry.notes.map((note) => el("p.warn", sentence(note))), length.element,
    ],
    submit: "Pause",
    async action() {
      const typed = String(duration.parse(length.input.value));
      await request("POST", path, { query: typed ? { for: typed } : {} });
      return `Paused ${name}.`;
    },
  });
}

/** @param {Queue} queue */
export function resumeQueue({ metadata: { name }, live }) {
  openDialog({
    title: `Resume ${name}?`,
    content: el("p", "Consumers get messages again. ", live && `Ready at the last count: ${format.count(live.ready)}.`),
    submit: "Resume",
    async action(dialog) {
      await request("POST", queuePath(name, "resume"), { query: dialog.consent });
      return `Resumed ${name}.`;
    },
  });
}

/**
 * closeButton makes the button for closeConsumer.
 * @param {string} queue
 * @param {string} holder a subscription id or a consumer tag
 * @param {string} [from] the consumer's address
 */
export const closeButton = (queue, holder, from = "") => actionButton("close-consumer", "Close", ".link",
  { "data-queue": queue, "data-holder": holder, "data-from": from, "aria-label": "Close the consumer " + holder });

/** @param {HTMLElement} button from closeButton */
export function closeConsumer({ dataset: { queue = "", holder, from } }) {
  const path = queuePath(queue, "close-consumer");
  return askToClose("consumer", path, { holder, from }, (name) => ({ holder: name, from }));
}

/** @param {HTMLElement} button has NODE/ID in data-name, and the client's address in data-from */
export function closeConnection({ dataset: { name, from } }) {
  const reason = labelled("reason", { label: "Reason for the client", kind: text, blank: "none" });
  return askToClose("connection", "v1/amqp/connections/close", { name, from },
    () => ({ name, from, reason: reason.input.value }), reason.element);
}

/**
 * askToClose shows what a dry run has found, and then closes exactly that.
 * @param {string} noun
 * @param {string} path
 * @param {object} wanted the body of the dry run
 * @param {(name: string) => object} found returns the body for the name that the dry run has given
 * @param {Child} [inputs]
 */
async function askToClose(noun, path, wanted, found, inputs) {
  /** @type {(body: object) => Promise<CloseResponse>} */
  const dryRun = (body) => request("POST", path, { query: { dryRun: 1 }, body: stringify(body) });
  const dry = await dryRun(wanted).catch(announceFailure);
  if (!dry) return;
  openDialog({
    title: `Close the ${noun} ${dry.name.startsWith("~") ? "of this client" : dry.name}?`,
    content: [
      el("p", "It belongs to ", dry.description, "."),
      el("p", "It holds ", el("b", format.counted(dry.returned, "message")), ". What it holds returns at once, and ",
        "uses no attempt. The client may connect again."),
      inputs,
    ],
    losses: lossesOf(dry),
    submit: "Close the " + noun,
    destroys: true,
    async action(dialog) {
      const losses = lossesOf(await dryRun(found(dry.name)));
      dialog.require(losses);
      const query = losses.length > 0 ? { yes: 1 } : dialog.consent;
      /** @type {CloseResponse} */
      const { returned, unreachedQueues } = await request("POST", path, { query, body: stringify(found(dry.name)) });
      const outcome = unreachedQueues
        ? unreachedWarning(unreachedQueues)
        : `${format.counted(returned, "message")} returned.`;
      return `Closed the ${noun}. ${outcome}`;
    },
  });
}

/** @param {CloseResponse} dry */
const lossesOf = ({ temporaryQueues, unreachedQueues }) => [
  ...temporaryQueues.map((name) => `The temporary queue ${name} goes, with its messages.`),
  ...unreachedQueues ? [unreachedWarning(unreachedQueues)] : [],
];

/** @param {string[]} queues */
function unreachedWarning(queues) {
  return `No leader answers for ${queues.join(", ")}. The maximum length may drop the messages that return later.`;
}
