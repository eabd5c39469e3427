// The worker loop: it receives messages, runs handlers, extends leases and settles.
/** @import * as api from "./weida.js" */
/** @import { Cluster } from "./cluster.js" */
/** @import { Json, Request } from "./node.js" */
import { setTimeout as sleep } from "node:timers/promises";
import { queuePath, retryPause } from "./cluster.js";
import { Indeterminate, Refused, Reject, RetryAfter } from "./errors.js";
import { asFailure, Failure } from "./node.js";
import { formatDuration, milliseconds, parseDuration, refuseUnknown } from "./values.js";

const RECEIVE_MAX = 256;
const SETTLE_MAX = 1000;
const DEFAULT_ACK_TIMEOUT_MS = 30_000;
// A stopping worker waits for its receive. If it left, an answer on its way would cost the messages an attempt.
const RECEIVE_WAIT_MS = 2000;
const SETTLE_TIMEOUT_MIN_MS = 1000;
const SETTLE_TIMEOUT_MAX_MS = 5000;
// How long a stopping worker tries to store its last settlements.
const FLUSH_TIMEOUT_MS = 30_000;
const EXTEND_EVERY_MAX_MS = 3600_000; // a timer takes at most 24 days

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** @implements {api.Job} */
class Job {
  /** @param {Json} message */
  constructor({ body, bodyBase64, headers, headersBase64 = {}, offset, attempt, ...routing }) {
    this.body = body === undefined ? Buffer.from(bodyBase64, "base64") : Buffer.from(body);
    this.headers = headers;
    this.binaryHeaders = Object.fromEntries(
      Object.entries(headersBase64).map(([name, value]) => [name, Buffer.from(value, "base64")]),
    );
    this.offset = offset;
    this.attempt = attempt;
    this.priority = routing.priority ?? 0;
    this.exchange = routing.exchange ?? "";
    this.routingKey = routing.routingKey ?? "";
  }

  text() {
    return utf8.decode(this.body);
  }

  json() {
    return JSON.parse(this.text());
  }
}

/**
 * Leaves time to try another node before a lease ends. It grows with failures, because all nodes may be slow.
 * @param {number} ackTimeoutMs
 * @param {number} failures
 */
function settleTimeoutMs(ackTimeoutMs, failures) {
  return Math.min(Math.max(ackTimeoutMs / 4, SETTLE_TIMEOUT_MIN_MS) * 2 ** failures, SETTLE_TIMEOUT_MAX_MS);
}

/** Paces the attempts of a request that is repeated without a limit, and reports an outage. */
class Retries {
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
class Condition {
  /** @type {((value?: unknown) => void)[]} */
  #waiting = [];

