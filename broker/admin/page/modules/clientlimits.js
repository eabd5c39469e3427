// The limits of clients: their fields in a form, and a table of their use on each node.

import { get, Refusal } from "./api.js";
import { el, render } from "./dom.js";
import { count, size } from "./fields.js";
import * as format from "./format.js";
import { badge, table } from "./parts.js";

/** @type {import("./specform.js").Field[]} */
export const limitFields = [
  { path: "limits.connections", label: "Connections", kind: count, blank: "unlimited" },
  { path: "limits.consumers", label: "Consumers", kind: count, blank: "unlimited" },
  { path: "limits.messagesPerSecond", label: "Messages a second", kind: count, blank: "unlimited" },
  { path: "limits.bytesPerSecond", label: "Bytes a second", kind: size, blank: "unlimited" },
];

/** @param {ClientLimits} limits */
export const describeLimits = ({ connections, consumers, messagesPerSecond, bytesPerSecond }) => [
  connections && format.counted(connections, "connection"), consumers && format.counted(consumers, "consumer"),
  messagesPerSecond && format.counted(messagesPerSecond, "message") + " a second",
  bytesPerSecond && size.show(bytesPerSecond) + " a second",
].filter(Boolean).join(", ");

/** The part of a limit from which its use is marked. */
const nearLimit = 0.8;

/** @type {(field: keyof ClientLimits, show?: (n: number) => string) => (use: ClientUse) => Child} */
const against = (field, show = format.count) => (use) => {
  const limit = use.limits[field];
  if (!limit) return show(use[field]);
  const text = `${show(use[field])} of ${field === "bytesPerSecond" ? size.show(limit) : show(limit)}`;
  return use[field] >= nearLimit * limit ? badge(text, "warn") : text;
};

/** @type {import("./parts.js").Column<ClientUse>[]} */
const columns = [
  ["Client", (use) => use.client],
  ["Node", (use) => use.node || format.unknown],
  ["Connections", against("connections"), ".n"],
  ["Consumers", against("consumers"), ".n"],
  ["Messages a second", against("messagesPerSecond"), ".n"],
  ["Bytes a second", against("bytesPerSecond", format.bytes), ".n"],
  ["Slowed for", (use) => format.oldest(Math.round(use.slowedSeconds)), ".n"],
  ["Refusals", (use) => format.count(use.refusedConnections + use.refusedConsumers + use.refusedPublishes), ".n"],
];

/** UseCard shows the use against the limits. It is hidden while no client has limits. */
export class UseCard {
  #body = el("div.scroll", { tabindex: 0 });
  #card = el("section.card.client-uses", { "aria-label": "Use of limits", hidden: "" },
    el("div.head", el("h2", "Use of limits")), this.#body);

  /** @param {HTMLElement} view */
  constructor(view) {
    view.append(this.#card);
  }

  /**
   * @param {string} client is "" for all that the user may see
   * @param {() => boolean} current
   */
  async refresh(client, current) {
    /** @type {{items: ClientUse[], silent: string[]}} */
    const { items, silent } = await get("v1/client-limits", client ? { client } : {}).catch((error) => {
      if (error instanceof Refusal && error.status === 404) return { items: [], silent: [] }; // a released node
      throw error;
    });
    if (!current()) return;
    this.#card.hidden = items.length === 0;
    render(this.#body, [
      table(columns, items, (use) => use.client + " " + use.node),
      silent.length > 0 && el("p.empty", `These nodes did not answer: ${silent.join(", ")}.`),
    ]);
  }
}
