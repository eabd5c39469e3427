// Checks of arguments, and the durations of the HTTP API.

const DAY_MS = 24 * 3600 * 1000;
/** @type {Record<string, number>} */
const UNITS = { h: 3600_000, m: 60_000, s: 1000, ms: 1, µs: 1e-3, ns: 1e-6 };

/**
 * Checks an argument against the range that a node takes.
 * @param {string} name
 * @param {number} value
 */
export function milliseconds(name, value, maxDays = 365) {
  if (typeof value !== "number" || !(value >= 0 && value <= maxDays * DAY_MS)) {
    throw new RangeError(`${name} must be a number of milliseconds, from 0 to ${maxDays} days, not ${value}`);
  }
  return value;
}

/** @param {number} ms */
export function formatDuration(ms) {
  return `${Math.ceil(ms)}ms`;
}

/**
 * Returns the milliseconds of a duration that a node has written, such as 1m30s.
 * @param {string} text
 */
export function parseDuration(text) {
  return [...text.matchAll(/([\d.]+)([^\d.]+)/g)].reduce((sum, [, n, unit]) => sum + Number(n) * UNITS[unit], 0);
}

/**
 * Throws for a misspelt option, which would otherwise be ignored.
 * @param {object} unknown
 */
export function refuseUnknown(unknown) {
  const [name] = Object.keys(unknown);
  if (name !== undefined) throw new TypeError(`there is no option ${JSON.stringify(name)}`);
}
