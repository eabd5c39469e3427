// The table of queues. The node searches, sorts and pages, so the document holds one page of rows.

import { byId, el, enable, onPress, render, setText } from "./dom.js";
import * as format from "./format.js";
import { badge, healthBadges, queueLink } from "./parts.js";
import { createQueue } from "./queueform.js";
import { patterns, seesCluster } from "./session.js";

const pageSize = 25;
const typingMs = 150;
const defaults = { search: "", virtualHost: "", sort: "name", offset: 0 };
const sortButtons = [...byId("queue-columns").querySelectorAll("button")];
const search = byId("search", HTMLInputElement);
const virtualHost = byId("virtual-host", HTMLSelectElement);

let state = defaults;
let changed = () => {};
let typing = 0;

/** @param {() => void} action is called when the user asks for other rows */
export function onChange(action) {
  changed = action;
}

export function showActions() {
  byId("queue-create").hidden = patterns("admin").length === 0;
}

export const query = () => ({ ...state, limit: pageSize });

export function readFragment() {
  const given = new URLSearchParams(location.hash.replace(/^#\/?\??/, ""));
  const sort = given.get("sort") ?? "";
  const offset = Number(given.get("offset"));
  state = {
    search: (given.get("search") ?? "").slice(0, search.maxLength),
    virtualHost: (given.get("virtualHost") ?? "").slice(0, search.maxLength),
    sort: sortButtons.some((b) => b.dataset.sort === sort.replace(/^-/, "")) ? sort : defaults.sort,
    offset: Number.isSafeInteger(offset) && offset > 0 ? offset : 0,
  };
  search.value = state.search;
  showFragment();
}

// showFragment lets the links to the table keep its filters, order and page. It returns their fragment.
function showFragment() {
  const given = new URLSearchParams();
  for (const name of /** @type {const} */ (["search", "virtualHost", "sort", "offset"])) {
    if (state[name] !== defaults[name]) given.set(name, String(state[name]));
  }
  const fragment = given.size > 0 ? "#/?" + given : "#/";
  for (const id of ["back", "tab-overview"]) byId(id).setAttribute("href", fragment);
  return fragment;
}

/** @param {Partial<typeof defaults>} fields */
function change(fields) {
  state = { ...state, ...fields };
  const fragment = showFragment();
  if (!byId("overview").hidden) history.replaceState(null, "", fragment);
  changed();
}

/**
 * focusQueue returns false if the queue is not on the current page.
 * @param {string} name
 */
export function focusQueue(name) {
  const link = [...byId("queues").querySelectorAll("tr")].find((tr) => tr.dataset.key === name)?.querySelector("a");
  link?.focus();
  return Boolean(link);
}

/** @param {QueueRow} queue */
function row(queue) {
  const { name, health, leader, replicas, load, dataLossEvents, stream } = queue;
  /** @type {(text: string, classes?: string) => HTMLElement} */
  const number = (text, classes = "") =>
    el("td.n" + classes + (text === "0" || text === format.unknown ? ".soft" : ""), text);
  const backlog = stream ? null : load;
  return el("tr", { "data-key": name },
    el("th", { scope: "row" }, queueLink(name)),
    el("td", healthBadges(health, queue),
      stream && [" ", badge("stream", "soft")],
      Boolean(dataLossEvents) && [" ", badge("had data loss", "warn")]),
    number(format.count(backlog?.depth)),
    number(format.count(backlog?.unsettled), ".minor"),
    number(format.bytes(load?.bytes), ".minor"),
    number(format.rate(load?.rates?.in)),
    number(format.rate(backlog?.rates?.out)),
    number(format.oldest(load?.oldestAgeSeconds)),
    number(format.count(backlog?.consumers), ".minor"),
    number(format.count(replicas), ".minor"),
    el("td.minor", leader || format.unknown));
}

/** @param {string[]} hosts */
function showVirtualHosts(hosts) {
  const choices = [...new Set([...hosts, state.virtualHost])].filter(Boolean);
  virtualHost.hidden = choices.length < 2 && !state.virtualHost;
  render(virtualHost, [el("option", { value: "" }, "All virtual hosts"),
    choices.map((host) => el("option", { value: host }, host))]);
  virtualHost.value = state.virtualHost;
}

/** @param {Overview} overview */
export function show({ queues, queueCount, matched, offset, refreshSeconds, virtualHosts = [] }) {
  state = { ...state, offset };
  showVirtualHosts(virtualHosts);
  render(byId("queues"), queues.map(row));
  for (const button of sortButtons) {
    const column = button.dataset.sort ?? "", header = /** @type {HTMLElement} */ (button.parentElement);
    header.ariaSort = { [column]: "ascending", ["-" + column]: "descending" }[state.sort] ?? null;
  }
  byId("queues-empty").hidden = matched > 0;
  const unmatched = state.search ? `No queue's name contains “${state.search}”.` : "The virtual host has no queues.";
  render(byId("queues-empty"), queueCount > 0 ? unmatched :
    seesCluster() ? "There are no queues yet." : "There are no queues that you may use.");
  const paged = queues.length < matched;
  const range = paged ? `${format.count(offset + 1)}–${format.count(offset + queues.length)} of ` : "";
  const pace = refreshSeconds > 2 ? ` · sampled every ${Math.round(refreshSeconds)} s` : "";
  setText(byId("queues-range"), range + format.counted(matched, "queue") + pace);
  byId("queues-pager").hidden = !paged;
  enable(byId("queues-previous"), offset > 0);
  enable(byId("queues-next"), offset + queues.length < matched);
}

for (const button of sortButtons) {
  const column = button.dataset.sort ?? "";
  const [first, second] = column === "name" ? [column, "-" + column] : ["-" + column, column];
  onPress(button, () => change({ sort: state.sort === first ? second : first, offset: 0 }));
}
onPress(byId("queue-create"), createQueue);
onPress(byId("queues-previous"), () => change({ offset: Math.max(state.offset - pageSize, 0) }));
onPress(byId("queues-next"), () => change({ offset: state.offset + pageSize }));
virtualHost.addEventListener("change", () => change({ virtualHost: virtualHost.value, offset: 0 }));
search.addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(() => change({ search: search.value, offset: 0 }), typingMs);
});
addEventListener("keydown", (event) => {
  const elsewhere = event.target === search || byId("overview").hidden || document.querySelector("dialog[open]");
  if (event.key !== "/" || event.ctrlKey || event.metaKey || elsewhere) return;
  event.preventDefault();
  search.focus();
});
