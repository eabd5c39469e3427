// Elements that several views use.

import { el } from "./dom.js";

/** @type {Record<string, string>} */
const tones = {
  healthy: "good", ready: "good", changing: "soft", joining: "soft", pending: "soft", deleting: "soft",
  degraded: "warn", unknown: "warn", "dead letters wait": "warn", stalled: "warn", paused: "warn",
  full: "warn", "refusing messages": "warn", "dropping messages": "warn", "missing defaults": "warn",
  "about to overtake readers": "warn", "overtaking readers": "warn", restoring: "warn", "nearly full": "warn",
};

/** @param {string} state */
export const toneOf = (state) => tones[state] ?? "bad";

/** @type {(text: string, tone?: string) => HTMLElement} */
export const badge = (text, tone = toneOf(text)) => el("span.badge." + tone, text);

/** @param {string} name */
export const queueFragment = (name) => "#/queues/" + encodeURIComponent(name);

/** @param {string} name */
export const queueLink = (name) => el("a", { href: queueFragment(name) }, name);

/** @param {string} name */
export const nodeLink = (name) => el("a", { href: "#/nodes/" + encodeURIComponent(name) }, name);

/**
 * healthBadges shows a queue's state. One that is paused, is stalled or has a notice is not called healthy.
 * @param {string} health
 * @param {{paused?: unknown, stalledSeconds?: number, deadLetterTrouble?: string, notices?: Notice[]}} queue
 */
export function healthBadges(health, { paused, stalledSeconds, deadLetterTrouble, notices = [] }) {
  const signs = [paused ? "paused" : "", stalledSeconds ? "stalled" : "", deadLetterTrouble ? "dead letters wait" : ""];
  signs.push(...new Set(notices.map((n) => n.state)));
  const states = [health === "healthy" && signs.some(Boolean) ? "" : health, ...signs].filter(Boolean);
  return states.map((state, i) => [i > 0 && " ", badge(state)]);
}

/** @param {string} name */
export const exchangeFragment = (name) => "#/exchanges/" + encodeURIComponent(name);

/** @param {string} name */
export const exchangeLink = (name) => el("a", { href: exchangeFragment(name) }, name);

/**
 * actionButton makes a button for onAction.
 * @param {string} action
 * @param {string} text
 * @param {string} [classes]
 * @param {import("./dom.js").Attributes} [attributes]
 */
export const actionButton = (action, text, classes = "", attributes = {}) =>
  el("button" + classes, { "data-action": action, "data-key": action, ...attributes }, text);

/**
 * pairs makes the children of a dl from [name, value] pairs, and leaves out those that are false.
 * @param {(Child[] | false | undefined)[]} list
 */
export const pairs = (list) => list.map((pair) => pair && el("div", el("dt", pair[0]), el("dd", pair[1])));

/**
 * sentence makes a sentence of the node's text, and shows what is between backquotes as code.
 * @param {string} text
 */
export function sentence(text) {
  const whole = text.replace(/^[a-z](?=[a-z]* )/, (c) => c.toUpperCase()) + (/[.\]]$/.test(text) ? "" : ".");
  return whole.split("`").map((part, i) => i % 2 ? el("code", part) : part);
}

/**
 * A column has a title, a function from an item to the cell's content, and classes.
 * @template T
 * @typedef {[string, (item: T) => Child, string?]} Column
 */

/**
 * @template T
 * @param {Column<T>[]} columns the first names the row
 * @param {T[]} items
 * @param {(item: T) => string | number} keyOf
 */
export function table(columns, items, keyOf) {
  /** @param {T} item */
  const cells = (item) => columns.map(([, content, classes = ""], i) =>
    i === 0 ? el("th", { scope: "row" }, content(item)) : el("td" + classes, content(item)));
  return el("table",
    el("thead", el("tr", columns.map(([title, , classes = ""]) => el("th" + classes, { scope: "col" }, title)))),
    el("tbody", items.map((item) => el("tr", { "data-key": keyOf(item) }, cells(item)))));
}
