// The reader of a queue's history. Each request names a cursor, so any node can answer it.
/** @import * as api from "./weida.js" */
/** @import { Cluster } from "./cluster.js" */
/** @import { Json, Request } from "./node.js" */
import { setTimeout as sleep } from "node:timers/promises";
import { queuePath, Semaphore } from "./cluster.js";
import { Gap, Indeterminate, Refused } from "./errors.js";
import { Retries } from "./leases.js";
import { NameLease, POLL_MS } from "./namelease.js";
import { asFailure, Failure } from "./node.js";
import { Received } from "./received.js";
import { formatDuration, milliseconds, refuseUnknown } from "./values.js";

const PAGE_MAX = 1000;
// A reader that follows notices a stop, or a silent node, only after this long.
const READ_WAIT_MS = 2000;
// A store asks for the queue's data losses this often, so that an old one does not excuse a later change of position.
const LOSS_CHECK_INTERVAL_MS = 60_000;

const uidOf = (/** @type {string} */ cursor) => cursor.split("-")[0];
const offsetOf = (/** @type {string} */ cursor) => Number(cursor.split("-")[1]);

/** @implements {api.HistoryRecord} */
class HistoryRecord extends Received {
  /** @param {Json} message */
  constructor(message) {
    super(message);
    this.time = new Date(message.time);
    this.cursor = String(message.cursor);
  }
}

/** @implements {api.Reader} */
export class Reader {
  cursor = "";
  truncated = false;
  #cluster;
  #warn;
  #queuePath;
  #historyPath;
  #namePath;
  #follow;
  #signal;
  #timeoutMs;
  /** Of the history at the start. */
  #end = 0;
  #more = true;
  /** @type {(HistoryRecord | Gap)[]} */
  #fetched = [];
  #stored = "none";
  /** @type {string | undefined} A cursor that may have replaced the stored one. */
  #unconfirmed;
  #storing = new Semaphore(1);
  #fetching = new Semaphore(1);
  /** @type {number | undefined} The term of the last data loss that the stored cursor has outlasted, if known. */
  #loss;
  #lossChecked = performance.now();
  /** Only a reader with a name takes it. */
  #lease;
  /** The start has yet to replace the stored position. */
  #resets = false;
  /** Another reader has the name. */
  #waits = false;
  #closed = false;

  /**
   * @param {Cluster} cluster
   * @param {api.Logger} logger
   * @param {string} queue
   * @param {Omit<api.ReadOptions, "from" | "reset">} options
   */
  constructor(cluster, logger, queue, { follow = false, name, signal, timeoutMs = 30_000, ...unknown }) {
    refuseUnknown(unknown);
    if (name !== undefined && (typeof name !== "string" || /^\.*$/.test(name))) {
      throw new TypeError(`${JSON.stringify(name)} is not the name of a reader`);
    }
    this.#cluster = cluster;
    this.#warn = (/** @type {string} */ text) => logger.warn(`weida: queue ${JSON.stringify(queue)}: ${text}`);
    this.#queuePath = queuePath(queue);
    this.#historyPath = `${queuePath(queue)}/history`;
    this.#namePath = name ? `${queuePath(queue)}/readers/${encodeURIComponent(name)}` : "";
    this.#lease = new NameLease(cluster, this.#namePath);
    this.#follow = follow;
    this.#signal = signal;
    this.#timeoutMs = milliseconds("timeoutMs", timeoutMs);
  }

