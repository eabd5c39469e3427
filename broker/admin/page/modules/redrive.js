// The dialog that moves dead letters back.

import { queuePath, Refusal, request } from "./api.js";
import { FieldError, openDialog } from "./dialog.js";
import { el } from "./dom.js";
import { count, text } from "./fields.js";
import * as format from "./format.js";
import { labelled } from "./specform.js";

/** @type {Record<string, string>} */
const skipReasons = {
  "not-ready": "being delivered, delayed or dead",
  "no-origin": "no origin is recorded; name a target",
  "untrusted-origin": "a producer wrote the origin; name a target",
  "other-origin": "from another queue",
  "not-a-source": "the origin is gone or has another dead-letter queue; name a target",
  "not-allowed": "you may not publish to the origin",
  "too-large": "too large for the target",
  "unreadable": "damaged",
};

/** Tally adds up the answers of one redrive. */
class Tally {
  moved = 0;
  #pending = 0;
  /** @type {Map<string, number>} */
  #targets = new Map();
  /** @type {Map<string, number>} */
  #skipped = new Map();
  /** @type {Set<string>} */
  #notes = new Set();

  /** @param {RedriveResponse} part */
  add(part) {
    this.moved += part.moved;
    this.#pending += part.pending;
    addCounts(this.#targets, part.targets);
    addCounts(this.#skipped, part.skipped);
    for (const note of part.notes ?? []) this.#notes.add(note);
  }

  /** @param {string} verb */
  describe(verb) {
    return [
      el("b", `${verb} ${format.counted(this.moved, "message")}.`),
      [...this.#targets].map(([name, n]) => el("small", `${format.count(n)} to ${name}`)),
      this.#pending > 0 && el("small", `${format.count(this.#pending)} not confirmed by the target yet`),
      [...this.#skipped].map(([why, n]) => el("small", `${format.count(n)} skipped: ${skipReasons[why] ?? why}`)),
      [...this.#notes].map((note) => el("small", note)),
    ];
  }
}

/** @type {(sum: Map<string, number>, counts: Record<string, number> | null) => void} */
function addCounts(sum, counts) {
  for (const [key, n] of Object.entries(counts ?? {})) sum.set(key, (sum.get(key) ?? 0) + n);
}

/**
 * run repeats the request until the redrive is complete, or the user closes the dialog.
 * @param {string} queue
 * @param {import("./api.js").Query} query
 * @param {import("./dialog.js").Dialog} dialog
 */
async function run(queue, query, dialog) {
  const tally = new Tally(), limit = Number(query.count ?? Infinity), verb = query.dryRun ? "Would move" : "Moved";
  const progress = () => dialog.note(el("p.notice", tally.describe(verb)));
  for (;;) {
    /** @type {RedriveResponse} */
    let part;
    try {
      part = await request("POST", queuePath(queue, "redrive"), { query });
    } catch (error) {
      if (error instanceof Refusal && error.body.now) tally.add(/** @type {RedriveResponse} */ (error.body.now));
      if (tally.moved > 0) progress();
      throw error;
    }
    tally.add(part);
    progress();
    if (part.done || tally.moved >= limit) return tally.describe(verb);
    if (!dialog.isOpen) return ["Stopped. ", tally.describe(verb)];
    query = { ...query, start: part.next, end: part.end };
    if (query.count) query.count = limit - tally.moved;
  }
}

/**
 * @param {string} queue holds the dead letters
 * @param {string} origin is "" for the messages of all queues
 * @param {() => void} ended is called when messages may have moved
 */
export function redrive(queue, origin, ended) {
  const from = labelled("from", { label: "Only messages from", kind: text, blank: "any queue" });
  const to = labelled("to", { label: "Target", kind: text, blank: "each message's origin" });
  const most = labelled("count", { label: "At most", kind: count, blank: "all" });
  from.input.value = origin;
  const query = () => {
    if (!/^([1-9]\d{0,14})?$/.test(most.input.value)) {
      throw new FieldError("count", "At most: write a whole number above 0.");
    }
    const given = [from, to, most].filter(({ input }) => input.value !== "");
    return Object.fromEntries(given.map(({ input }) => [input.name, input.value]));
  };
  openDialog({
    title: `Redrive ${queue}`,
    content: [
      el("p", "This moves the ready messages back to the queue that they came from. Their attempts start again."),
      el("div.fields", from.element, to.element, most.element),
    ],
    submit: "Redrive",
    action: (dialog) => run(queue, { ...query(), ...dialog.consent }, dialog).finally(ended),
    other: ["Count first", async (dialog) => {
      await run(queue, { ...query(), dryRun: 1 }, dialog);
    }],
  });
}
