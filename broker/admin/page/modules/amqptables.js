// The paged tables of AMQP connections and consumers.

import { get, Refusal } from "./api.js";
import { el, enable, onPress, render } from "./dom.js";
import * as format from "./format.js";
import { closeButton } from "./levers.js";
import { actionButton, badge, queueLink, sentence, table } from "./parts.js";
import { currentUser, may } from "./session.js";

const pageSize = 50;

/** @param {string} text */
const clipped = (text) => el("div.clip", { title: text }, text || format.unknown);

/**
 * A node that restarts gives its ids out again, so the link has the client's address too.
 * @type {(node: string, id: number, from?: string) => HTMLElement}
 */
const connectionLink = (node, id, from = "") =>
  el("a", { href: "#/connections/" + encodeURIComponent(`${node}/${id} ${from}`) }, `${node} #${id}`);

/** @type {(connection: AMQPConnection, classes: string) => Child} */
export const closeConnectionButton = ({ node, id, from }, classes) => currentUser()?.role !== "viewer" &&
  actionButton("close-connection", "Close", classes,
    { "data-name": `${node}/${id}`, "data-from": from, "aria-label": `Close the connection ${node} #${id}` });

/** @template T */
export class PagedTable {
  /** changed is called when the user asks for another page. */
  changed = () => {};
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
   * @param {HTMLElement} card
   * @param {"connections" | "consumers"} route
   * @param {import("./parts.js").Column<T>[]} columns
   * @param {(item: T) => string} keyOf
   */
  constructor(card, route, columns, keyOf) {
    this.#route = route;
    this.#columns = columns;
    this.#keyOf = keyOf;
    this.#pager = el("nav.foot.pager", { "aria-label": "Pages of " + route, hidden: "" }, this.#previous, this.#next);
    card.append(this.#body, this.#pager);
    onPress(this.#previous, () => this.turn(this.#starts.slice(0, -1)));
    onPress(this.#next, () => this.turn([...this.#starts, this.#following]));
  }

  /** clear goes back to the first page, and drops what is shown. */
  clear() {
    this.#starts = [""];
    this.#pager.hidden = true;
    render(this.#body, el("p.empty", "Loading…"));
  }

  /** @param {string[]} starts */
  turn(starts) {
    this.#starts = starts;
    enable(this.#previous, starts.length > 1);
    enable(this.#next, false);
    this.changed();
  }

  /**
   * @param {{client?: string, connection?: string}} only
   * @param {() => boolean} current
   */
  async refresh({ client, connection }, current) {
    const after = this.#starts.at(-1);
    const query = { limit: pageSize, ...after && { after }, ...client && { client }, ...connection && { connection } };
    /** @type {AMQPList<T>} */
    let list;
    try {
      list = await get("v1/amqp/" + this.#route, query);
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

/** @type {(card: HTMLElement) => PagedTable<AMQPConnection>} */
export const connectionTable = (card) => new PagedTable(card, "connections", [
  ["Connection", (c) => connectionLink(c.node, c.id, c.from)],
  ["Client", (c) => clipped(c.client)],
  ["Name", (c) => clipped(c.name || c.product)],
  ["From", (c) => [c.from, " ", c.tls && badge("TLS", "good")], ".minor"],
  ["Virtual host", (c) => clipped(c.virtualHost), ".minor"],
  ["Channels", (c) => format.count(c.channels), ".n.minor"],
  ["Consumers", (c) => format.count(c.consumers), ".n"],
  ["Unacked", (c) => format.count(c.unacked), ".n"],
  ["Age", (c) => format.age(c.ageSeconds), ".n.minor"],
  ["Action", (c) => closeConnectionButton(c, ".link"), ".n"],
], (c) => `${c.node} ${c.id}`);

/** @type {(card: HTMLElement) => PagedTable<AMQPConsumer>} */
export const consumerTable = (card) => new PagedTable(card, "consumers", [
  ["Queue", (c) => queueLink(c.queue)],
  ["Tag", (c) => clipped(c.tag), ".minor"],
  ["Client", (c) => clipped(c.client)],
  ["Connection", (c) => [connectionLink(c.node, c.connection, c.from), `, channel ${c.channel}`], ".minor"],
  ["Prefetch", (c) => c.noAck ? "no-ack" : c.prefetch ? format.count(c.prefetch) : "unlimited", ".n"],
  ["Unacked", (c) => format.count(c.unacked), ".n"],
  ["Action", (c) => may("admin", c.queue) && closeButton(c.queue, c.tag, c.from), ".n"],
], (c) => `${c.node} ${c.connection} ${c.channel} ${c.tag}`);
