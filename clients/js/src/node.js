// One request to one node.
/** @import { Config } from "./config.js" */
/** @import { Names } from "./names.js" */
import { setTimeout as sleep } from "node:timers/promises";
import { Pool, ProxyAgent } from "undici";

/**
 * @typedef {Record<string, any>} Json
 * @typedef {"token" | "certificate" | "proxy"} Denial
 * @typedef {object} Request
 * @property {"GET" | "POST" | "PUT"} method
 * @property {string} path
 * @property {Record<string, string>} [query]
 * @property {string | Buffer} [body]
 * @property {Record<string, string>} [headers]
 * @property {number} [waitMs] How long the node is asked to hold the request.
 */

export const CONNECT_TIMEOUT_MS = 2000;
// A node answers a publish within 100 s. The timeout counts from the last byte, so it does not limit a large body.
const IDLE_TIMEOUT_MS = 120_000;
// A request without an answer is followed by a probe after PROBE_AFTER_MS. The node is silent if it does not answer the
// probe within PROBE_STEPS steps. The time is counted in steps, so that a blocked event loop uses up only one of them.
const PROBE_AFTER_MS = 1000;
const PROBE_STEP_MS = 250;
const PROBE_STEPS = 8;
// Other nodes are preferred to a silent one for this long, even if they fail.
const SILENT_PENALTY_MS = 10_000;
// A request gives up sooner. This only closes the connection to a proxy that does not answer.
const TUNNEL_TIMEOUT_MS = 10_000;
// An answer with one of these keys is for the caller to judge, whatever its status.
const OUTCOMES = ["results", "evidence", "gap"];
const TIMER_MAX_MS = 2 ** 31 - 1;
const CERTIFICATE_ERROR = /CERT|^UNABLE_TO_|^INVALID_(CA|PURPOSE)$|^PATH_LENGTH|^HOSTNAME_MISMATCH$|^UNSPECIFIED$/;

/** Why an attempt has failed. With uncertain, the request may have taken effect. */
export class Failure extends Error {
  /**
   * @param {string} detail
   * @param {{ code?: string, temporary?: boolean, uncertain?: boolean, denied?: Denial }} facts
   */
  constructor(detail, { code = "", temporary = true, uncertain = false, denied } = {}) {
    super(detail);
    this.code = code;
    this.temporary = temporary;
    this.uncertain = uncertain;
    this.denied = denied;
  }
}

/**
 * Returns a caught value if it is a Failure, and throws it otherwise.
 * @param {unknown} error
 */
export function asFailure(error) {
  if (error instanceof Failure) return error;
  throw error;
}

/**
 * Returns the connections to a node.
 * @param {string} origin
 * @param {Config} config
 * @param {Names} names
 * @returns {import("undici").Dispatcher}
 */
function connections(origin, { ca, proxy }, { lookup }) {
  const timeouts = { headersTimeout: IDLE_TIMEOUT_MS, bodyTimeout: IDLE_TIMEOUT_MS };
  const connect = { ca, lookup, timeout: CONNECT_TIMEOUT_MS };
  if (!proxy) return new Pool(origin, { connect, ...timeouts });
  return new ProxyAgent({
    ...proxy,
    ...timeouts,
    requestTls: connect,
    proxyTls: connect,
    clientFactory: (url, options) => new Pool(url, { ...options, headersTimeout: TUNNEL_TIMEOUT_MS }),
  });
}

export class Node {
  failedAt = 0;
  /** @type {"usable" | "unreachable" | "denied"} */
  state = "usable";
  #answeredAt = -Infinity;
  /** @type {Promise<boolean> | undefined} */
  #probe;
  #pool;
  #origin;
  #prefix;

  /**
   * @param {string} url
   * @param {Config} config
   * @param {Names} names
   */
  constructor(url, config, names) {
    const { origin, pathname } = new URL(url);
    this.url = url;
    this.#origin = origin;
    this.#prefix = pathname.replace(/\/$/, "");
    this.#pool = connections(origin, config, names);
  }

  close() {
    return this.#pool.destroy();
  }

  /** Makes the next attempt prefer another node. */
  avoid(penaltyMs = 0) {
    this.failedAt = Math.max(this.failedAt, performance.now() + penaltyMs);
  }

  /**
   * Returns a success, a gap, or the results of a batch or a settle. It throws a Failure for anything else.
   * @param {Request} request
   * @param {string | undefined} token
   * @param {number} timeoutMs
   */
  async send(request, token, timeoutMs) {
    const exchange = this.#start(request, token);
    const limit = setTimeout(exchange.expire, Math.min(timeoutMs, TIMER_MAX_MS));
    let ended = false;
    const watch = async () => {
      const silent = await this.#isSilent(token);
      if (ended) return;
      if (silent) exchange.expire();
      else watching = setTimeout(watch, PROBE_AFTER_MS);
    };
    let watching = setTimeout(watch, (request.waitMs ?? 0) + PROBE_AFTER_MS);
    try {
      const { status, body } = await exchange.response;
      this.state = "usable";
      this.#answeredAt = performance.now();
      return this.#decode(status, body);
    } catch (error) {
      const failure = error instanceof Failure ? error : this.#explain(/** @type {Error} */ (error), exchange.sent());
      if (failure.denied) this.state = "denied";
      if (failure.temporary) this.avoid();
      throw failure;
    } finally {
      ended = true;
      clearTimeout(limit);
      clearTimeout(watching);
    }
  }

