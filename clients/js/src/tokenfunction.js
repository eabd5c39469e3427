// The token that a function of the program returns, and its renewal.
import { setTimeout as sleep } from "node:timers/promises";
import { Failure } from "./node.js";
import { isToken, REPLACEMENT_WAIT_MS } from "./token.js";

/** @typedef {() => string | Promise<string>} Source */

// The least time between two calls while the token is usable, or after a failure.
const PAUSE_MS = 1000;
// The longest wait of one attempt for a call.
const WAIT_MS = 10_000;

/**
 * Returns when a JWT ends. Any other token has no end.
 * @param {string} token
 */
function endMs(token) {
  try {
    return (JSON.parse(Buffer.from(token.split(".")[1], "base64url").toString()).exp ?? Infinity) * 1000;
  } catch {
    return Infinity;
  }
}

/**
 * Returns how long a JWT lasts from a time. Any other token, and one that has ended by then, lasts until a denial.
 * @param {string} token
 * @param {number} from
 */
function remainingMs(token, from) {
  const remaining = endMs(token) - from;
  return remaining > 0 ? remaining : Infinity;
}

export class TokenFunction {
  /** @type {string | undefined} */
  value;
  #source;
  #usableUntil = -Infinity;
  #callAt = -Infinity;
  /** @type {Promise<void> | undefined} */
  #call;
  #problem = "";
  #accepted = false;
  /** @type {number | undefined} The time of the first denial since a token was accepted. */
  #deniedAt;

  /** @param {Source} source */
  constructor(source) {
    this.#source = source;
  }

  /**
   * Starts a call that is due, and waits for it only if there is no usable token. It may throw a Failure.
   * @param {number} timeoutMs
   */
  async prepare(timeoutMs) {
    if (Date.now() >= this.#callAt) this.#call ??= this.#renew().finally(() => (this.#call = undefined));
    if (Date.now() < this.#usableUntil) return;
    if (this.#call) {
      const ended = new AbortController();
      const late = sleep(Math.min(timeoutMs, WAIT_MS), undefined, { signal: ended.signal });
      await Promise.race([this.#call, late]).finally(() => ended.abort());
    }
    if (Date.now() >= this.#usableUntil) throw new Failure(`the token function ${this.#problem}`);
  }

  async #renew() {
    this.#problem = "has not returned";
    try {
      const value = await this.#source();
      if (typeof value !== "string" || !isToken(value.trim())) throw new TypeError("its result is not a token");
      this.value = value.trim();
      const remaining = remainingMs(this.value, Date.now());
      this.#usableUntil = Date.now() + Math.max(remaining, PAUSE_MS);
      this.#callAt = Date.now() + Math.max(remaining / 2, PAUSE_MS);
    } catch (error) {
      this.#problem = `has failed: ${error}`;
      this.#callAt = Date.now() + PAUSE_MS;
    }
  }

  noteAccepted() {
    this.#accepted = true;
    this.#deniedAt = undefined;
  }

  /**
   * Notes a denial, and reports whether it is too early to give up.
   * @param {string | undefined} denied
   * @param {number} sentAt
   */
  awaitsRenewal(denied, sentAt) {
    if (denied === this.value) this.#usableUntil = this.#callAt = -Infinity;
    // A token may end while its request waits for messages, and the cluster's clock may be a little ahead.
    if (remainingMs(denied ?? "", sentAt) < Date.now() - sentAt + PAUSE_MS) return true;
    // A file or a cache keeps its last token while the provider is down.
    if (this.#accepted && endMs(denied ?? "") <= Date.now()) return true;
    this.#deniedAt ??= performance.now();
    return this.#accepted && performance.now() < this.#deniedAt + REPLACEMENT_WAIT_MS;
  }
}
