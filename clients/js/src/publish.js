// The encoding of messages, and the retries of a publish.
/** @import * as api from "./weida.js" */
/** @import { Cluster } from "./cluster.js" */
/** @import { Json, Request } from "./node.js" */
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { exchangePath, queuePath, retryPause } from "./cluster.js";
import { BatchError, BelowRequest, Indeterminate, PartlyStored, Refused, WeidaError } from "./errors.js";
import { asFailure, CONNECT_TIMEOUT_MS, Failure } from "./node.js";
import { Copies, Evidence, isTemporary, nameQueues } from "./results.js";
import { formatDuration, milliseconds, refuseUnknown } from "./values.js";

const BATCH_MESSAGES = 1000;
const BATCH_BYTES = 4 << 20; // with Base64, a batch stays below a node's limit of 8 MiB
// A larger body is sent as the body of a request of its own. A smaller one goes in a batch, which takes any header.
const INLINE_BYTES = 1 << 20;
// A node limits the header of a request, so a message with more bytes of headers goes in a batch too.
const REQUEST_HEADER_BYTES = 8 << 10;
const MESSAGE_DAYS_MAX = 3650; // of a delay and a time to live
const PRIORITY_MAX = 255;
const NAME_MAX = 255; // of a routing key and a group, in bytes
const PLAIN_HEADER = /^[\w.-]+:([!-~\x80-\xff]([ -~\x80-\xff]*[!-~\x80-\xff])?)?$/;

/** @typedef {{ name: string, isExchange?: boolean, allowUnroutable?: boolean }} Destination */

/**
 * Returns a copy of a string or of bytes, so that every attempt sends the same.
 * @param {unknown} value
 */
function bytesOf(value) {
  if (typeof value === "string") return Buffer.from(value);
  if (value instanceof ArrayBuffer) return Buffer.from(value.slice(0));
  if (ArrayBuffer.isView(value)) return Buffer.from(new Uint8Array(value.buffer, value.byteOffset, value.byteLength));
  return undefined;
}

/**
 * Throws for a value such as a Promise, a Map or a Blob, whose JSON would be {}.
 * @param {unknown} body
 */
function jsonOf(body) {
  const kind = Object.prototype.toString.call(body).slice("[object ".length, -1);
  if (!["Object", "Array", "Number", "Boolean", "Null", "Date"].includes(kind)) {
    throw new TypeError(`a body is bytes, a string or a value for JSON, not ${kind}`);
  }
  return Buffer.from(JSON.stringify(body));
}

/**
 * @param {NonNullable<api.Message["headers"]>} headers
 * @returns {Iterable<[string, unknown]>}
 */
function entriesOf(headers) {
  if (typeof headers !== "object") throw new TypeError("headers is an object, a Map or a Headers");
  return Symbol.iterator in headers ? headers : Object.entries(headers);
}

/** A message, and what its attempts have shown so far. */
class Outgoing {
  /** The start of the first attempt that may have stored the message. */
  uncertainSince = Infinity;
  copies = new Copies();
  /** @type {api.Published | WeidaError | undefined} */
  result;

