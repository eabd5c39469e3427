// The choice of a node for each attempt, and what the client knows of the cluster.
/** @import { Config } from "./config.js" */
/** @import { Json, Request } from "./node.js" */
import { Names } from "./names.js";
import { asFailure, Failure, Node } from "./node.js";
import { Token } from "./token.js";
import { TokenFunction } from "./tokenfunction.js";
import { parseDuration } from "./values.js";

const MEMBERS = "/v1/members";
const MEMBERS_MAX_AGE_MS = 10_000;
const LOOKUP_TIMEOUT_MS = 10_000;
const PUBLISHES_IN_FLIGHT = 32;

/** @param {string} queue */
export function queuePath(queue) {
  if (typeof queue !== "string" || /^\.*$/.test(queue)) {
    throw new TypeError(`${JSON.stringify(queue)} is not the name of a queue`);
  }
  return `/v1/queues/${encodeURIComponent(queue)}`;
}

/** @param {string} exchange */
export function exchangePath(exchange) {
  if (typeof exchange !== "string" || /^\.*$/.test(exchange)) {
    throw new TypeError(`${JSON.stringify(exchange)} is not the name of an exchange`);
  }
  return `/v1/exchanges/${encodeURIComponent(exchange)}`;
}

/**
 * Returns the pause after some failures in a row. The first ones are short, because the next node may work.
 * @param {number} failures
 */
export function retryPause(failures) {
  return Math.min(10 * 2 ** failures, 1000) * (0.5 + Math.random() / 2);
}

export class Semaphore {
  #free;
  /** @type {Set<(value?: unknown) => void>} */
  #waiting = new Set();

  /** @param {number} size */
  constructor(size) {
    this.#free = size;
  }

