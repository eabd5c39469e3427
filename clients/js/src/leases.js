// The settlements and extensions of a worker's messages.
/** @import { Cluster } from "./cluster.js" */
/** @import { Json } from "./node.js" */
import { setTimeout as sleep } from "node:timers/promises";
import { queuePath, retryPause } from "./cluster.js";
import { Indeterminate, Refused } from "./errors.js";
import { asFailure, Failure } from "./node.js";

export const SETTLE_MAX = 1000;
const SETTLE_TIMEOUT_MIN_MS = 1000;
const SETTLE_TIMEOUT_MAX_MS = 5000;
// How long a stopping worker tries to store its last settlements.
const FLUSH_TIMEOUT_MS = 30_000;

/**
 * Leaves time to try another node before a lease ends. It grows with failures, because all nodes may be slow.
 * @param {number} ackTimeoutMs
 * @param {number} failures
 */
function settleTimeoutMs(ackTimeoutMs, failures) {
  return Math.min(Math.max(ackTimeoutMs / 4, SETTLE_TIMEOUT_MIN_MS) * 2 ** failures, SETTLE_TIMEOUT_MAX_MS);
}

/** Paces the attempts of a request that is repeated without a limit, and reports an outage. */
export class Retries {
  failures = 0;
  #warn;

  /** @param {(text: string) => void} warn */
  constructor(warn) {
    this.#warn = warn;
  }

  /** @param {unknown} error */
  async pause(error) {
    const { message, code, temporary } = asFailure(error);
    if (!temporary) throw new Refused(message, { code });
    if (++this.failures % 60 === 5) this.#warn(`trying again: ${message}`);
    await sleep(retryPause(this.failures));
  }
}

/** Lets the loops of a worker wait for a change of its state. */
export class Condition {
  /** @type {((value?: unknown) => void)[]} */
  #waiting = [];

  notify = () => {
    for (const resolve of this.#waiting.splice(0)) resolve();
  };

  next() {
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** @param {() => unknown} holds */
  async until(holds) {
    while (!holds()) await this.next();
  }
}

/** Stores the settlements and extensions of a worker's messages. */
export class Leases {
  /** @type {Set<string>} The receipts that are neither settled nor lost. */
  held = new Set();
  /** @type {Map<string, Json>} By receipt. A settlement stays here until a node has answered it. */
  unsent = new Map();
  #cluster;
  #path;
  #changed;
  #warn;
  #onStale;
  #flushUntil = Infinity;

  /**
   * @param {Cluster} cluster
   * @param {string} queue
   * @param {Condition} changed
   * @param {(text: string) => void} warn
   * @param {() => void} onStale Called when a node answers that a lease has ended.
   */
  constructor(cluster, queue, changed, warn, onStale) {
    this.#cluster = cluster;
    this.#path = `${queuePath(queue)}/messages/settle`;
    this.#changed = changed;
    this.#warn = warn;
    this.#onStale = onStale;
  }

  /**
   * @param {string} receipt
   * @param {"accept" | "release" | "reject" | "withdraw" | "extend"} verb
   * @param {{ delay?: string, ackTimeout?: string, error?: string }} [fields]
   */
  settle(receipt, verb, fields) {
    if (!this.held.has(receipt)) return;
    if (verb !== "extend") this.held.delete(receipt);
    this.unsent.set(receipt, { receipt, verb, ...fields });
    this.#changed.notify();
  }

  /** Makes run return once the settlements are stored. */
  finish() {
    this.#flushUntil = performance.now() + FLUSH_TIMEOUT_MS;
    this.#changed.notify();
  }

  /** @param {number} ackTimeoutMs */
  async run(ackTimeoutMs) {
    const retries = new Retries(this.#warn);
    for (;;) {
      await this.#changed.until(() => this.unsent.size > 0 || this.#flushUntil < Infinity);
      if (this.unsent.size === 0) return;
      if (performance.now() > this.#flushUntil) {
        const count = this.unsent.size;
        throw new Indeterminate(`no node has confirmed the last ${count} settlements, so their messages may return`);
      }
      try {
        const batch = [...this.unsent.values()].slice(0, SETTLE_MAX);
        await this.#send(batch, settleTimeoutMs(ackTimeoutMs, retries.failures));
        retries.failures = 0;
      } catch (error) {
        await retries.pause(error);
      }
      this.#changed.notify();
    }
  }

  /**
   * @param {Json[]} batch
   * @param {number} timeoutMs
   */
  async #send(batch, timeoutMs) {
    const [node, body] = [this.#cluster.pick(), JSON.stringify({ settlements: batch })];
    const answer = await this.#cluster.send(node, { method: "POST", path: this.#path, body }, timeoutMs);
    let again;
    let stale = false;
    for (const [i, settlement] of batch.entries()) {
      const { outcome, code, detail, offset } = answer.results[i];
      if (outcome === "indeterminate" || /^E[24]/.test(code)) {
        again = new Failure(detail, { code });
        continue;
      }
      if (this.unsent.get(settlement.receipt) === settlement) this.unsent.delete(settlement.receipt);
      if (outcome !== "ok") {
        this.held.delete(settlement.receipt);
        this.#warn(`the ${settlement.verb} of offset ${offset} had no effect: ${detail}`);
        stale ||= code === "E3001";
      }
    }
    if (stale) this.#onStale();
    if (again) {
      node.avoid();
      throw again;
    }
  }
}