  /** @param {api.ExchangeMessage} message */
  constructor(message) {
    if (!("body" in Object(message))) throw new TypeError("a message of a batch is an object with a body");
    const { body, headers, key, delayMs, ttlMs, priority = 0, group = "", routingKey = "", ...unknown } = message;
    refuseUnknown(unknown);
    if (key !== undefined && !(typeof key === "string" && /^[!-~]{1,255}$/.test(key))) {
      throw new TypeError("a key is a string of 1 to 255 characters of visible ASCII");
    }
    if (!Number.isInteger(priority) || priority < 0 || priority > PRIORITY_MAX) {
      const given = typeof priority === "number" ? priority : `a value of type ${typeof priority}`;
      throw new RangeError(`a priority is an integer from 0 to ${PRIORITY_MAX}, not ${given}`);
    }
    for (const [what, name] of [["routing key", routingKey], ["group", group]]) {
      if (typeof name !== "string" || /\p{Surrogate}/u.test(name) || Buffer.byteLength(name) > NAME_MAX) {
        throw new TypeError(`a ${what} is a string of at most ${NAME_MAX} bytes in UTF-8`);
      }
    }
    this.key = key;
    this.priority = priority;
    this.routingKey = routingKey;
    const bytes = bytesOf(body);
    this.body = bytes ?? jsonOf(body);
    /** @type {Map<string, Buffer>} */
    this.headers = new Map(bytes ? [] : [["content-type", Buffer.from("application/json")]]);
    this.size = this.body.length + Buffer.byteLength(JSON.stringify(routingKey + group)) + 512;
    this.large = this.body.length > INLINE_BYTES;
    for (const [name, given] of entriesOf(headers ?? {})) {
      const value = bytesOf(given);
      if (!value) throw new TypeError(`the header ${JSON.stringify(name)} must be a string or bytes`);
      this.headers.set(name.toLowerCase(), value);
      this.size += name.length + value.length + 8;
      this.large &&= PLAIN_HEADER.test(`${name}:${value.toString("latin1")}`);
    }
    const headerBytes = [...this.headers].reduce((sum, [name, value]) => sum + name.length + value.length + 8, 0);
    this.large &&= headerBytes <= REQUEST_HEADER_BYTES;
    /** @type {Json} The fields of a batch that are also parameters. */
    this.options = {};
    if (delayMs !== undefined) this.options.delay = formatDuration(milliseconds("delayMs", delayMs, MESSAGE_DAYS_MAX));
    if (ttlMs !== undefined) this.options.ttl = formatDuration(milliseconds("ttlMs", ttlMs, MESSAGE_DAYS_MAX));
    if (priority) this.options.priority = priority;
    if (group) this.options.group = group;
    if (routingKey) this.options.routingKey = routingKey;
  }

  /** Reports whether the message has been routed, and so waits for one of its queues if it has no result. */
  isRouted() {
    return this.copies.all.length > 0;
  }

  inBatch() {
    const headers = [...this.headers].map(([name, value]) => [name, value.toString("base64")]);
    const headersBase64 = Object.fromEntries(headers);
    return { bodyBase64: this.body.toString("base64"), headersBase64, idempotencyKey: this.key, ...this.options };
  }

  /**
   * Takes the result of an attempt. It returns the failure if another attempt should follow.
   * @param {Json} result
   * @param {number} began
   */
  record(result, began) {
    const { outcome, code, detail, offset, evidence, repeat = false, copies } = result;
    if (copies && (copies.length > 0 || outcome === "ok")) return this.#recordCopies(copies, began);
    if (outcome === "ok") {
      this.result = { offset, evidence: new Evidence(evidence), key: this.key, repeat, copies: [] };
    } else if (outcome === "below_request") {
      this.result = new BelowRequest(detail, { code, key: this.key, offset, evidence: new Evidence(evidence) });
    } else {
      const facts = { code, temporary: isTemporary(result), uncertain: outcome !== "refused" };
      return this.recordFailure(new Failure(detail, facts), began);
    }
    return undefined;
  }

