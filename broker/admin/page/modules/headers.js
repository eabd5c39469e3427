// Decodes the headers of a message in which weida records its deaths and the names of its other headers.

import { el } from "./dom.js";
import * as format from "./format.js";
import { exchangeLink, queueLink } from "./parts.js";

/**
 * The node adds the text form of a message's AMQP properties to its headers, so their encoding is not shown.
 * @param {[string, string]} header
 */
const isShown = ([key]) => key !== "amqp.properties" && key !== "amqp.expanded";

/**
 * headerPairs returns the names and values to show. Any publisher can set a record, so what cannot be decoded stays.
 * @param {Record<string, string>} text
 * @param {Record<string, string>} binary with their values in hexadecimal
 * @returns {Child[][]}
 */
export function headerPairs(text, binary) {
  const names = new Map(new URLSearchParams(text["weida-names"] ?? ""));
  const keys = [...Object.keys(text), ...Object.keys(binary)];
  const decoded = names.size > 0 && [...names].every(([key, name]) => keys.includes(key) && isKeyOf(key, name));
  /** @type {(key: string) => string} */
  const nameOf = (key) => decoded && names.get(key) || key;
  return [
    ...Object.entries(text).filter(isShown).filter(([key]) => !decoded || key !== "weida-names")
      .flatMap(([key, value]) => key === "weida-deaths" && deathPairs(value) || [[nameOf(key), value]]),
    ...Object.entries(binary).filter(isShown).map(([key, value]) => [nameOf(key) + " (binary)", value]),
  ];
}

/**
 * isKeyOf reports whether a header with this name can get the key, as in Pack in broker/connector/driver.
 * @type {(key: string, name: string) => boolean}
 */
function isKeyOf(key, name) {
  const bytes = String.fromCharCode(...new TextEncoder().encode(name).slice(0, 120));
  const stem = bytes.replace(/[^\w.-]/g, "_").toLowerCase();
  return key.startsWith(stem) && /^(\.\d+)?$/.test(key.slice(stem.length));
}

/** @param {string} field */
const unescaped = (field) => field.replace(/%(25|2C|3B)/g, decodeURIComponent);

/**
 * deathPairs reads the format of broker/wire/deaths. It returns null for any other text.
 * @param {string} value
 * @returns {Child[][] | null}
 */
function deathPairs(value) {
  const entries = value.split(",").map((entry) => entry.split(";").map(unescaped));
  const [latestRoute] = entries[1]?.length === 2 ? entries.splice(1, 1) : [];
  if (!entries.every((fields) => fields.length === 6 && /^\d+$/.test(fields[2]) && /^\d+$/.test(fields[3]))) return null;
  return entries.map(([queue, reason, count, time, ...route], i) => ["died in", [
    queueLink(queue), `: ${reason}, ${format.counted(Number(count), "time")}`,
    Number(time) > 0 && ", first at " + new Date(Number(time)).toLocaleString(),
    routeText(", sent", route), i === 0 && latestRoute && routeText(", last sent", latestRoute),
  ]]);
}

/** @type {(words: string, route: string[]) => Child} */
const routeText = (words, [exchange, key]) => (exchange || key) &&
  [words, exchange && [" to ", exchangeLink(exchange)], key && [" with the key ", el("code.key", key)]];