  /**
   * Turns the start into a cursor, so that no retry can move it.
   * @param {string | number | Date} start
   * @param {boolean} reset
   */
  async open(start, reset) {
    if (reset && !this.#namePath) throw new TypeError("reset needs a name");
    let from = start instanceof Date ? start.toISOString() : String(start);
    if (this.#namePath) await this.#loadPosition(await this.#lastLoss());
    if (!reset && this.#stored !== "none") from = this.#stored;
    const page = await this.#send({ method: "GET", path: this.#historyPath, query: { from, count: "0" } });
    [this.cursor, this.#end, this.truncated] = [page.cursor, page.end, page.truncated];
    const among = page.missed ? `, among the offsets ${page.missed.from} to ${page.missed.end - 1}` : "";
    if (this.truncated) this.#warn(`some messages since the reader's start are cut${among}`);
    [this.#resets, this.#lease.start] = [reset, this.cursor];
    if (reset) for (const holder of this.#lease.leftHolders()) await holder.release();
    if (this.#namePath) await this.#lease.use(() => this.#takeName(0));
    if (this.#resets) this.#warn("the position is not reset until the reader's loop gets the name");
    return this;
  }

  async close() {
    this.#closed = true;
    await this.#lease.release();
  }

  async *[Symbol.asyncIterator]() {
    this.#lease.loops++;
    this.#lease.leaving = false;
    try {
      while (!this.#ended) {
        const item = this.#needsName ? undefined : this.#fetched.shift();
        if (!item) {
          await this.#lease.use(() => this.#fetching.run(() => this.#prepare()));
          continue;
        }
        this.cursor = item.cursor;
        this.#lease.touch();
        if (item instanceof Gap && item.reason === "replaced") this.#loss = undefined;
        if (item instanceof Gap) throw item;
        yield item;
      }
    } finally {
      this.#lease.loops--;
      this.#lease.leaving = this.#done;
      this.#lease.touch();
    }
    await this.#releaseIfDone();
  }

  get #stopped() {
    return this.#closed || Boolean(this.#signal?.aborted);
  }

  get #ended() {
    return this.#stopped || (!this.#more && this.#fetched.length === 0);
  }

  /** The program can be handling no record: no loop is open, and the position is stored. */
  get #done() {
    return this.#lease.loops === 0 && this.cursor === this.#stored;
  }

  get #needsName() {
    return this.#namePath !== "" && (this.#resets || !this.#lease.valid);
  }

  /** Does nothing if another loop has done it first. */
  async #prepare() {
    if (this.#ended) return;
    if (this.#needsName) {
      await this.#takeName(this.#follow ? READ_WAIT_MS : 0);
      if (this.#waits) await sleep(POLL_MS);
    } else if (this.#fetched.length === 0) {
      await this.#fetch();
    }
  }

  /**
   * Asks for the name once, and goes on at the stored position if somebody else has moved that.
   * @param {number} waitMs
   */
  async #takeName(waitMs) {
    const known = this.#stored;
    const { held, renewed, cursor = known } = await this.#lease.take((request) => this.#send({ ...request, waitMs }));
    if (!held) {
      if (held === false && !this.#waits) this.#warn("another reader has the name; waiting");
      this.#waits = true;
      return;
    }
    if (![known, this.#stored, this.#unconfirmed].includes(cursor)) this.#adopt(cursor, renewed);
    this.#waits = false;
    if ((this.#resets || this.#stored === "none") && this.cursor !== this.#stored) await this.store();
    this.#resets = false;
  }

  /**
   * After a data loss or in a new queue, the reader keeps its own cursor, which then shows what was replaced.
   * @param {string} stored
   * @param {boolean} renewed
   */
  #adopt(stored, renewed) {
    const continues = this.#stored !== "none" && !this.#waits;
    // A lease gives its old position to a new queue, and the reader may have passed the gap by then.
    const old = this.#stored;
    const carriedOver = continues && uidOf(stored) !== uidOf(old) && offsetOf(stored) === offsetOf(old);
    const newQueue = carriedOver || uidOf(stored) !== uidOf(this.cursor);
    const keepsCursor = continues && (newQueue || (renewed && offsetOf(stored) < offsetOf(this.#stored)));
    if (!keepsCursor && !this.#resets) this.cursor = stored;
    [this.#stored, this.#unconfirmed, this.#lease.start] = [stored, undefined, stored];
    [this.#fetched, this.#more] = [[], true];
  }

  async #releaseIfDone() {
    if (this.#ended && this.cursor === this.#stored) await this.#lease.release();
  }

  async #fetch() {
    const waitMs = this.#follow ? READ_WAIT_MS : 0;
    /** @type {Record<string, string>} */
    const query = { from: this.cursor, count: String(PAGE_MAX), wait: formatDuration(waitMs) };
    if (!this.#follow) query.end = String(this.#end);
    const page = await this.#send({ method: "GET", path: this.#historyPath, query, waitMs });
    for (const message of page.messages ?? []) if (!message.bodyError) this.#fetched.push(new HistoryRecord(message));
    if (page.gap) this.#fetched.push(new Gap(page.gap));
    this.#more = this.#follow || (page.more ?? true);
  }

  async store(cursor = this.cursor) {
    if (!this.#namePath) throw new TypeError("a reader without a name cannot store its position");
    const inTurn = async () => {
      if (this.#unconfirmed && this.#unconfirmed !== cursor) await this.#advance(this.#unconfirmed);
      await this.#advance(cursor);
    };
    await this.#lease.use(() => this.#storing.run(inTurn));
    this.#lease.leaving = this.#done;
    await this.#releaseIfDone();
  }

  /**
   * Replaces the reader's own position, or whatever a data loss has left of it.
   * @param {string} cursor
   */
  async #advance(cursor) {
    const due = this.#loss === undefined || performance.now() - this.#lossChecked > LOSS_CHECK_INTERVAL_MS;
    let loss = due ? await this.#lastLoss() : undefined;
    const newQueue = this.#stored !== "none" && uidOf(String(cursor)) !== uidOf(this.#stored);
    if (newQueue) {
      // Otherwise a renewal could create the name after it is loaded.
      await this.#lease.take((request) => this.#send(request));
      await this.#loadPosition(await this.#lastLoss());
    }
    try {
      await this.#put(cursor);
    } catch (error) {
      if (!(error instanceof Refused && error.code === "E3009")) throw error;
      loss = await this.#lastLoss();
      if (loss === this.#loss) throw error;
      await this.#loadPosition(loss);
      await this.#put(cursor);
    }
    if (loss !== undefined) [this.#loss, this.#lossChecked] = [loss, performance.now()];
  }

  /** Returns the term of the queue's last data-loss event, or 0. */
  async #lastLoss() {
    return Number((await this.#find(this.#queuePath)).live?.dataLoss?.events.at(-1).term ?? 0);
  }

  /** @param {number} loss */
  async #loadPosition(loss) {
    [this.#stored, this.#loss] = [(await this.#find(this.#namePath)).cursor ?? "none", loss];
  }

  /**
   * Returns a resource, which is empty if it does not exist.
   * @param {string} path
   * @returns {Promise<Json>}
   */
  async #find(path) {
    try {
      return await this.#send({ method: "GET", path });
    } catch (error) {
      if (!(error instanceof Refused && error.code === "E5004")) throw error;
      return {};
    }
  }

  /** @param {string} cursor */
  async #put(cursor) {
    const body = JSON.stringify({ cursor, expected: this.#stored, lease: this.#lease.id });
    try {
      await this.#send({ method: "PUT", path: this.#namePath, body });
    } catch (error) {
      if (error instanceof Indeterminate) this.#unconfirmed = cursor;
      else this.#lease.doubt();
      throw error;
    }
    [this.#stored, this.#unconfirmed, this.#lease.start] = [cursor, undefined, cursor];
  }

  /**
   * Repeats a request until the timeout. One that waits is repeated until the stop, and then has no answer.
   * @param {Request} request
   * @returns {Promise<Json>}
   */
  async #send(request) {
    const deadline = request.waitMs ? Infinity : performance.now() + this.#timeoutMs;
    const retries = new Retries(this.#warn);
    let uncertain = false;
    while (!(request.waitMs && this.#stopped)) {
      const node = this.#cluster.pick();
      try {
        const answer = await this.#cluster.send(node, request, Infinity);
        if (answer.live !== null) return answer;
        node.avoid();
        throw new Failure(`${node.url} does not reach the leader of the queue`);
      } catch (error) {
        const failure = asFailure(error);
        uncertain ||= failure.uncertain && request.method === "PUT";
        if (failure.temporary && performance.now() >= deadline) {
          throw new (uncertain ? Indeterminate : Refused)(failure.message, { code: failure.code });
        }
        await retries.pause(failure);
      }
    }
    return {};
  }
}