  /**
   * Starts a request. It uses dispatch, which alone tells whether a failed request was sent.
   * @param {Request} request
   * @param {string | undefined} token
   */
  #start({ method, path, query, body, headers: own }, token) {
    const headers = { "x-weida": "1", ...(token && { authorization: `Bearer ${token}` }), ...own };
    /** @type {import("undici").Dispatcher.DispatchController | undefined} */
    let controller;
    /** @type {Error | undefined} */
    let timeout;
    let expire = () => {};
    /** @type {Promise<{ status: number, body: Buffer }>} */
    const response = new Promise((resolve, reject) => {
      expire = () => {
        timeout = Object.assign(new Error("timeout"), { code: "ETIMEDOUT" });
        reject(timeout);
        controller?.abort(timeout);
      };
      let status = 0;
      /** @type {Buffer[]} */
      const chunks = [];
      const options = { origin: this.#origin, method, path: this.#prefix + path, query, body, headers };
      this.#pool.dispatch(options, {
        onRequestStart: (started) => (timeout ? started.abort(timeout) : (controller = started)),
        onResponseStart: (_, statusCode) => (status = statusCode),
        onResponseData: (_, chunk) => chunks.push(chunk),
        onResponseEnd: () => resolve({ status, body: Buffer.concat(chunks) }),
        onResponseError: (_, error) => reject(error),
      });
    });
    return { response, expire, sent: () => controller !== undefined };
  }

  /**
   * @param {Error & { code?: string }} error
   * @param {boolean} uncertain
   */
  #explain(error, uncertain) {
    const { code = "", message } = error.code === "UND_ERR_PRX_TLS" ? /** @type {typeof error} */ (error.cause) : error;
    this.state = "unreachable";
    const [, status] = /^Proxy response \((\d+)\)/.exec(message) ?? []; // undici has no field for it
    if (status) {
      const denied = ["403", "407"].includes(status) ? "proxy" : undefined;
      return new Failure(`the proxy answered with status ${status} for ${this.url}`, { denied });
    }
    if (CERTIFICATE_ERROR.test(code)) {
      return new Failure(`the certificate of ${this.url} is not trusted: ${message}`, { denied: "certificate" });
    }
    if (code === "ETIMEDOUT" || code.endsWith("_TIMEOUT")) {
      this.avoid(SILENT_PENALTY_MS);
      return new Failure(`${this.url} did not answer in time`, { uncertain });
    }
    return new Failure(`the connection to ${this.url} failed: ${message || code}`, { uncertain });
  }

  #answeredLately() {
    return this.#answeredAt > performance.now() - PROBE_AFTER_MS;
  }

  /** @param {string | undefined} token */
  async #isSilent(token) {
    if (this.#answeredLately()) return false;
    return (this.#probe ??= this.#probeTimesOut(token).finally(() => (this.#probe = undefined)));
  }

  /**
   * Only a timeout counts. A node that refuses connections may still be finishing its requests.
   * @param {string | undefined} token
   */
  async #probeTimesOut(token) {
    const probe = this.#start({ method: "GET", path: "/v1/members" }, token);
    let pending = true;
    probe.response.then(
      () => {
        pending = false;
        this.#answeredAt = performance.now();
      },
      (error) => (pending = error.code === "UND_ERR_CONNECT_TIMEOUT"),
    );
    for (let step = 0; pending && step < PROBE_STEPS; step++) await sleep(PROBE_STEP_MS, null, { ref: false });
    if (!pending) return false;
    probe.expire();
    return !this.#answeredLately();
  }

  /**
   * @param {number} status
   * @param {Buffer} body
   * @returns {Json}
   */
  #decode(status, body) {
    /** @type {any} */
    let answer;
    try {
      answer = JSON.parse(body.toString());
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw new Failure(`the answer of ${this.url} is too large: ${error}`);
    }
    if (answer instanceof Object && (status === 200 || OUTCOMES.some((key) => key in answer))) return answer;
    const denied = status === 401 ? "token" : undefined;
    const temporary = [401, 408, 429].includes(status) || status >= 500;
    if (!String(answer?.code).startsWith("E")) {
      // The page of a proxy is not quoted, because it may show the request's headers.
      const detail = `${this.url} answered with status ${status}, and not as a weida node does`;
      throw new Failure(detail, { temporary, uncertain: status >= 500 || status < 300, denied });
    }
    const detail = (denied ? `${this.url} does not accept the token: ` : "") + (answer.message || answer.detail);
    throw new Failure(detail, { code: answer.code, temporary, uncertain: status >= 500 && status !== 503, denied });
  }
}
