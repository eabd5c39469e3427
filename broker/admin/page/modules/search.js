// Searches a queue's messages. The node reads a bounded amount for each request, so a search takes several.

import { get, queuePath } from "./api.js";
import { el } from "./dom.js";
import * as format from "./format.js";

/** @typedef {Partial<Record<"group" | "header" | "contains" | "matches" | "origin", string>>} Filter */

/** @type {[keyof Filter, string, string][]} each condition with its label and its placeholder */
const conditions = [
  ["contains", "Body contains", "Body contains"], ["matches", "Body matches a regular expression", "Body pattern"],
  ["header", "Header, as key=value", "Header: key=value"], ["group", "Message group", "Group"],
];

// An input's name becomes a property of its form, and would hide the methods contains and matches.
const prefix = "search-";

/** searchForm returns a form, and a function that reads its filter. That is null if the form is empty. */
export function searchForm() {
  const form = /** @type {HTMLFormElement} */ (el("form.foot.search", { role: "search", autocomplete: "off" },
    conditions.map(([name, label, placeholder]) => el("input",
      { name: prefix + name, placeholder, "aria-label": label, spellcheck: "false", autocapitalize: "off" })),
    el("button", "Search")));
  /** @returns {Filter | null} */
  const filter = () => {
    const given = [...new FormData(form)].filter(([, value]) => value)
      .map(([name, value]) => [name.slice(prefix.length), value]);
    return given.length > 0 ? Object.fromEntries(given) : null;
  };
  return { form, filter };
}

/** @param {Filter} filter */
export const describeFilter = ({ group, header, contains, matches, origin }) => [
  origin && `that came from ${origin}`,
  group && `of the group “${group}”`, header && `with the header “${header}”`,
  contains && `that contain “${contains}”`, matches && `that match “${matches}”`,
].filter(Boolean).join(", ");

/**
 * search yields the answers of a search until it is done, or has found the most offsets.
 * @param {string} queue
 * @param {Filter} filter
 * @param {string | number} from
 * @param {number} most
 */
export async function* search(queue, { origin, header, ...rest }, from, most) {
  const countMax = 10_000;
  const headers = [header, origin && "weida-origin-queue=" + origin].flatMap((one) => one || []);
  for (let range = /** @type {import("./api.js").Query} */ ({ from }); most > 0;) {
    /** @type {SearchResult} */
    const part = await get(queuePath(queue, "search"),
      { ...rest, header: headers, ...range, count: Math.min(most, countMax) });
    yield part;
    most = part.done ? 0 : most - part.offsets.length;
    range = { from: part.next, end: part.end };
  }
}

/**
 * progressOf says how far a search has got, and what it could not read.
 * @param {SearchResult[]} parts
 */
export function progressOf(parts) {
  /** @param {"searched" | "partial" | "unreadable"} name */
  const sum = (name) => parts.reduce((n, part) => n + part[name], 0);
  const last = parts.at(-1), reach = last?.done ? "to the end" : "up to offset " + last?.next;
  return [
    `Searched ${format.counted(sum("searched"), "message")}, ${reach}.`,
    sum("partial") > 0 && `Too long to be searched whole: ${format.count(sum("partial"))}.`,
    sum("unreadable") > 0 && `Damaged: ${format.count(sum("unreadable"))}.`,
  ].filter(Boolean).join(" ");
}
