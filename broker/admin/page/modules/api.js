// Requests to the node that served the page.

import { parse } from "./json.js";
import { freshToken } from "./sso.js";
import { authorization, rejectToken } from "./token.js";

const readTimeoutMs = 15_000;
const writeTimeoutMs = 60_000;

/** Unreachable means that no answer came. A change may still have happened. */
export class Unreachable extends Error {}

/** Refusal is an answer with an error status. */
export class Refusal extends Error {
  /**
   * @param {number} status
   * @param {ErrorBody} body
   */
  constructor(status, body) {
    super(body.message || body.detail || `The server answered with status ${status}.`);
    this.status = status;
    this.body = body;
  }
}

/**
 * @typedef {Record<string, string | number | string[]>} Query
 * @typedef {object} RequestOptions
 * @property {Query} [query]
 * @property {Record<string, string>} [headers]
 * @property {BodyInit} [body]
 * @property {string} [token] replaces the token of the login
 * @property {number} [timeoutMs]
 */

/**
 * fetchBlob returns the body of a successful answer. It ends the login if the node refuses its token.
 * @param {string} method
 * @param {string} path
 * @param {RequestOptions} [options]
 */
export async function fetchBlob(method, path, options = {}) {
  const reads = method === "GET";
  const { query, body, token = await freshToken(), timeoutMs = reads ? readTimeoutMs : writeTimeoutMs } = options;
  const headers = new Headers(options.headers);
  if (token) headers.set("Authorization", authorization(token));
  if (!reads) headers.set("X-Weida", "1");
  const parameters = new URLSearchParams(Object.entries(query ?? {})
    .flatMap(([name, values]) => [values].flat().map((value) => [name, String(value)])));
  let response, blob;
  try {
    // The node takes a change only with the page's Origin, which some browsers withhold under the policy no-referrer.
    response = await fetch(parameters.size > 0 ? `${path}?${parameters}` : path,
      { method, headers, body, referrerPolicy: "same-origin", signal: AbortSignal.timeout(timeoutMs) });
    blob = await response.blob();
  } catch {
    throw new Unreachable("The node does not answer.");
  }
  if (response.ok) return blob;
  if (response.status === 401 && options.token === undefined) rejectToken(token);
  throw new Refusal(response.status, await blob.text().then(parse).catch(() => null) ?? {});
}

/**
 * request returns the JSON of a successful answer.
 * @param {string} method
 * @param {string} path
 * @param {RequestOptions} [options]
 * @returns {Promise<any>}
 */
export async function request(method, path, options) {
  const text = await (await fetchBlob(method, path, options)).text();
  try {
    return parse(text);
  } catch {
    throw new Unreachable("The answer did not come from a node, or it is incomplete.");
  }
}

/** @type {(path: string, query?: Query) => Promise<any>} */
export const get = (path, query) => request("GET", path, { query });

/** @type {(name: string, below?: string) => string} */
export const queuePath = (name, below) => "v1/queues/" + encodeURIComponent(name) + (below ? "/" + below : "");

/** @type {(name: string, below?: string) => string} */
export const exchangePath = (name, below) => "v1/exchanges/" + encodeURIComponent(name) + (below ? "/" + below : "");
