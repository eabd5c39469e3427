// The table of queues. The node searches, sorts and pages, so the document holds one page of rows.

import { byId, el, enable, onPress, render, setText } from "./dom.js";
import * as format from "./format.js";
import { badge, queueLink } from "./parts.js";

const pageSize = 25;
const typingMs = 150;
const defaults = { search: "", sort: "name", offset: 0 };
const sortButtons = [...byId("queue-columns").querySelectorAll("button")];
const search = byId("search");

let state = defaults;
let changed = () => {};
let typing = 0;

export const onChange = (action) => { changed = action; };

export const query = () => ({ ...state, limit: pageSize });

export function readFragment() {
  const given = new URLSearchParams(location.hash.replace(/^#\/?\??/, ""));
  const sort = given.get("sort") ?? "";
  const offset = Number(given.get("offset"));
  state = {
    search: (given.get("search") ?? "").slice(0, search.maxLength),
    sort: sortButtons.some((b) => b.dataset.sort === sort.replace(/^-/, "")) ? sort : defaults.sort,
    offset: Number.isSafeInteger(offset) && offset > 0 ? offset : 0,
  };
  search.value = state.search;
  byId("back").href = fragment();
}

function fragment() {
  const text = new URLSearchParams(Object.entries(state).filter(([name, value]) => value !== defaults[name])).toString();
  return text ? "#/?" + text : "#/";
}

function change(fields) {
  state = { ...state, ...fields };
  byId("back").href = fragment();
  if (!byId("overview").hidden) history.replaceState(null, "", fragment());
  changed();
}

// focusQueue returns false if the queue is not on the current page.
export function focusQueue(name) {
  const link = [...byId("queues").rows].find((row) => row.dataset.key === name)?.querySelector("a");
  link?.focus();
  return Boolean(link);
}

function row({ name, health, leader, replicas, load, deadLetterTrouble, dataLossEvents }) {
  const number = (text, classes = "") => el("td.n" + classes + (text === "0" || text === format.unknown ? ".soft" : ""), text);
  return el("tr", { "data-key": name },
    el("th", { scope: "row" }, queueLink(name)),
    el("td", badge(health === "healthy" && deadLetterTrouble ? "dead letters wait" : health),
      dataLossEvents > 0 && [" ", badge("had data loss", "warn")]),
    number(format.count(load?.depth)),
    number(format.count(load?.unsettled), ".minor"),
    number(format.rate(load?.rates?.in)),
    number(format.rate(load?.rates?.out)),
    number(format.oldest(load?.oldestAgeSeconds)),
    number(format.count(load?.consumers), ".minor"),
    number(format.count(replicas), ".minor"),
    el("td.minor", leader || format.unknown));
}

export function show({ queues, queueCount, matched, offset, refreshSeconds }) {
  state = { ...state, offset };
  render(byId("queues"), queues.map(row));
  for (const button of sortButtons) {
    const order = { [button.dataset.sort]: "ascending", ["-" + button.dataset.sort]: "descending" }[state.sort];
    if (order) button.parentNode.setAttribute("aria-sort", order);
    else button.parentNode.removeAttribute("aria-sort");
  }
  byId("queues-empty").hidden = matched > 0;
  render(byId("queues-empty"), queueCount > 0 ? `No queue's name contains “${state.search}”.` :
    ["There are no queues yet. Make one with ", el("code", "weida create queue NAME"), "."]);
  const paged = queues.length < matched;
  const range = paged ? `${format.count(offset + 1)}–${format.count(offset + queues.length)} of ` : "";
  const pace = refreshSeconds > 2 ? ` · sampled every ${Math.round(refreshSeconds)} s` : "";
  setText(byId("queues-range"), range + format.counted(matched, "queue") + pace);
  byId("queues-pager").hidden = !paged;
  enable(byId("queues-previous"), offset > 0);
  enable(byId("queues-next"), offset + queues.length < matched);
}

for (const button of sortButtons) {
  const column = button.dataset.sort;
  const [first, second] = column === "name" ? [column, "-" + column] : ["-" + column, column];
  onPress(button, () => change({ sort: state.sort === first ? second : first, offset: 0 }));
}
onPress(byId("queues-previous"), () => change({ offset: Math.max(state.offset - pageSize, 0) }));
onPress(byId("queues-next"), () => change({ offset: state.offset + pageSize }));
search.addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(() => change({ search: search.value, offset: 0 }), typingMs);
});
addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target === search || event.ctrlKey || event.metaKey || byId("overview").hidden) return;
  event.preventDefault();
  search.focus();
});
