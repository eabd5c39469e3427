// The results of a publish: those in a node's answer, and the copies of a message over several attempts.
/** @import * as api from "./weida.js" */
/** @import { Json } from "./node.js" */

const NAMED_MAX = 5; // queues in the text of an error

/**
 * Reports whether another attempt may cure a failure.
 * @param {Json} result
 */
export function isTemporary({ outcome, code }) {
  // These codes are about a node or a connection, and not about the message.
  return outcome !== "refused" || /^E(2|4|1005|1103|5016)/.test(code);
}

/** @implements {api.Evidence} */
export class Evidence {
  /** @param {Json} evidence */
  constructor({ level, flushed = false, n = level === "stored" ? 1 : 0 }) {
    this.level = level;
    this.replicas = n;
    this.flushed = flushed;
  }

  toString() {
    if (this.level === "stored") return this.flushed ? "stored:flushed" : "stored:written";
    if (this.level === "replicated") return `replicated:${this.replicas}${this.flushed ? ":flushed" : ""}`;
    return this.level;
  }
}

/**
 * @param {Json} result
 * @returns {api.Copy}
 */
function decodeCopy({ queue, outcome, offset, evidence, repeat = false, code, detail }) {
  return { queue, outcome, offset, evidence: evidence ? new Evidence(evidence) : undefined, repeat, code, detail };
}

/**
 * @param {api.Copy} copy
 * @returns {api.Copy}
 */
function inDoubt(copy) {
  return copy.outcome === "refused" ? { ...copy, outcome: "indeterminate" } : copy;
}

/** What all attempts of one message to an exchange have shown about its queues. A copy with evidence is stored. */
export class Copies {
  /** @type {api.Copy[]} */
  all = [];
  #unanswered = false;

  /** Notes an attempt that may have stored a copy in any queue. */
  noteUnanswered() {
    this.#unanswered = true;
    this.all = this.all.map(inDoubt);
  }

  /**
   * Takes the copies of an attempt, and reports whether another attempt may add a missing one.
   * @param {Json[]} results
   */
  merge(results) {
    const earlier = new Map(this.all.map((copy) => [copy.queue, copy]));
    let temporary = false;
    const merged = results.map((result) => {
      let copy = decodeCopy(result);
      const before = earlier.get(copy.queue) ?? copy;
      earlier.delete(copy.queue);
      if (before.evidence && !copy.evidence) copy = before;
      else if (this.#unanswered || before.outcome === "indeterminate") copy = inDoubt(copy);
      temporary ||= !copy.evidence && isTemporary(result);
      return copy;
    });
    // A queue that is no longer bound keeps its copy, and needs none otherwise.
    this.all = [...merged, ...[...earlier.values()].filter((copy) => copy.evidence)];
    return temporary;
  }

  missing() {
    return this.all.filter((copy) => !copy.evidence);
  }

  isPartial() {
    const missing = this.missing();
    return missing.length > 0 && missing.length < this.all.length && missing.every((c) => c.outcome === "refused");
  }

  lowestEvidence() {
    const stored = this.all.flatMap((copy) => copy.evidence ?? []);
    if (stored.length === 0) return new Evidence({ level: "none" });
    const { level, replicas } = stored.reduce((lowest, e) => (e.replicas < lowest.replicas ? e : lowest));
    return new Evidence({ level, n: replicas, flushed: stored.every((e) => e.flushed) });
  }
}

/** @param {api.Copy[]} copies */
export function nameQueues(copies) {
  const names = copies.slice(0, NAMED_MAX).map(({ queue, code }) => `${JSON.stringify(queue)} (${code})`);
  const others = copies.length > NAMED_MAX ? ` and ${copies.length - NAMED_MAX} more` : "";
  return `the ${copies.length === 1 ? "queue" : "queues"} ${names.join(", ")}${others}`;
}