  /**
   * @param {Json[]} results
   * @param {number} began
   */
  #recordCopies(results, began) {
    const temporary = this.copies.merge(results);
    const [key, copies, evidence] = [this.key, this.copies.all, this.copies.lowestEvidence()];
    if (copies.some((copy) => copy.outcome !== "refused")) this.uncertainSince = Math.min(this.uncertainSince, began);
    const [missing] = this.copies.missing();
    if (missing) return this.recordFailure(new Failure(missing.detail, { code: missing.code, temporary }), began);
    const weak = copies.filter((copy) => copy.outcome === "below_request");
    if (weak.length > 0) {
      const detail = `the evidence is weaker in ${nameQueues(weak)}: ${weak[0].detail}`;
      this.result = new BelowRequest(detail, { code: weak[0].code, key, evidence, copies });
    } else {
      const repeat = copies.length > 0 && copies.every((copy) => copy.repeat);
      this.result = { offset: undefined, evidence, key, repeat, copies };
    }
    return undefined;
  }

  /**
   * @param {Failure} failure
   * @param {number} began
   */
  recordFailure(failure, began) {
    if (failure.uncertain) {
      this.uncertainSince = Math.min(this.uncertainSince, began);
      this.copies.noteUnanswered();
    }
    if (failure.temporary && (this.key || !failure.uncertain)) return failure;
    this.fail(failure);
    return undefined;
  }

  /** @param {Failure} failure */
  fail({ message, code }) {
    const [missing, details] = [this.copies.missing(), { code, key: this.key, copies: this.copies.all }];
    const where = missing.length > 0 ? ` in ${nameQueues(missing)}` : "";
    if (this.uncertainSince === Infinity) {
      this.result = new Refused(where ? `the message is not stored${where}: ${message}` : message, details);
    } else if (this.copies.isPartial()) {
      details.code = "E1025";
      this.result = new PartlyStored(`the message is stored, but not${where}: ${message}`, details);
    } else {
      this.result = new Indeterminate(`the message may or may not be stored${where}: ${message}`, details);
    }
  }
}

/** One call that publishes to a queue or an exchange. */
export class Publication {
  #cluster;
  #to;
  #path;
  /** @type {Outgoing[]} */
  #messages;
  #pending;
  /** @type {Record<string, string>} */
  #query = {};
  #timeoutMs;
  #deadline;

  /**
   * @param {Cluster} cluster
   * @param {Destination} to
   * @param {Iterable<api.ExchangeMessage>} messages
   * @param {api.PublishOptions} options
   */
  constructor(cluster, to, messages, { want, withinMs, timeoutMs = 30_000, ...unknown }) {
    refuseUnknown(unknown);
    this.#cluster = cluster;
    this.#to = to;
    this.#path = `${to.isExchange ? exchangePath(to.name) : queuePath(to.name)}/messages`;
    this.#messages = [...messages].map((message) => new Outgoing(message));
    this.#pending = [...this.#messages];
    if (!to.isExchange && this.#messages.some((message) => message.routingKey)) {
      throw new TypeError("only a message to an exchange has a routing key");
    }
    if (to.allowUnroutable) this.#query.allowUnroutable = "1";
    if (want !== undefined) this.#query.want = String(want);
    if (withinMs !== undefined) this.#query.within = formatDuration(milliseconds("withinMs", withinMs));
    this.#timeoutMs = milliseconds("timeoutMs", timeoutMs) + (withinMs ?? 0);
    this.#deadline = performance.now() + this.#timeoutMs;
  }

