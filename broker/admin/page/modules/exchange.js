// The view of one exchange.

import { exchangePath, get, Refusal } from "./api.js";
import { BindingTable } from "./bindings.js";
import { byId, el, onAction, render, setText } from "./dom.js";
import { bind, deleteExchange, headersOf } from "./exchangeactions.js";
import * as format from "./format.js";
import { stringify } from "./json.js";
import { delayQueuePrefix, MessageList } from "./messages.js";
import { actionButton, badge, exchangeLink, queueLink } from "./parts.js";
import * as publish from "./publish.js";
import { exchangePatterns, isAdmin, mayExchange, patterns, seesCluster, servesMessages } from "./session.js";

/**
 * @typedef {object} View
 * @property {string} name
 * @property {Exchange} [exchange] as it was last read
 * @property {Probe} [probe] the message that the user has asked about
 * @typedef {{key: string, headers: Record<string, string>}} Probe
 */

const outgoing = new BindingTable(byId("outgoing-card"), "No queue or exchange that you may see is bound.");
const incoming = new BindingTable(byId("incoming-card"));
const waitingList = new MessageList(byId("waiting"), "No message waits.");
const keyInput = byId("route-key", HTMLInputElement);
const headersInput = byId("route-headers", HTMLTextAreaElement);

/** @type {View | null} */
let view = null;
let changed = () => {};

/** @param {() => void} action is called when the user asks for another page, or about a key */
export function onChange(action) {
  changed = outgoing.changed = incoming.changed = action;
}

/**
 * open shows an exchange from the next refresh on.
 * @param {string | null} name is null to close the view
 */
export function open(name) {
  view = name === null ? null : { name };
  setText(byId("exchange-title"), name);
  showAbsent(null);
  outgoing.clear();
  incoming.clear();
  keyInput.value = headersInput.value = "";
  render(byId("route-result"));
  if (name !== null) publish.open("exchange", name, () => waitingList.reload());
}

/**
 * refresh throws if the node fails, and shows its other refusals in the view.
 * @param {() => boolean} current
 */
export async function refresh(current) {
  if (!view) return;
  const { name, probe } = view;
  if (/^\.\.?$/.test(name)) {
    showAbsent(["A browser cannot request this name. Use ", el("code", "weida describe"), "."]);
    return;
  }
  try {
    /** @type {Exchange} */
    const exchange = await get(exchangePath(name));
    if (!current()) return;
    show(view, exchange);
    const path = exchangePath(name, "bindings");
    await Promise.all([
      outgoing.refresh(path, {}, current), incoming.refresh(path, { incoming: 1 }, current),
      probe && refreshRoute(exchange, probe, current),
    ]);
  } catch (error) {
    if (!(error instanceof Refusal) || error.status >= 500) throw error;
    if (current()) showAbsent(error.status === 404 ? "There is no exchange with this name." : error.message);
  }
}

/** @param {Child} why */
function showAbsent(why) {
  byId("exchange-body").hidden = true;
  waitingList.open(null);
  for (const id of ["exchange-type", "exchange-actions"]) render(byId(id));
  render(byId("exchange-notices"), why && el("p.notice.warn", why));
}

