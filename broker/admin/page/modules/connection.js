// The view of one AMQP connection.

import { closeConnectionButton, consumerTable } from "./amqptables.js";
import { get, Refusal } from "./api.js";
import { byId, el, onAction, render, setText } from "./dom.js";
import * as format from "./format.js";
import { closeConnection, closeConsumer } from "./levers.js";
import { nodeLink, pairs } from "./parts.js";
import { seesCluster } from "./session.js";

const consumers = consumerTable(byId("connection-consumers"));

/** @type {string | null} NODE/ID */
let shown = null;
let address = ""; // of its client; it tells the connection from a later one with the same id

/** @param {() => void} action is called when the user asks for another page */
export function onChange(action) {
  consumers.changed = action;
}

/**
 * open shows a connection from the next refresh on.
 * @param {string | null} ref is NODE/ID, perhaps with a space and the client's address, or null to close the view
 */
export function open(ref) {
  const [, name = ref, from = ""] = /^(.*\/\d+) (\S*)$/s.exec(ref ?? "") ?? [];
  shown = name;
  address = from;
  setText(byId("connection-title"), name?.replace(/\/(\d+)$/, " #$1") ?? null);
  showAbsent(null);
  consumers.clear();
}

/**
 * refresh throws if the node fails, and shows its other refusals in the view.
 * @param {() => boolean} current
 */
export async function refresh(current) {
  const connection = shown;
  if (connection === null) return;
  try {
    /** @type {AMQPList<AMQPConnection>} */
    const { items: [found], nodes } = await get("v1/amqp/connections", { connection });
    if (!current()) return;
    address ||= found?.from ?? "";
    if (found && found.from === address) {
      show(found);
      await consumers.refresh({ connection }, current);
      return;
    }
    const why = nodes.find(({ node }) => connection.startsWith(node + "/"))?.why;
    showAbsent(why ? "Its node does not answer: " + why : "This connection has ended, or you may not see it.");
  } catch (error) {
    if (!(error instanceof Refusal) || error.status >= 500) throw error;
    if (current()) showAbsent(error.message);
  }
}

/** @param {Child} why */
function showAbsent(why) {
  byId("connection-body").hidden = true;
  render(byId("connection-actions"));
  render(byId("connection-notices"), why && el("p.notice.warn", why));
}

/** @param {AMQPConnection} c */
function show(c) {
  byId("connection-body").hidden = false;
  render(byId("connection-notices"));
  render(byId("connection-actions"), closeConnectionButton(c, ".bad"));
  render(byId("connection-facts"), pairs([
    ["Client", c.client],
    Boolean(c.token) && ["Token", c.token],
    Boolean(c.name) && ["Name", c.name],
    Boolean(c.product) && ["Library", c.product],
    ["From", c.from],
    ["Node", seesCluster() ? nodeLink(c.node) : c.node],
    ["Virtual host", c.virtualHost],
    ["TLS", c.tls ? "yes" : "no"],
    ["Heartbeat", c.heartbeat ? c.heartbeat + " s" : "none"],
    ["Age", format.age(c.ageSeconds)],
    ["Channels", format.count(c.channels)],
    ["Unacked", format.count(c.unacked)],
  ]));
}

onAction(byId("connection"), { "close-connection": closeConnection, "close-consumer": closeConsumer });
