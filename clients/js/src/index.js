// weida.d.ts documents the API.
/** @import * as api from "./weida.js" */
import { Cluster } from "./cluster.js";
import { loadConfig } from "./config.js";
import { NameLease } from "./namelease.js";
import { allPublished, onlyPublished, Publication } from "./publish.js";
import { Reader } from "./reader.js";
import { refuseUnknown } from "./values.js";
import { Worker } from "./worker.js";

export * from "./errors.js";

export class Client {
  #cluster;
  #logger;

  /**
   * @param {string | readonly string[]} target
   * @param {api.ClientOptions} options
   */
  constructor(target, { token, getToken, caFile, proxy, logger = console, ...unknown } = {}) {
    refuseUnknown(unknown);
    this.#cluster = new Cluster(loadConfig(target, { token, getToken, caFile, proxy }));
    this.#logger = logger;
  }

  /** @type {api.Client["publish"]} */
  async publish(queue, body, { headers, key, delayMs, ttlMs, priority, group, ...options } = {}) {
    const message = { body, headers, key, delayMs, ttlMs, priority, group };
    return onlyPublished(await new Publication(this.#cluster, { name: queue }, [message], options).run());
  }

  /** @type {api.Client["publishBatch"]} */
  async publishBatch(queue, messages, options = {}) {
    return allPublished(await new Publication(this.#cluster, { name: queue }, messages, options).run());
  }

  /** @type {api.Client["publishToExchange"]} */
  async publishToExchange(exchange, body, options = {}) {
    const { headers, key, delayMs, ttlMs, priority, group, routingKey, allowUnroutable, ...rest } = options;
    const message = { body, headers, key, delayMs, ttlMs, priority, group, routingKey };
    const to = { name: exchange, isExchange: true, allowUnroutable };
    return onlyPublished(await new Publication(this.#cluster, to, [message], rest).run());
  }

  /** @type {api.Client["publishBatchToExchange"]} */
  async publishBatchToExchange(exchange, messages, { allowUnroutable, ...options } = {}) {
    const to = { name: exchange, isExchange: true, allowUnroutable };
    return allPublished(await new Publication(this.#cluster, to, messages, options).run());
  }

  /** @type {api.Client["work"]} */
  async work(queue, handler, { signal, ...options } = {}) {
    const worker = new Worker(this.#cluster, this.#logger, queue, handler, options);
    if (signal) return worker.run(signal);
    // Without these listeners, a second signal ends the process.
    const stopping = new AbortController();
    const stop = () => {
      process.off("SIGINT", stop).off("SIGTERM", stop);
      stopping.abort();
    };
    process.on("SIGINT", stop).on("SIGTERM", stop);
    return worker.run(stopping.signal).finally(stop);
  }

  /** @type {api.Client["read"]} */
  async read(queue, { from = "first", reset = false, ...options } = {}) {
    return new Reader(this.#cluster, this.#logger, queue, options).open(from, reset);
  }

  async close() {
    for (const lease of NameLease.of(this.#cluster)) await lease.release();
    return this.#cluster.close();
  }
}