  notify = () => {
    for (const resolve of this.#waiting.splice(0)) resolve();
  };

  /** @param {() => unknown} holds */
  async until(holds) {
    while (!holds()) await new Promise((resolve) => this.#waiting.push(resolve));
  }
}

/** Stores the settlements and extensions of a worker's messages. */
class Leases {
  /** @type {Set<string>} The receipts that are neither settled nor lost. */
  held = new Set();
  /** @type {Map<string, Json>} By receipt. A settlement stays here until a node has answered it. */
  unsent = new Map();
  #cluster;
  #path;
  #changed;
  #warn;
  #canWithdraw = true;
  #flushUntil = Infinity;

  /**
   * @param {Cluster} cluster
   * @param {string} queue
   * @param {Condition} changed
   * @param {(text: string) => void} warn
   */
  constructor(cluster, queue, changed, warn) {
    this.#cluster = cluster;
    this.#path = `${queuePath(queue)}/messages/settle`;
    this.#changed = changed;
    this.#warn = warn;
  }

  /**
   * @param {string} receipt
   * @param {"accept" | "release" | "reject" | "withdraw" | "extend"} verb
   * @param {{ delay?: string, ackTimeout?: string }} [fields]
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
    const withdraws = batch.filter(({ verb }) => verb === "withdraw");
    if (!this.#canWithdraw) for (const settlement of withdraws) settlement.verb = "release";
    const [node, body] = [this.#cluster.pick(), JSON.stringify({ settlements: batch })];
    let answer;
    try {
      answer = await this.#cluster.send(node, { method: "POST", path: this.#path, body }, timeoutMs);
    } catch (error) {
      const { code } = asFailure(error);
      if (withdraws.length === 0 || !this.#canWithdraw || !["E5009", "E1020"].includes(code)) throw error;
      this.#warn("the cluster cannot withdraw messages, so each of them loses an attempt");
      this.#canWithdraw = false;
      return;
    }
    let again;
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
      }
    }
    if (again) {
      node.avoid();
      throw again;
    }
  }
}

export class Worker {
  #cluster;
  #logger;
  #queue;
  #handler;
  #concurrency;
  #batch;
  #ackTimeoutMs;
  #leases;
  #hasBackoff = false;
  /** @type {Json[]} The messages that are received, and not begun. */
  #waiting = [];
  #running = 0;
  #stopping = false;
  #changed = new Condition();

  /**
   * @param {Cluster} cluster
   * @param {api.Logger} logger
   * @param {string} queue
   * @param {(job: api.Job) => unknown} handler
   * @param {Omit<api.WorkOptions, "signal">} options
   */
  constructor(cluster, logger, queue, handler, { concurrency = 1, batch = 1, ackTimeoutMs = 0, ...unknown }) {
    refuseUnknown(unknown);
    if (typeof handler !== "function") throw new TypeError("the handler must be a function");
    if (!Number.isInteger(concurrency) || concurrency < 1) {
      throw new RangeError(`concurrency must be at least 1, not ${concurrency}`);
    }
    if (!Number.isInteger(batch) || batch < 1 || batch > RECEIVE_MAX) {
      throw new RangeError(`batch must be from 1 to ${RECEIVE_MAX}, not ${batch}`);
    }
    this.#cluster = cluster;
    this.#logger = logger;
    this.#queue = queue;
    this.#handler = handler;
    this.#concurrency = concurrency;
    this.#batch = batch;
    this.#ackTimeoutMs = milliseconds("ackTimeoutMs", ackTimeoutMs);
    this.#leases = new Leases(cluster, queue, this.#changed, this.#warn);
  }

  /** @param {string} text */
  #warn = (text) => this.#logger.warn(`weida: queue ${JSON.stringify(this.#queue)}: ${text}`);

  #stop = () => {
    this.#stopping = true;
    this.#dispatch();
    this.#changed.notify();
  };

  /** @param {AbortSignal} signal */
  async run(signal) {
    if (signal.aborted) return;
    signal.addEventListener("abort", this.#stop);
    let extending;
    try {
      await this.#readPolicy();
      const extension = { ackTimeout: formatDuration(this.#ackTimeoutMs) };
      const extend = () => this.#leases.held.forEach((receipt) => this.#leases.settle(receipt, "extend", extension));
      extending = setInterval(extend, Math.min(this.#ackTimeoutMs / 3, EXTEND_EVERY_MAX_MS));
      const receiving = this.#receive().finally(async () => {
        this.#stop();
        await this.#changed.until(() => this.#running === 0);
        this.#leases.finish();
      });
      const settling = this.#leases.run(this.#ackTimeoutMs).finally(this.#stop);
      for (const loop of await Promise.allSettled([receiving, settling])) {
        if (loop.status === "rejected") throw loop.reason;
      }
    } finally {
      clearInterval(extending);
      signal.removeEventListener("abort", this.#stop);
    }
  }

  async #readPolicy() {
    const retries = new Retries(this.#warn);
    while (!this.#stopping) {
      try {
        await this.#cluster.supportsKeys(); // this learns the members
        const policy = (await this.#cluster.describe(this.#queue)).spec?.delivery ?? {};
        this.#ackTimeoutMs ||= parseDuration(policy.ackTimeout ?? "") || DEFAULT_ACK_TIMEOUT_MS;
        this.#hasBackoff = "backoff" in policy;
        return;
      } catch (error) {
        if (asFailure(error).code === "E5004") {
          throw new Refused(`there is no queue ${JSON.stringify(this.#queue)}`, { code: "E1001" });
        }
        await retries.pause(error);
      }
    }
  }

  async #receive() {
    const retries = new Retries(this.#warn);
    const path = `${queuePath(this.#queue)}/messages/receive`;
    const times = { wait: formatDuration(RECEIVE_WAIT_MS), ackTimeout: formatDuration(this.#ackTimeoutMs) };
    const free = () => this.#concurrency - this.#running;
    for (;;) {
      await this.#changed.until(() => this.#stopping || (free() > 0 && this.#leases.unsent.size <= SETTLE_MAX));
      if (this.#stopping) return;
      const max = String(Math.min(Math.max(free(), this.#batch), RECEIVE_MAX));
      /** @type {Request} */
      const request = { method: "POST", path, query: { ...times, max }, waitMs: RECEIVE_WAIT_MS };
      try {
        for (const message of (await this.#cluster.send(this.#cluster.pick(), request, Infinity)).messages) {
          this.#leases.held.add(message.receipt);
          this.#waiting.push(message);
        }
        retries.failures = 0;
      } catch (error) {
        await retries.pause(error);
      }
      this.#dispatch();
    }
  }

  /** Starts a handler for each waiting message while there is room. A stopping worker withdraws them instead. */
  #dispatch() {
    while (this.#stopping || this.#running < this.#concurrency) {
      const message = this.#waiting.shift();
      if (!message) return;
      if (this.#stopping) this.#leases.settle(message.receipt, "withdraw");
      else if (this.#leases.held.has(message.receipt)) void this.#handle(message);
    }
  }

  /** @param {Json} message */
  async #handle(message) {
    const { receipt, attempt, offset } = message;
    const handler = this.#handler;
    this.#running++;
    try {
      await (async () => handler(new Job(message)))(); // a synchronous throw must not call dispatch recursively
      this.#leases.settle(receipt, "accept");
    } catch (error) {
      if (error instanceof Reject) {
        this.#leases.settle(receipt, "reject");
      } else if (error instanceof RetryAfter) {
        this.#leases.settle(receipt, "release", { delay: formatDuration(Math.max(error.delayMs, 1)) });
      } else {
        // Without a pause, a message that always fails would keep the worker and the cluster busy.
        const pause = { delay: formatDuration(Math.min(25 * 2 ** attempt, 2000)) };
        this.#leases.settle(receipt, "release", this.#hasBackoff ? {} : pause);
        const queue = JSON.stringify(this.#queue);
        this.#logger.error(`weida: queue ${queue}: attempt ${attempt} of offset ${offset} failed:`, error);
      }
    } finally {
      this.#running--;
      this.#dispatch();
      this.#changed.notify();
    }
  }
}