  /** @param {() => Promise<void>} task */
  async run(task) {
    if (this.#free > 0) this.#free--;
    else await new Promise((resolve) => this.#waiting.add(resolve));
    try {
      await task();
    } finally {
      const [next] = this.#waiting;
      if (this.#waiting.delete(next)) next();
      else this.#free++;
    }
  }
}

export class Cluster {
  publishing = new Semaphore(PUBLISHES_IN_FLIGHT);
  #config;
  #token;
  #names = new Names();
  #nodes;
  #closed = false;
  /** @type {number | undefined} When the members were last asked for. It is undefined before the first answer. */
  #membersAt;
  /** @type {Map<string, Promise<Json>>} Those in flight, by path. */
  #lookups = new Map();

  /** @param {Config} config */
  constructor(config) {
    const first = config.followsMembers ? Math.floor(Math.random() * config.urls.length) : 0;
    this.#config = config;
    const { token, tokenFile, tokenFunction } = config;
    this.#token = tokenFunction ? new TokenFunction(tokenFunction) : new Token(token, tokenFile);
    const urls = [...config.urls.slice(first), ...config.urls.slice(0, first)];
    this.#nodes = urls.map((url) => new Node(url, config, this.#names));
  }

  async close() {
    this.#closed = true;
    await Promise.all(this.#nodes.map((node) => node.close()));
  }

  /** Returns the node whose last failure is longest ago. The client thus stays with a node while that works. */
  pick() {
    if (this.#closed) throw new Error("the client is closed");
    return this.#nodes.reduce((best, node) => (node.failedAt < best.failedAt ? node : best));
  }

  /**
   * Makes one attempt, or throws a Failure.
   * @param {Node} node
   * @param {Request} request
   * @param {number} timeoutMs
   */
  async send(node, request, timeoutMs) {
    if (this.#token instanceof TokenFunction) await this.#token.prepare(timeoutMs);
    const [token, sentAt] = [this.#token.value, Date.now()];
    const answer = await node.send(request, token, timeoutMs).catch((/** @type {Failure} */ failure) => {
      const mayGetAccess = failure.denied === "token" && this.#mayGetAccess(token, sentAt);
      if (failure.denied && !mayGetAccess && this.#allDeny(failure)) failure.temporary = false;
      throw failure;
    });
    if (token === this.#token.value) this.#token.noteAccepted();
    if (this.#membersAreOutdated()) {
      this.#membersAt = performance.now();
      this.#lookUp(MEMBERS).catch(() => {}); // a later request asks again
    }
    return answer;
  }

  /**
   * Reports whether a denied token has been replaced, or may soon be.
   * @param {string | undefined} denied
   * @param {number} sentAt
   */
  #mayGetAccess(denied, sentAt) {
    if (this.#token instanceof TokenFunction) return this.#token.awaitsRenewal(denied, sentAt);
    if (!this.#token.readAgain() && denied === this.#token.value) return this.#token.awaitsReplacement();
    for (const node of this.#nodes) if (node.state === "denied") node.state = "usable";
    return true;
  }

  /**
   * Reports whether a denial is final. One node may lag behind a new token, or have an expired certificate.
   * @param {Failure} failure
   */
  #allDeny(failure) {
    if (failure.denied !== "token" && this.#membersAt !== undefined) {
      return this.#nodes.every((node) => node.state === "denied");
    }
    return this.#nodes.every((node) => node.state !== "usable");
  }

  #membersAreOutdated() {
    const askedAt = this.#membersAt;
    if (askedAt === undefined || !this.#config.followsMembers) return false;
    const age = performance.now() - askedAt;
    return age > MEMBERS_MAX_AGE_MS || (age > 1000 && this.#nodes.some((node) => node.failedAt > askedAt));
  }

  /** The first call asks a node for the members, and may throw a Failure. */
  async learnMembers() {
    if (this.#membersAt === undefined) await this.#lookUp(MEMBERS);
  }

  /**
   * Returns a queue's resource, or throws a Failure.
   * @param {string} queue
   */
  describe(queue) {
    return this.#lookUp(queuePath(queue));
  }

  /**
   * Returns how long a queue remembers a key at its present rate, or throws a Failure.
   * @param {string} queue
   */
  async keyWindowMs(queue) {
    const node = this.pick();
    const { spec, live } = await this.describe(queue);
    if (!live) {
      node.avoid();
      throw new Failure(`${node.url} does not reach the leader of the queue`);
    }
    return Math.min(parseDuration(spec.deduplication?.window ?? "10m"), (live.keyWindowSeconds ?? Infinity) * 1000);
  }

  /**
   * Is keyWindowMs for all queues that some routing keys reach.
   * @param {string} exchange
   * @param {Set<string>} routingKeys
   */
  async routedKeyWindowMs(exchange, routingKeys) {
    const [path, body] = [`${exchangePath(exchange)}/key-window`, JSON.stringify({ routingKeys: [...routingKeys] })];
    const { seconds } = await this.send(this.pick(), { method: "POST", path, body }, LOOKUP_TIMEOUT_MS);
    return (seconds ?? Infinity) * 1000;
  }

  /**
   * Starts a GET, unless the same one is in flight.
   * @param {string} path
   */
  #lookUp(path) {
    const lookup = this.#lookups.get(path) ?? this.#get(path).finally(() => this.#lookups.delete(path));
    this.#lookups.set(path, lookup);
    return lookup;
  }

  /** @param {string} path */
  async #get(path) {
    try {
      const answer = await this.send(this.pick(), { method: "GET", path }, LOOKUP_TIMEOUT_MS);
      if (path === MEMBERS) this.#learn(answer);
      return answer;
    } catch (error) {
      asFailure(error).uncertain = false; // a GET changes nothing
      throw error;
    }
  }

  /** @param {{ features?: string[], members?: { https?: string }[] }} answer */
  #learn({ features, members }) {
    // A node that lags may not list the feature yet, but a cluster never loses it.
    if (this.#membersAt === undefined && !features?.includes("idempotency-keys")) {
      const detail = "the node is too old for this package; upgrade the cluster";
      throw new Failure(detail, { code: "E1020", temporary: true });
    }
    this.#membersAt = performance.now();
    if (this.#config.followsMembers) this.#follow((members ?? []).flatMap((member) => member.https || []));
    if (!this.#config.proxy) for (const node of this.#nodes) this.#names.prepare(new URL(node.url).hostname);
  }

  /** @param {string[]} members The URLs of the present members. */
  #follow(members) {
    const urls = new Set([...this.#config.urls, ...members]);
    this.#nodes = this.#nodes.filter((node) => urls.delete(node.url)); // a dropped node's idle connections time out
    for (const url of urls) this.#nodes.push(new Node(url, this.#config, this.#names));
  }
}
