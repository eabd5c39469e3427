// The errors that the client throws, and those that a handler throws.
/** @import * as api from "./weida.js" */
import { milliseconds } from "./values.js";

export class WeidaError extends Error {
  /** @type {string} */
  name = "WeidaError";

  /**
   * @param {string} message
   * @param {api.ErrorDetails} details
   */
  constructor(message, { code = "", key, copies = [] } = {}) {
    super(message);
    this.code = code;
    this.key = key;
    this.copies = copies;
  }
}

export class Refused extends WeidaError {
  name = /** @type {const} */ ("Refused");
}

export class Indeterminate extends WeidaError {
  name = /** @type {const} */ ("Indeterminate");
}

export class PartlyStored extends WeidaError {
  name = /** @type {const} */ ("PartlyStored");
}

export class BelowRequest extends WeidaError {
  name = "BelowRequest";

  /**
   * @param {string} message
   * @param {api.ErrorDetails & { offset?: number, evidence: api.Evidence }} details
   */
  constructor(message, details) {
    super(message, details);
    this.offset = details.offset;
    this.evidence = details.evidence;
  }
}

export class BatchError extends WeidaError {
  name = "BatchError";

  /** @param {(api.Published | api.WeidaError)[]} results */
  constructor(results) {
    const errors = results.filter((result) => result instanceof WeidaError);
    const [first] = errors;
    super(`${errors.length} of ${results.length} messages failed, the first as ${first}`, { code: first?.code });
    this.results = results;
  }
}

export class Gap extends WeidaError {
  name = "Gap";

  /** @param {Pick<api.Gap, "reason" | "from" | "end" | "cursor">} gap */
  constructor({ reason, from, end, cursor }) {
    super(`the offsets ${from} to ${end - 1} were ${reason}`, { code: "E3008" });
    this.reason = reason;
    this.from = from;
    this.end = end;
    this.cursor = cursor;
  }
}

export class Reject extends Error {
  name = "Reject";
}

export class RetryAfter extends Error {
  name = "RetryAfter";

  /** @param {number} delayMs */
  constructor(delayMs) {
    super(`the handler asks for a retry after ${delayMs} ms`);
    this.delayMs = milliseconds("delayMs", delayMs);
  }
}
