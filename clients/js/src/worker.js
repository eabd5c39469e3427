// The worker loop: it receives messages, runs handlers, and decides which leases to keep.
/** @import * as api from "./weida.js" */
/** @import { Cluster } from "./cluster.js" */
/** @import { Json, Request } from "./node.js" */
import { inspect } from "node:util";
import { queuePath } from "./cluster.js";
import { Refused, Reject, RetryAfter } from "./errors.js";
import { Condition, Leases, Retries, SETTLE_MAX } from "./leases.js";
import { asFailure } from "./node.js";
import { Received } from "./received.js";
import { formatDuration, milliseconds, parseDuration, refuseUnknown } from "./values.js";

const RECEIVE_MAX = 256;
const DEFAULT_ACK_TIMEOUT_MS = 30_000;
// A stopping worker waits for its receive. If it left, an answer on its way would cost the messages an attempt.
const RECEIVE_WAIT_MS = 2000;
// How often a worker looks at the times of its leases, unless they are very short.
const LEASE_POLL_MS = 50;
// If it has not looked for this long, something has blocked the event loop.
const BLOCKED_MS = 100;
// A node keeps 256 bytes of an error, and marks a longer one as shortened.
const ERROR_MAX = 300;

/**
 * Returns the start of what a handler has thrown, as valid Unicode.
 * @param {unknown} error
 */
function describe(error) {
  const text = error instanceof Error ? `${error.name}: ${error.message}` : inspect(error);
  return Buffer.from(text.slice(0, ERROR_MAX)).toString();
}

/** @implements {api.Job} */
class Job extends Received {
  #interrupt;

  /**
   * @param {Json} message
   * @param {AbortController} interrupt
   */
  constructor(message, interrupt) {
    super(message);
    this.#interrupt = interrupt;
    this.attempt = message.attempt;
    this.redelivered = message.redelivered ?? message.attempt > 1;
  }

  get signal() {
    return this.#interrupt.signal;
  }
}

/** @typedef {{ offset: number, extendUntil: number, leaseEnd: number, interrupt: AbortController }} Running */

export class Worker {
  #cluster;
  #logger;
  #queue;
  #handler;
  #concurrency;
  #batch;
  #ackTimeoutMs;
  #extendLimitMs;
  #leases;
  #hasBackoff = false;
  /** @type {Json[]} The messages that are received, and not begun. They are all from one receive. */
  #waiting = [];
  #receivedAt = 0;
  #extendedAt = 0;
  #polledAt = 0;
  #wasBlocked = false;
  #pausedUntil = 0;
  /** A handler has begun since the last pause. Other code that keeps blocking the loop must not stop all jobs. */
  #mayPause = false;
  /** @type {Map<string, Running>} By receipt. */
  #running = new Map();
  /** @type {Set<string>} The receipts in #running whose handlers wait for the end of a pause. */
  #paused = new Set();
  #stopping = false;
  #changed = new Condition();

  /**
   * @param {Cluster} cluster
   * @param {api.Logger} logger
   * @param {string} queue
   * @param {(job: api.Job) => unknown} handler
   * @param {Omit<api.WorkOptions, "signal">} options
   */
  constructor(cluster, logger, queue, handler, options) {
    const { concurrency = 1, batch = 1, ackTimeoutMs = 0, extendLimitMs = 0, ...unknown } = options;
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
    this.#extendLimitMs = extendLimitMs < 0 ? 0 : milliseconds("extendLimitMs", extendLimitMs) || Infinity;
    this.#leases = new Leases(cluster, queue, this.#changed, this.#warn, () => this.#withdrawUnbegun());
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
    let keeping;
    try {
      await this.#readPolicy();
      this.#polledAt = performance.now();
      keeping = setInterval(() => this.#keepLeases(), Math.min(LEASE_POLL_MS, this.#ackTimeoutMs / 6));
      const receiving = this.#receive().finally(async () => {
        this.#stop();
        await this.#changed.until(() => this.#running.size === 0);
        this.#leases.finish();
      });
      const settling = this.#leases.run(this.#ackTimeoutMs).finally(this.#stop);
      for (const loop of await Promise.allSettled([receiving, settling])) {
        if (loop.status === "rejected") throw loop.reason;
      }
    } finally {
      clearInterval(keeping);
      signal.removeEventListener("abort", this.#stop);
    }
  }

  async #readPolicy() {
    const retries = new Retries(this.#warn);
    while (!this.#stopping) {
      try {
        await this.#cluster.learnMembers();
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
    const free = () => this.#concurrency - this.#running.size;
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
        this.#receivedAt = performance.now();
      } catch (error) {
        await retries.pause(error);
      }
      this.#dispatch();
    }
  }

