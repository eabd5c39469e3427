// The dialog that removes or moves one message, or those that a filter selects. It counts them before it asks.

import { queuePath, Refusal, request } from "./api.js";
import { FieldError, openDialog } from "./dialog.js";
import { el, render } from "./dom.js";
import { text } from "./fields.js";
import * as format from "./format.js";
import { stringify } from "./json.js";
import { actionButton, sentence } from "./parts.js";
import { describeFilter, progressOf, search } from "./search.js";
import { may } from "./session.js";
import { labelled } from "./specform.js";

const batchMax = 256;

/** @typedef {{offset: number, uid?: number, term?: number} | {filter: import("./search.js").Filter}} Choice */

/** @param {number} n */
const messages = (n) => format.counted(n, "message");

/**
 * takeButtons returns the buttons with the actions move and remove, if the user may press them.
 * @param {string} queue
 * @param {string} what names the messages for a screen reader
 * @param {import("./dom.js").Attributes} data
 */
export const takeButtons = (queue, what, data) => may("admin", queue) && may("consume", queue) && [
  actionButton("move", "Move", ".link", { ...data, "aria-label": "Move " + what }),
  actionButton("remove", "Remove", ".link.bad", { ...data, "aria-label": "Remove " + what }),
];

/**
 * inQueueOrder returns the offsets of a search in the order in which their messages join the queue.
 * @param {SearchResult[]} parts
 */
function inQueueOrder(parts) {
  const last = (parts.find((part) => part.places)?.arrivals ?? 0) + 1;
  return parts
    .flatMap(({ offsets, places }) => offsets.map((offset, i) => {
      const [position, arrival, due] = places?.[i] ?? [2 * offset + 1, 0, 0];
      return { offset, position, arrival: Math.min(arrival, last), due };
    }))
    .sort((a, b) => a.position - b.position || a.arrival - b.arrival || a.due - b.due)
    .map(({ offset }) => offset);
}

/**
 * resolve returns the requests for a choice, so that a message which arrives after the count stays.
 * @param {string} queue
 * @param {Choice} choice
 * @param {(progress: string) => boolean} report returns false to stop
 * @returns {Promise<{batches: MessageSelection[], progress: string}>}
 */
async function resolve(queue, choice, report) {
  if ("offset" in choice) {
    return { batches: [{ offsets: [choice.offset], uid: choice.uid, term: choice.term }], progress: "" };
  }
  const batches = [], parts = [];
  for await (const part of search(queue, choice.filter, 0, Infinity)) {
    parts.push(part);
    if (!report(progressOf(parts))) break;
  }
  const offsets = inQueueOrder(parts), { uid, term } = parts[0];
  for (let i = 0; i < offsets.length; i += batchMax) {
    batches.push({ offsets: offsets.slice(i, i + batchMax), uid, term, skipGone: true, skipHeld: true });
  }
  return { batches, progress: progressOf(parts) };
}

/**
 * send adds up the answers to some requests. It stops when report returns false.
 * @param {string} path
 * @param {import("./api.js").Query} query
 * @param {MessageSelection[]} batches
 * @param {(count: number) => boolean} report
 */
async function send(path, query, batches, report) {
  const sum = { count: 0, held: 0, gone: 0, pending: 0, bytes: 0, notes: /** @type {Set<string>} */ (new Set()) };
  for (const batch of batches) {
    if (!report(sum.count)) break;
    try {
      const body = stringify(query.dryRun ? { ...batch, earlierCount: sum.count, earlierBytes: sum.bytes } : batch);
      /** @type {SelectionResponse} */
      const { count, held, gone, pending = 0, bytes = 0, notes = [] } = await request("POST", path, { query, body });
      sum.count += count;
      sum.bytes += bytes;
      sum.held += held;
      sum.gone += gone;
      sum.pending += pending;
      for (const note of notes) sum.notes.add(note);
    } catch (error) {
      const done = /** @type {SelectionResponse | null} */ (error instanceof Refusal ? error.body.now : null);
      report(sum.count + (done?.count ?? 0));
      throw error;
    }
  }
  return sum;
}

/**
 * @param {string} verb is remove or move
 * @param {string} queue
 * @param {Choice} choice
 * @param {() => void} ended is called when messages may be gone
 */
export async function takeMessages(verb, queue, choice, ended) {
  const moves = verb === "move", [label, past] = moves ? ["Move", "Moved"] : ["Remove", "Removed"];
  const counted = el("div", { id: "selection-count", role: "status" }, el("p.soft", "Counting…"));
  const target = labelled("to", { label: "To the queue", kind: text });
  /** @type {MessageSelection[]} */
  let batches = [];
  let notReady = "The messages are still being counted.";
  const dialog = openDialog({
    title: "offset" in choice ? `${label} the message at offset ${choice.offset}?` :
      `${label} the messages ${describeFilter(choice.filter)}?`,
    content: [
      counted,
      moves ? [target.element, el("p", `They leave ${queue}, and arrive once and in order. `,
        "Their own time to live goes on, and that of the target applies too.")] :
        el("p", `This permanently deletes them from ${queue}. They become no dead letters.`),
    ],
    submit: label,
    destroys: !moves,
    async action() {
      const to = target.input.value;
      if (notReady) throw new Error(notReady);
      if (moves && to === "") throw new FieldError("to", "Name the queue that gets the messages.");
      // A target that lacks room for all of them gets none.
      if (moves && batches.length > 1) await send(queuePath(queue, verb), { to, dryRun: 1 }, batches, () => true);
      /** @type {import("./api.js").Query} */
      const query = moves ? { to, ...dialog.consent } : {};
      const { count, held, gone, pending, notes } = await send(queuePath(queue, verb), query, batches, (n) => {
        dialog.note(n > 0 && el("p.soft", `${past} ${messages(n)} so far.`));
        return dialog.isOpen;
      }).finally(ended);
      return [
        `${past} ${messages(count)}${moves ? " to " + to : ""}.`,
        held > 0 && ` Left with consumers: ${format.count(held)}.`, gone > 0 && ` Already gone: ${format.count(gone)}.`,
        pending > 0 && ` Still on their way: ${format.count(pending)}.`,
        ...[...notes].map((note) => " " + sentence(note)),
      ];
    },
  });
  /** @param {string} progress */
  const report = (progress) => {
    render(counted, el("p.soft", "Counting… ", progress));
    return dialog.isOpen;
  };
  try {
    const found = await resolve(queue, choice, report);
    const { count, held } = await send(queuePath(queue, "remove"), { dryRun: 1 }, found.batches, () => dialog.isOpen);
    batches = found.batches;
    notReady = count > 0 ? "" : `There is no message to ${verb}.`;
    render(counted, el("p", el("b", messages(count)), ` would be ${past.toLowerCase()}.`,
      held > 0 && ` Consumers hold ${format.count(held)} more, which stay unless they return first.`),
    el("small", found.progress));
  } catch (error) {
    notReady = "Nothing was changed, because the messages could not be counted.";
    render(counted, el("p.notice.bad", sentence(/** @type {Error} */ (error).message)));
  }
}
