// The lease that makes a reader the only one of its name.
/** @import { Cluster } from "./cluster.js" */
/** @import { Json, Request } from "./node.js" */
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { Semaphore } from "./cluster.js";
import { Failure } from "./node.js";

const RENEW_INTERVAL_MS = 2000;
// The time between two checks of a lease, and between two requests for a name that another reader has.
export const POLL_MS = 250;
// A reader that the program has not called for this long gives up its name.
const IDLE_MAX_MS = 300_000;

/** @type {Set<NameLease>} Those that a queue may have. */
const held = new Set();
process.on("beforeExit", () => held.forEach((lease) => void lease.release()));

/** Is renewed in the background, so that a slow handler keeps the name. That does not keep the process running. */
export class NameLease {
  /** The cursor that the name gets if the queue does not have it. */
  start = "";
  /** The reader's open loops, each of which may be handling a record. */
  loops = 0;
  /** The program has left the reader's loop, and has stored its position. */
  leaving = false;
  #cluster;
  #path;
  #id = randomUUID();
  #requesting = new Semaphore(1);
  #validUntil = -Infinity;
  #renewedAt = -Infinity;
  /** When another reader of the same client last found the name in use. */
  #wantedAt = -Infinity;
  #renewing = false;
  /** Of the reader that are under way. */
  #calls = 0;
  #calledAt = performance.now();

  /**
   * @param {Cluster} cluster
   * @param {string} path
   */
  constructor(cluster, path) {
    this.#cluster = cluster;
    this.#path = path;
  }

  /** @param {Cluster} cluster */
  static of(cluster) {
    return [...held].filter((lease) => lease.#cluster === cluster);
  }

  get valid() {
    return performance.now() < this.#validUntil;
  }

  /** What a request that stores a position gives as its lease. */
  get id() {
    return held.has(this) ? this.#id : undefined;
  }

  /** Makes the reader ask for its name again before its next record. */
  doubt() {
    if (held.has(this)) this.#validUntil = -Infinity;
  }

  touch() {
    this.#calledAt = performance.now();
  }

  /** @param {() => Promise<void>} call */
  async use(call) {
    this.#calls++;
    try {
      await call();
    } finally {
      this.#calls--;
      this.touch();
    }
  }

  /**
   * Asks for the name. If the cluster has no leases, the answer is held and lacks a cursor.
   * @param {(request: Request) => Promise<Json>} send
   * @returns {Promise<Json>}
   */
  async take(send) {
    /** @type {Json} */
    let answer = { held: true };
    await this.#requesting.run(async () => {
      const sent = performance.now();
      answer = await send(this.#request({ cursor: this.start }));
      if (answer.held) {
        [this.#renewedAt, this.#validUntil] = [sent, sent + answer.seconds * 1000];
        held.add(this);
        if (!this.#renewing) void this.#keep();
      } else {
        this.#forget();
        for (const other of this.leftHolders()) other.#wantedAt = sent;
      }
    });
    return answer;
  }

  /** Makes one attempt, and never rejects. If the attempt fails, the lease expires. */
  async release() {
    if (!this.valid) return this.#forget(); // a request for the name may be waiting for the end of an outage
    await this.#requesting.run(async () => {
      if (!held.has(this)) return;
      this.#forget();
      await this.#attempt({ release: true }).catch(() => {});
    });
  }

  /** Returns the client's leases on this name whose readers have no open loop and no call under way. */
  leftHolders() {
    return NameLease.of(this.#cluster).filter((other) => other.#path === this.#path && !other.loops && !other.#calls);
  }

  #forget() {
    this.#validUntil = -Infinity;
    held.delete(this);
  }

  /**
   * @param {Json} fields
   * @returns {Request}
   */
  #request(fields) {
    return { method: "POST", path: this.#path, body: JSON.stringify({ lease: this.#id, ...fields }) };
  }

  /** @param {Json} fields */
  async #attempt(fields) {
    return this.#cluster.send(this.#cluster.pick(), this.#request(fields), 2 * RENEW_INTERVAL_MS);
  }

  /** A program that waits for a name which it has itself is probably done with the earlier reader. */
  #isAbandoned() {
    const now = performance.now();
    const unneeded = this.leaving || now - this.#wantedAt < RENEW_INTERVAL_MS;
    return this.#calls === 0 && now - this.#calledAt >= (unneeded ? RENEW_INTERVAL_MS : IDLE_MAX_MS);
  }

  async #keep() {
    this.#renewing = true;
    while (held.has(this) && this.valid) {
      const due = performance.now() - this.#renewedAt >= RENEW_INTERVAL_MS;
      if (this.#isAbandoned()) await this.release();
      else if (due) await this.#requesting.run(() => this.#renew());
      await sleep(POLL_MS, undefined, { ref: false });
    }
    this.#renewing = false;
  }

  /** Leaves any answer but a renewal to the reader's next call, which then asks again. */
  async #renew() {
    if (!this.valid) return;
    const sent = performance.now();
    try {
      const answer = await this.#attempt({ cursor: this.start });
      [this.#renewedAt, this.#validUntil] = [sent, answer.renewed ? sent + answer.seconds * 1000 : -Infinity];
    } catch (error) {
      if (!(error instanceof Failure && error.temporary)) this.#validUntil = -Infinity;
    }
  }
}
