// How a form shows the values of a spec as text, and reads them back.

import * as format from "./format.js";

/**
 * @typedef {object} FieldKind
 * @property {(value: any) => string} show is called for a value that is neither absent nor 0
 * @property {(text: string) => unknown} parse is called for a text that is not blank; it throws what is wrong
 * @property {boolean} [multiline]
 * @property {number | string} [zero] the value that stands for no limit
 */

/** @type {Record<string, bigint>} */
const byteUnits = {
  TiB: 1n << 40n, TB: 10n ** 12n, GiB: 1n << 30n, GB: 10n ** 9n, MiB: 1n << 20n, MB: 10n ** 6n, KiB: 1n << 10n,
  kB: 1000n,
};

/** @param {bigint} n */
const exact = (n) => n <= Number.MAX_SAFE_INTEGER ? Number(n) : n;

/**
 * A queue's name may begin or end with a space.
 * @type {FieldKind}
 */
export const text = { show: String, parse: String };

/** @type {FieldKind} */
export const word = { show: String, parse: (typed) => typed.trim() };

/** @type {FieldKind} */
export const flag = { show: String, parse: () => true };

/** @type {FieldKind} */
export const duration = { show: format.duration, parse: (typed) => typed.replaceAll(" ", ""), zero: "0s" };

/** @type {FieldKind} */
export const count = {
  zero: 0,
  show: String,
  parse(typed) {
    if (!/^\s*\d+(_\d+)*\s*$/.test(typed)) throw new Error("write a whole number, such as 1000");
    return exact(BigInt(typed.replaceAll("_", "")));
  },
};

/** @type {FieldKind} */
export const size = {
  zero: 0,
  show(value) {
    const n = BigInt(value), [unit, factor] = Object.entries(byteUnits).find(([, f]) => n % f === 0n) ?? ["", 1n];
    return n / factor + unit;
  },
  parse(typed) {
    const [, digits, unit = ""] = /^\s*(\d+)\s*([KMGT]iB?|[kKMGT]B)?\s*$/.exec(typed) ?? [];
    if (!digits) throw new Error("write a whole number of bytes, or one with a unit, such as 512MiB or 1GB");
    return exact(BigInt(digits) * (byteUnits[unit.replace(/i$/, "iB").replace("KB", "kB")] ?? 1n));
  },
};

/** @type {FieldKind} */
export const words = { show: (list) => list.join(", "), parse: (typed) => typed.split(/[\s,]+/).filter(Boolean) };

/** @type {FieldKind} */
export const lines = {
  show: (list) => list.join("\n"),
  parse: (typed) => typed.split("\n").filter((line) => line.trim()),
  multiline: true,
};

/** @param {string} line */
function parsePattern(line) {
  if (/^".*"$/.test(line)) return String(JSON.parse(line));
  if (line.includes(",")) throw new Error("write one name on each line, or put a name with a comma in double quotes");
  return line;
}

/** @param {string} name */
const showPattern = (name) => /^\s|\s$|,|^".*"$/.test(name) ? JSON.stringify(name) : name;

/**
 * A name, or a prefix followed by *. A comma, or a space at either end, is usually a mistake, so it needs quotes.
 * @type {FieldKind}
 */
export const pattern = { show: showPattern, parse: (typed) => parsePattern(typed.trim()) };

/** @type {FieldKind} */
export const patterns = {
  show: (list) => list.map(showPattern).join("\n"),
  parse: (typed) => typed.split("\n").map((line) => line.trim()).filter(Boolean).map(parsePattern),
  multiline: true,
};
