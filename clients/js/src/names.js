// The addresses of host names.
import { promises as dns } from "node:dns";
import { isIP } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

// A connection waits this long for a lookup before it uses the previous answer.
const LOOKUP_PATIENCE_MS = 250;

/** @typedef {{ address: string, family: number }[]} Addresses */

/** Remembers the answer for each name. A lookup needs one of Node's few threads, and handlers may fill them all. */
export class Names {
  /** @type {Map<string, Promise<Addresses>>} Those in flight. */
  #lookups = new Map();
  /** @type {Map<string, Addresses>} */
  #answers = new Map();

  /**
   * Gets a first answer for a name that a later connection may need.
   * @param {string} host
   */
  prepare(host) {
    if (!this.#answers.has(host) && !host.startsWith("[") && !isIP(host)) this.#lookUp(host).catch(() => {});
  }

  /** @type {import("node:net").LookupFunction} */
  lookup = (host, { all }, callback) => {
    const [fresh, known] = [this.#lookUp(host), this.#answers.get(host)];
    const answer = known ? Promise.race([fresh.catch(() => known), sleep(LOOKUP_PATIENCE_MS, known)]) : fresh;
    answer.then(
      (list) => (all ? callback(null, list) : callback(null, list[0].address, list[0].family)),
      (error) => callback(error, []),
    );
  };

  /** @param {string} host */
  #lookUp(host) {
    const lookup = this.#lookups.get(host) ?? this.#resolve(host).finally(() => this.#lookups.delete(host));
    this.#lookups.set(host, lookup);
    return lookup;
  }

  /** @param {string} host */
  async #resolve(host) {
    const list = await dns.lookup(host, { all: true });
    this.#answers.set(host, list);
    return list;
  }
}
