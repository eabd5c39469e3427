// Formats numbers. A value that is not known is shown as a dash.

export const unknown = "–";

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const rough = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });

/** @type {(format: (n: number) => string) => (value: number | bigint | null | undefined) => string} */
const known = (format) => (value) => value === null || value === undefined ? unknown : format(Number(value));

export const count = known((n) => whole.format(n));

/** @type {(n: number | bigint, noun: string) => string} */
export const counted = (n, noun) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;

export const compact = known(new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 }).format);

export const rate = known((n) => n < 10 ? rough.format(n) : count(n));

export const bytes = known((n) => {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let unit = 0;
  for (; n >= 1024 && unit < units.length - 1; unit++) n /= 1024;
  return `${unit === 0 || n >= 100 ? count(n) : n.toFixed(1)} ${units[unit]}`;
});

export const latency = known((seconds) => {
  if (seconds < 0.000995) return rough.format(seconds * 1e6) + " µs";
  return seconds < 0.995 ? rough.format(seconds * 1e3) + " ms" : rough.format(seconds) + " s";
});

export const age = known((seconds) => {
  const s = Math.floor(seconds), m = Math.floor(s / 60), h = Math.floor(m / 60);
  if (s < 60) return s < 1 ? "< 1 s" : `${s} s`;
  if (m < 60) return `${m} min ${s % 60} s`;
  return h < 24 ? `${h} h ${m % 60} min` : `${Math.floor(h / 24)} d ${h % 24} h`;
});

/**
 * time shows the local time of day, and the date unless that is today.
 * @param {number} at in milliseconds since 1970
 */
export function time(at) {
  const date = new Date(at);
  return date.toDateString() === new Date().toDateString() ? date.toLocaleTimeString() : date.toLocaleString();
}

/**
 * The node reports the age 0 for an empty queue, and for messages whose age it does not know.
 * @param {number | undefined} seconds
 */
export const oldest = (seconds) => age(seconds || null);

/**
 * duration shortens a duration that the node wrote as Go does: 1m0s becomes 1m, and 168h0m0s becomes 7d.
 * @param {string} [text]
 */
export const duration = (text = "") => text.replace(/(?<=[hm])0[ms]/g, "")
  .replace(/^(\d+)h$/, (hours, n) => n % 24 === 0 ? `${n / 24}d` : hours);

/** @param {Uint8Array} data */
export const hex = (data) => Array.from(data, (byte) => byte.toString(16).padStart(2, "0"));
