// Elements that several views use.

import { el } from "./dom.js";

const tones = { healthy: "good", changing: "soft", joining: "soft", degraded: "warn", unknown: "warn", "dead letters wait": "warn" };

export const toneOf = (state) => tones[state] ?? "bad";

export const badge = (text, tone = toneOf(text)) => el("span.badge." + tone, text);

export const queueFragment = (name) => "#/queues/" + encodeURIComponent(name);

export const queueLink = (name) => el("a", { href: queueFragment(name) }, name);

// pairs makes the children of a dl from [name, value] pairs, and leaves out those that are false.
export const pairs = (list) => list.filter(Boolean).map(([name, value]) => el("div", el("dt", name), el("dd", value)));

// sentence makes a sentence of the node's text, and shows what is between backquotes as code.
export function sentence(text) {
  const whole = text.charAt(0).toUpperCase() + text.slice(1) + (/[.\]]$/.test(text) ? "" : ".");
  return whole.split("`").map((part, i) => i % 2 ? el("code", part) : part);
}

// table makes a table. A column is [title, function from an item to the cell's content, classes]. The first names the row.
export function table(columns, items, keyOf) {
  const cell = (item) => ([, content, classes = ""], i) =>
    i === 0 ? el("th", { scope: "row" }, content(item)) : el("td" + classes, content(item));
  return el("table",
    el("thead", el("tr", columns.map(([title, , classes = ""]) => el("th" + classes, { scope: "col" }, title)))),
    el("tbody", items.map((item) => el("tr", { "data-key": keyOf(item) }, columns.map(cell(item))))));
}
