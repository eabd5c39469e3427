// A list of resources by name. The node pages it, so the document holds one page.

import { get, Refusal } from "./api.js";
import { el, enable, onPress, render } from "./dom.js";
import { seesCluster } from "./session.js";

const pageSize = 25;
const typingMs = 150;

/**
 * nameBefore returns a text that sorts just below every name with a prefix.
 * @param {string} prefix
 */
function nameBefore(prefix) {
  const characters = [...prefix], last = characters.pop()?.codePointAt(0);
  return last ? characters.join("") + String.fromCodePoint(last - 1, 0x10ffff) : "";
}

/** @template {Resource<unknown>} T */
export class ResourceList {
  /** changed is called when the user asks for another page. */
  changed = () => {};
  /** @type {T[]} */
  items = [];
  #options;
  #prefix = "";
  #starts = [""]; // the names after which the pages so far begin; the last is the current page
  #readAfter = 0;
  #rows = el("ul.rows", { tabindex: -1 }, el("li.empty", "Loading…"));
  #previous = el("button", "Previous");
  #next = el("button", "Next");
  #pager = el("nav.foot.pager", { "aria-label": "Pages", hidden: "" }, this.#previous, this.#next);

  /**
   * @param {object} options
   * @param {HTMLElement} options.container
   * @param {HTMLInputElement} options.search
   * @param {string} options.plural is the kind's name in paths
   * @param {boolean} options.live asks all nodes, which takes long if there are many queues
   * @param {boolean} [options.forClients] the role client may list them too, and gets those that it may use
   * @param {string} options.emptyText
   * @param {(item: T) => Child} options.row
   */
  constructor(options) {
    this.#options = options;
    const { container, search } = options;
    container.append(this.#rows, this.#pager);
    onPress(this.#previous, () => this.#turn(this.#starts.slice(0, -1)));
    onPress(this.#next, () => this.#turn([...this.#starts, this.items.at(-1)?.metadata.name ?? ""]));
    let typing = 0;
    search.addEventListener("input", () => {
      clearTimeout(typing);
      typing = setTimeout(() => {
        this.#prefix = search.value;
        this.#turn([nameBefore(this.#prefix)]);
      }, typingMs);
    });
  }

  /** @param {string[]} starts */
  #turn(starts) {
    this.#starts = starts;
    this.#readAfter = 0;
    enable(this.#previous, starts.length > 1);
    enable(this.#next, false);
    this.changed();
  }

  /** @param {() => boolean} current */
  async refresh(current) {
    const { plural, live, forClients, emptyText, row } = this.#options, started = performance.now();
    if (!forClients && !seesCluster()) return this.#showOnly(`You need the role admin or viewer to see ${plural}.`);
    if (started < this.#readAfter) return;
    /** @type {List<T>} */
    let list;
    try {
      list = await get("v1/" + plural, { limit: pageSize, after: this.#starts.at(-1) ?? "", local: live ? 0 : 1 });
    } catch (error) {
      if (!(error instanceof Refusal) || error.status >= 500) throw error;
      return this.#showOnly(error.message);
    }
    if (!current()) return;
    if (live) this.#readAfter = started + 5 * (performance.now() - started); // the nodes work a fifth of the time
    this.items = list.items.filter(({ metadata }) => metadata.name.startsWith(this.#prefix));
    const more = Boolean(list.next) && this.items.length === pageSize, later = this.#starts.length > 1;
    const none = later ? `There are no further ${plural}.` :
      this.#prefix ? `No name begins with “${this.#prefix}”.` : emptyText;
    render(this.#rows, this.items.length === 0 ? el("li.empty", none) :
      this.items.map((item) => el("li", { "data-key": item.metadata.name }, row(item))));
    this.#pager.hidden = !more && !later;
    enable(this.#previous, later);
    enable(this.#next, more);
  }

  /** @param {string} text */
  #showOnly(text) {
    this.items = [];
    this.#pager.hidden = true;
    render(this.#rows, el("li.empty", text));
  }
}
