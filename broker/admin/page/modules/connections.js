// The view of the AMQP connections and consumers.

import { get, Refusal } from "./api.js";
import { UseCard } from "./clientlimits.js";
import { byId, el, enable, onAction, onPress, render } from "./dom.js";
import * as format from "./format.js";
import { closeButton, closeConnection, closeConsumer } from "./levers.js";
import { actionButton, badge, queueLink, sentence, table } from "./parts.js";
import { currentUser, may } from "./session.js";

const pageSize = 50;
const typingMs = 150;

let changed = () => {};

const uses = new UseCard(byId("connections"));

/** @param {() => void} action is called when the user asks for another page */
export function onChange(action) {
  changed = action;
}

/** @param {string} text */
const clipped = (text) => el("div.clip", { title: text }, text || format.unknown);

/** @template T */
class PagedTable {
  #route;
  #columns;
  #keyOf;
  #starts = [""]; // the cursors at which the pages so far begin; the last is the current page
  #following = "";
  #body = el("div.scroll", { tabindex: 0 }, el("p.empty", "Loading…"));
  #previous = el("button", "Previous");
  #next = el("button", "Next");
  #pager;

  /**
   * @param {"connections" | "consumers"} route
   * @param {import("./parts.js").Column<T>[]} columns
   * @param {(item: T) => string} keyOf
   */
  constructor(route, columns, keyOf) {
    this.#route = route;
    this.#columns = columns;
    this.#keyOf = keyOf;
    this.#pager = el("nav.foot.pager", { "aria-label": "Pages of " + route, hidden: "" }, this.#previous, this.#next);
    byId("amqp-" + route).append(this.#body, this.#pager);
    onPress(this.#previous, () => this.turn(this.#starts.slice(0, -1)));
    onPress(this.#next, () => this.turn([...this.#starts, this.#following]));
  }

  /** @param {string[]} starts */
  turn(starts) {
    this.#starts = starts;
    enable(this.#previous, starts.length > 1);
    enable(this.#next, false);
    changed();
  }

  /**
   * @param {string} client
   * @param {() => boolean} current
   */
  async refresh(client, current) {
    const after = this.#starts.at(-1);
    /** @type {AMQPList<T>} */
    let list;
    try {
      list = await get("v1/amqp/" + this.#route, { limit: pageSize, ...after && { after }, ...client && { client } });
    } catch (error) {
      if (!(error instanceof Refusal) || error.status >= 500) throw error;
      if (current()) render(this.#body, el("p.empty", error.status === 404 ? "This node has no AMQP." : error.message));
      return;
    }
    if (!current()) return;
    const later = this.#starts.length > 1;
    const none = list.nodes.some(({ listen, why }) => listen || why) ?
      `There are no ${later ? "further " : ""}AMQP ${this.#route}${client ? ` of the client “${client}”` : ""}.` :
      "No node has an AMQP listener. `amqp.listen` in the node file opens one.";
    render(this.#body,
      list.nodes.filter(({ why }) => why).map(({ node, why }) =>
        el("p.notice.warn", `The ${this.#route} of node ${node} are missing: ${why}`)),
      list.items.length === 0 ? el("p.empty", sentence(none)) : table(this.#columns, list.items, this.#keyOf));
    this.#following = list.next ?? "";
    this.#pager.hidden = !list.next && !later;
    enable(this.#previous, later);
    enable(this.#next, Boolean(list.next));
  }
}

/** @type {PagedTable<AMQPConnection>} */
const connections = new PagedTable("connections", [
  ["Connection", (c) => `${c.node} #${c.id}`],
  ["Client", (c) => clipped(c.client)],
  ["Name", (c) => clipped(c.name || c.product)],
  ["From", (c) => [c.from, " ", c.tls && badge("TLS", "good")], ".minor"],
  ["Virtual host", (c) => clipped(c.virtualHost), ".minor"],
  ["Channels", (c) => format.count(c.channels), ".n.minor"],
  ["Consumers", (c) => format.count(c.consumers), ".n"],
  ["Unacked", (c) => format.count(c.unacked), ".n"],
  ["Age", (c) => format.age(c.ageSeconds), ".n.minor"],
  ["Action", (c) => currentUser()?.role !== "viewer" && actionButton("close-connection", "Close", ".link",
    { "data-name": `${c.node}/${c.id}`, "aria-label": `Close the connection ${c.node} #${c.id}` }), ".n"],
], (c) => `${c.node} ${c.id}`);

/** @type {PagedTable<AMQPConsumer>} */
const consumers = new PagedTable("consumers", [
  ["Queue", (c) => queueLink(c.queue)],
  ["Tag", (c) => clipped(c.tag), ".minor"],
  ["Client", (c) => clipped(c.client)],
  ["Connection", (c) => `${c.node} #${c.connection}, channel ${c.channel}`, ".minor"],
  ["Prefetch", (c) => c.noAck ? "no-ack" : c.prefetch ? format.count(c.prefetch) : "unlimited", ".n"],
  ["Unacked", (c) => format.count(c.unacked), ".n"],
  ["Action", (c) => may("admin", c.queue) && closeButton(c.queue, c.tag, c.from), ".n"],
], (c) => `${c.node} ${c.connection} ${c.channel} ${c.tag}`);

onAction(byId("connections"), { "close-connection": closeConnection, "close-consumer": closeConsumer });

const search = byId("connections-search", HTMLInputElement);
let typing = 0;
search.addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(() => [connections, consumers].forEach((list) => list.turn([""])), typingMs);
});

/** @param {() => boolean} current */
export async function refresh(current) {
  const client = search.value.trim();
  await Promise.all([connections.refresh(client, current), consumers.refresh(client, current), uses.refresh(client, current)]);
}