  /** Starts a handler for each waiting message while there is room. A stopping worker withdraws them instead. */
  #dispatch() {
    if (this.#stopping) this.#withdrawWaiting();
    while (this.#running.size < this.#concurrency) {
      const message = this.#waiting.shift();
      if (!message) return;
      if (this.#leases.held.has(message.receipt)) void this.#handle(message);
    }
  }

  #withdrawWaiting() {
    for (const { receipt } of this.#waiting.splice(0)) this.#leases.settle(receipt, "withdraw");
  }

  /** Returns the jobs that have not begun. One lease has ended, so an operator may have ended all of them. */
  #withdrawUnbegun() {
    for (const receipt of this.#paused) this.#leases.settle(receipt, "withdraw");
    this.#withdrawWaiting();
  }

  #keepLeases() {
    const [now, count] = [performance.now(), this.#waiting.length];
    this.#wasBlocked ||= now > this.#polledAt + BLOCKED_MS;
    this.#polledAt = now;
    if (this.#pausedUntil > 0) this.#changed.notify();
    if (count > 0 && now > this.#receivedAt + this.#ackTimeoutMs) {
      this.#withdrawWaiting();
      const time = `${this.#ackTimeoutMs / 1000} s`;
      this.#warn(`${count} messages return to the queue, because no handler became free for them in ${time}`);
    }
    if (now > this.#extendedAt + this.#ackTimeoutMs / 3) this.#extend(now);
    if (this.#extendLimitMs < Infinity) this.#interruptOverdue(now);
  }

  /**
   * Reports whether the next handler must wait. Nothing is sent while a handler blocks the event loop, so after such a
   * handler the worker first extends its leases and stores its settlements.
   */
  #mustPause() {
    const now = performance.now();
    if (this.#mayPause && (this.#wasBlocked || now > this.#polledAt + BLOCKED_MS)) {
      this.#mayPause = false;
      this.#wasBlocked = false;
      this.#polledAt = now;
      this.#pausedUntil = now + this.#ackTimeoutMs / 3;
      this.#extend(now);
    }
    if (this.#leases.unsent.size === 0 || now > this.#pausedUntil) this.#pausedUntil = 0;
    return this.#pausedUntil > 0;
  }

  /** @param {number} now */
  #extend(now) {
    const extension = { ackTimeout: formatDuration(this.#ackTimeoutMs) };
    this.#extendedAt = now;
    for (const [receipt, running] of this.#running) {
      if (now >= running.extendUntil) continue;
      running.leaseEnd = now + this.#ackTimeoutMs;
      this.#leases.settle(receipt, "extend", extension);
    }
    for (const { receipt } of this.#waiting) this.#leases.settle(receipt, "extend", extension);
  }

  /** @param {number} now */
  #interruptOverdue(now) {
    for (const { offset, extendUntil, leaseEnd, interrupt } of this.#running.values()) {
      if (now <= Math.max(extendUntil, leaseEnd) || interrupt.signal.aborted) continue;
      const text = `the lease of offset ${offset} has ended, because its handler has passed extendLimitMs`;
      this.#warn(text);
      interrupt.abort(new Error(text));
    }
  }

  /** @param {Json} message */
  async #handle(message) {
    const { receipt, attempt, offset } = message;
    const handler = this.#handler;
    const interrupt = new AbortController();
    const leaseEnd = Math.max(this.#receivedAt, this.#extendedAt) + this.#ackTimeoutMs;
    this.#running.set(receipt, { offset, extendUntil: performance.now() + this.#extendLimitMs, leaseEnd, interrupt });
    try {
      while (this.#mustPause()) {
        this.#paused.add(receipt);
        await this.#changed.next();
        this.#paused.delete(receipt);
        if (this.#stopping || !this.#leases.held.has(receipt)) {
          this.#leases.settle(receipt, "withdraw");
          return;
        }
      }
      this.#mayPause = true;
      await (async () => handler(new Job(message, interrupt)))(); // a synchronous throw must not dispatch recursively
      this.#leases.settle(receipt, "accept");
    } catch (error) {
      const failure = { error: describe(error) };
      if (error instanceof Reject) {
        this.#leases.settle(receipt, "reject", failure);
      } else if (error instanceof RetryAfter) {
        this.#leases.settle(receipt, "release", { delay: formatDuration(Math.max(error.delayMs, 1)), ...failure });
      } else {
        // Without a pause, a message that always fails would keep the worker and the cluster busy.
        const pause = { delay: formatDuration(Math.min(25 * 2 ** attempt, 2000)) };
        this.#leases.settle(receipt, "release", this.#hasBackoff ? failure : { ...pause, ...failure });
        const queue = JSON.stringify(this.#queue);
        this.#logger.error(`weida: queue ${queue}: attempt ${attempt} of offset ${offset} failed:`, error);
      }
    } finally {
      this.#running.delete(receipt);
      this.#dispatch();
      this.#changed.notify();
    }
  }
}