/** @type {(view: View, exchange: Exchange) => void} */
function show(view, exchange) {
  if (view.exchange?.metadata.uid !== exchange.metadata.uid) waitingList.open(null);
  view.exchange = exchange;
  byId("exchange-body").hidden = false;
  const { type, autoDelete, internal, alternateExchange, ignoredArguments } = exchange.spec;
  const { delayed, hashHeader, hashProperty } = exchange.spec;
  const { alternateStopped } = exchange.status;
  const waiting = (exchange.live?.delayed ?? 0) + (exchange.live?.dead ?? 0);
  render(byId("exchange-notices"),
    alternateExchange && el(alternateStopped ? "p.notice.warn" : "p", "What no binding matches goes to ",
      exchangeLink(alternateExchange), alternateStopped ? `, but that is stopped: ${alternateStopped}.` : "."),
    hashHeader && el("p", "It hashes the header ", el("code.key", hashHeader), "."),
    hashProperty && el("p", "It hashes the property ", el("code.key", hashProperty), "."),
    delayed && el("p", "A message waits for the milliseconds in its header ", el("code.key", "x-delay"), "."),
    exchange.live && el("p", `It holds ${format.counted(waiting, "message")}.`),
    exchange.live?.deadLetterTrouble && el("p.notice.warn", exchange.live.deadLetterTrouble),
    ignoredArguments && el("p.soft", "AMQP arguments without effect: ", ignoredArguments));
  const lists = Boolean(exchange.live) && isAdmin() && servesMessages(); // no permission covers the exchange's queue
  byId("waiting-card").hidden = !lists;
  const isNew = waitingList.open(lists ? delayQueuePrefix + view.name : null);
  if (!isNew) waitingList.follow(waiting, exchange.live?.in ?? 0);
  const traits = [type, delayed && "delayed", autoDelete && "auto-delete", internal && "internal"];
  render(byId("exchange-type"), badge(traits.filter(Boolean).join(", "), "soft"));
  setText(byId("outgoing-count"), format.counted(exchange.status.bindings, "binding"));
  byId("publish-card").hidden = !servesMessages() || Boolean(internal) || !mayExchange("publish", view.name);
  publish.offerForExchange();
  const hasTargets = patterns("admin").length + exchangePatterns("admin").length > 0;
  render(byId("exchange-actions"),
    mayExchange("consume", view.name) && hasTargets && actionButton("bind", "Bind"),
    mayExchange("admin", view.name) && actionButton("delete", "Delete", ".bad"));
}

/** @type {(exchange: Exchange, probe: Probe, current: () => boolean) => Promise<void>} */
async function refreshRoute({ metadata: { name }, spec }, { key, headers }, current) {
  const hashed = spec.hashHeader ?? spec.hashProperty;
  if (hashed && !Object.hasOwn(headers, hashed)) {
    render(byId("route-result"), el("p.notice.warn", "This exchange hashes ", el("code.key", hashed),
      ", and not the key. Write ", el("code.key", hashed + "=VALUE"), " among the headers."));
    return;
  }
  /** @type {Child} */
  let content;
  try {
    content = describeRoute(await get(exchangePath(name, "route"), { key, headers: stringify(headers) }), headers);
  } catch (error) {
    if (!(error instanceof Refusal) || error.status !== 400) throw error;
    content = el("p.notice.bad", error.message);
  }
  if (current()) render(byId("route-result"), content);
}

/** @type {(route: Route, headers: Probe["headers"]) => Child} */
function describeRoute({ key, queues, routable, tooManyTargets }, headers) {
  const count = Object.keys(headers).length;
  const subject = [key ? ["The key ", el("code.key", key)] : "The empty key",
    count > 0 ? " with " + format.counted(count, "header") : " without headers"];
  if (tooManyTargets) return el("p.notice.bad", subject, " reaches too many queues, so a publish is refused.");
  if (!routable) return el("p.notice.warn", subject, " reaches no queue.");
  if (queues.length === 0) return el("p", subject, " reaches only queues that you may not see.");
  return [
    el("p", subject, " reaches ", format.counted(queues.length, "queue"), !seesCluster() && " that you may see", ":"),
    el("p", queues.map((queue) => el("span.chip", queueLink(queue)))),
  ];
}

byId("route").addEventListener("submit", (event) => {
  event.preventDefault();
  if (!view) return;
  try {
    view.probe = { key: keyInput.value, headers: headersOf(headersInput) };
  } catch (error) {
    view.probe = undefined;
    render(byId("route-result"), el("p.notice.bad", /** @type {Error} */ (error).message));
  }
  changed();
});

onAction(byId("exchange-actions"), {
  bind: () => view?.exchange && bind(view.exchange),
  delete: () => view?.exchange && deleteExchange(view.exchange),
});
