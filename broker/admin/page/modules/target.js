// Changes a resource only if it is still what the user has seen.

import { Refusal, request } from "./api.js";
import { stringify } from "./json.js";

const conflictCode = "E5001";
const attemptsMax = 5;

/** SpecChanged means that somebody else has changed the spec, and that the request changed nothing. */
export class SpecChanged extends Error {}

/**
 * harmsOf returns what a spec would destroy or weaken. It returns nothing after an error, which the change itself
 * reports.
 * @type {(path: string, spec: unknown) => Promise<string[]>}
 */
export const harmsOf = (path, spec) => request("PUT", path, { query: { review: 1 }, body: stringify({ spec }) })
  .then((/** @type {{harms: Harm[]}} */ { harms }) => harms.map(({ text }) => text), () => []);

/**
 * absenceOf returns a warning if the node says that a queue or an exchange does not exist.
 * @type {(path: string, warning: string) => Promise<string[]>}
 */
export const absenceOf = (path, warning) =>
  request("GET", path).then(() => [], (error) => error instanceof Refusal && error.status === 404 ? [warning] : []);

/** @template Spec */
export class Target {
  #path;

  /**
   * @param {string} path
   * @param {Resource<Spec>} resource as the user sees it
   */
  constructor(path, resource) {
    this.#path = path;
    this.resource = resource;
  }

  /**
   * @param {Spec} spec
   * @param {import("./api.js").Query} [query]
   */
  apply(spec, query = {}) {
    return this.#send("PUT", query, stringify({ spec }));
  }

  /**
   * losses returns all that the node says about the deletion. It returns nothing after an error, which the deletion
   * itself reports.
   * @returns {Promise<string[]>}
   */
  losses() {
    return request("DELETE", this.#path, { query: { dryRun: 1 } }).then(({ warnings = [] }) => warnings, () => []);
  }

  /**
   * harmsOf throws SpecChanged if the harms may only be those of undoing somebody else's change.
   * @param {Spec} spec
   */
  async harmsOf(spec) {
    const harms = await harmsOf(this.#path, spec);
    if (harms.length > 0) this.#adopt(await request("GET", this.#path));
    return harms;
  }

  /** @param {import("./api.js").Query} [query] */
  delete(query = {}) {
    return this.#send("DELETE", query);
  }

  /**
   * A change of the status raises the resource's version too, so #send repeats the request while the spec is the same.
   * When it throws SpecChanged, this.resource is the current resource.
   * @param {string} method
   * @param {import("./api.js").Query} query
   * @param {string} [body]
   * @returns {Promise<Resource<Spec>>}
   */
  async #send(method, query, body) {
    for (let attempt = 1; ; attempt++) {
      try {
        const expectedVersion = this.resource.metadata.resourceVersion;
        return await request(method, this.#path, { query: { ...query, expectedVersion }, body });
      } catch (error) {
        if (!(error instanceof Refusal) || error.body.code !== conflictCode || attempt === attemptsMax) throw error;
        this.#adopt(/** @type {Resource<Spec> | null} */ (error.body.now));
      }
    }
  }

  /**
   * #adopt takes the current resource, and throws unless it has the spec that the user has seen.
   * @param {Resource<Spec> | null} now
   */
  #adopt(now) {
    const { kind, metadata, spec } = this.resource, noun = kind.toLowerCase();
    if (now?.metadata.uid !== metadata.uid) {
      throw new Error(`Nothing was changed, because this ${noun} was deleted meanwhile.` +
        (now ? " Another one has its name now." : ""));
    }
    this.resource = now;
    if (stringify(now.spec) !== stringify(spec)) {
      throw new SpecChanged(`Nothing was changed, because somebody else has changed this ${noun} meanwhile.`);
    }
  }
}