  async run() {
    for (let failures = 0; this.#pending.length > 0; ) {
      try {
        await this.#assignKeys();
        await this.#cluster.publishing.run(() => this.#attempt());
        failures = 0;
      } catch (error) {
        const failure = asFailure(error);
        const pause = retryPause(++failures);
        if (failure.temporary && performance.now() + pause <= this.#deadline) await sleep(pause);
        else for (const message of this.#pending.splice(0)) message.fail(failure);
      }
    }
    return this.#messages.flatMap((message) => message.result ?? []);
  }

  async #assignKeys() {
    await this.#cluster.learnMembers();
    for (const message of this.#pending) message.key ??= randomUUID();
  }

  /** Sends the first pending messages. It throws a Failure if some of them need another attempt. */
  async #attempt() {
    if (performance.now() > this.#deadline + CONNECT_TIMEOUT_MS) {
      throw new Failure("the timeout passed while other publishes of this client were in flight");
    }
    const repeatUntil = await this.#repeatUntil();
    if (repeatUntil === undefined) return;
    const [node, began, batch] = [this.#cluster.pick(), performance.now(), this.#takeBatch()];
    const timeoutMs = Math.min(Math.max(this.#deadline - began, CONNECT_TIMEOUT_MS), repeatUntil - began);
    let failures;
    try {
      const answer = await this.#cluster.send(node, this.#request(batch), timeoutMs);
      /** @type {Json[]} */
      const results = answer.results ?? [answer];
      if (results.length !== batch.length || !results.every((result) => result?.outcome)) {
        throw new Failure(`${node.url} did not answer as a weida node does`, { uncertain: true });
      }
      failures = batch.map((message, i) => message.record(results[i], began));
    } catch (error) {
      failures = batch.map((message) => message.recordFailure(asFailure(error), began));
    }
    const unfinished = batch.filter((message) => !message.result);
    this.#pending.unshift(...unfinished.filter((message) => !message.isRouted()));
    // A message that waits for one of its queues must not hold up the messages to other queues.
    this.#pending.push(...unfinished.filter((message) => message.isRouted()));
    if (batch.some(({ result }) => result && !(result instanceof WeidaError))) {
      this.#deadline = performance.now() + this.#timeoutMs;
    }
    const again = failures.find(Boolean);
    if (again) {
      node.avoid();
      throw again;
    }
  }

  /** Returns when the next attempt must have ended. If that is too soon, it fails messages and returns undefined. */
  async #repeatUntil() {
    const uncertain = this.#nextMessages().filter((message) => message.uncertainSince < Infinity);
    if (uncertain.length === 0) return Infinity;
    const since = Math.min(...uncertain.map((message) => message.uncertainSince));
    const { name, isExchange } = this.#to;
    const windowMs = await (isExchange
      ? this.#cluster.routedKeyWindowMs(name, new Set(uncertain.map((message) => message.routingKey)))
      : this.#cluster.keyWindowMs(name));
    // The other half of the window is for a node that still works on the last attempt.
    if (performance.now() < since + windowMs / 2) return since + windowMs;
    const queue = isExchange ? "one of its queues" : "the queue";
    const failure = new Failure(`${queue} remembers its key for only ${windowMs / 1000} s, so it was not sent again`);
    for (const message of this.#pending) if (message.uncertainSince === since) message.fail(failure);
    this.#pending = this.#pending.filter((message) => !message.result);
    return undefined;
  }

  /** Returns those that the next request may have. Messages that wait for a queue are not mixed with others. */
  #nextMessages() {
    const next = this.#pending.slice(0, BATCH_MESSAGES);
    const other = next.findIndex((message) => message.isRouted() !== next[0].isRouted());
    return other < 0 ? next : next.slice(0, other);
  }

  #takeBatch() {
    const [first, most] = [this.#pending[0], this.#nextMessages().length];
    let count = 1;
    for (let size = first.size; !first.large && count < most; count++) {
      size += this.#pending[count].size;
      if (size > BATCH_BYTES || this.#pending[count].large) break;
    }
    return this.#pending.splice(0, count);
  }

  /**
   * @param {Outgoing[]} batch
   * @returns {Request}
   */
  #request(batch) {
    const [first] = batch;
    if (!first.large) {
      const body = JSON.stringify({ messages: batch.map((message) => message.inBatch()) });
      return { method: "POST", path: `${this.#path}/batch`, query: this.#query, body };
    }
    const headers = Object.fromEntries(
      [...first.headers].map(([name, value]) => [`weida-header-${name}`, value.toString("latin1")]),
    );
    if (first.key) headers["idempotency-key"] = first.key;
    return { method: "POST", path: this.#path, query: { ...this.#query, ...first.options }, body: first.body, headers };
  }
}

/** @param {(api.Published | WeidaError)[]} results */
export function onlyPublished([result]) {
  if (result instanceof WeidaError) throw result;
  return result;
}

/** @param {(api.Published | WeidaError)[]} results */
export function allPublished(results) {
  if (results.some((result) => result instanceof WeidaError)) throw new BatchError(results);
  return /** @type {api.Published[]} */ (results);
}
