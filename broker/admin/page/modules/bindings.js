// A table of bindings. The node pages it, so the document holds one page.

import { get } from "./api.js";
import { el, enable, onAction, onPress, render } from "./dom.js";
import { describeHeaders, mayUnbind, targetOf, unbind } from "./exchangeactions.js";
import { actionButton, badge, exchangeLink, queueLink, sentence, table } from "./parts.js";

const pageSize = 25;

/** @typedef {import("./parts.js").Column<Binding>} Column */

/** @param {Binding} binding */
const idOf = ({ source, queue, exchange, key, headers, match, types }) =>
  JSON.stringify([source, queue, exchange, key, headers, match, types]);

/** @param {Binding} b */
function keyOf(b) {
  const key = b.key && el("code.key", b.key);
  const headers = describeHeaders(b);
  return key && b.types ? [key, " ", headers] : headers || key || el("span.soft", "empty");
}

/** @type {Column} */
const from = ["From exchange", (b) => exchangeLink(b.source)];
/** @type {Column} */
const to = ["To", (b) => b.queue ? queueLink(b.queue) : [el("span.soft", "exchange "), exchangeLink(b.exchange ?? "")]];

/** @type {Column[]} */
const details = [
  ["Key", keyOf, ".wrap"],
  ["Created by", (b) => b.createdBy?.join(", "), ".wrap.minor"],
  ["State", (b) => b.routes ? badge("routes", "good") : [badge("stopped", "warn"), el("small", sentence(b.why ?? ""))],
    ".wrap"],
];

/** @type {Column} */
const actions = [
  "Action",
  (b) => mayUnbind(b) &&
    actionButton("unbind", "Unbind", ".bad", { "aria-label": `Unbind the ${targetOf(b)} from ${b.source}: ${b.key}` }),
  ".n",
];

export class BindingTable {
  /** changed is called when the user asks for another page. */
  changed = () => {};
  #card;
  #emptyText;
  /** @type {List<Binding>} */
  #page = { items: [] };
  #starts = [""]; // the places after which the pages so far begin; the last is the current page
  #rows = el("div.scroll", { tabindex: 0 });
  #previous = el("button", "Previous");
  #next = el("button", "Next");
  #pager = el("nav.foot.pager", { "aria-label": "Pages of bindings", hidden: "" }, this.#previous, this.#next);

  /**
   * @param {HTMLElement} card
   * @param {string} [emptyText] is given for the bindings that lead from an exchange. Without it, the table has those
   * that lead to a resource, and the card is hidden while there are none.
   */
  constructor(card, emptyText) {
    this.#card = card;
    this.#emptyText = emptyText;
    card.append(this.#rows, this.#pager);
    onPress(this.#previous, () => this.#turn(this.#starts.slice(0, -1)));
    onPress(this.#next, () => this.#turn([...this.#starts, this.#page.next ?? ""]));
    onAction(this.#rows, {
      unbind: (button) => {
        const binding = this.#page.items.find((b) => idOf(b) === button.closest("tr")?.dataset.key);
        if (binding) unbind(binding);
      },
    });
  }

  clear() {
    this.#starts = [""];
    this.#page = { items: [] };
    this.#card.hidden = !this.#emptyText;
    this.#pager.hidden = true;
    render(this.#rows, el("p.empty", "Loading…"));
  }

  /** @param {string[]} starts */
  #turn(starts) {
    this.#starts = starts;
    enable(this.#previous, starts.length > 1);
    enable(this.#next, false);
    this.changed();
  }

  /**
   * @param {string} path
   * @param {import("./api.js").Query} query
   * @param {() => boolean} current
   */
  async refresh(path, query, current) {
    /** @type {List<Binding>} */
    const page = await get(path, { ...query, limit: pageSize, after: this.#starts.at(-1) ?? "" });
    if (!current()) return;
    this.#page = page;
    const { items, next } = page, later = this.#starts.length > 1;
    const columns = [this.#emptyText ? to : from, ...details, ...items.some(mayUnbind) ? [actions] : []];
    render(this.#rows, items.length > 0 ? table(columns, items, idOf) :
      el("p.empty", later ? "There are no further bindings." : this.#emptyText));
    this.#card.hidden = items.length === 0 && !later && !this.#emptyText;
    this.#pager.hidden = !next && !later;
    enable(this.#previous, later);
    enable(this.#next, Boolean(next));
  }
}
