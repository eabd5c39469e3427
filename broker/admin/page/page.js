// The entry point: it selects the view from the URL's fragment, and keeps it current.

import { get, Unreachable } from "./modules/api.js";
import * as clients from "./modules/clients.js";
import { fillCharts, showCluster, showUnknownHealth } from "./modules/cluster.js";
import * as connection from "./modules/connection.js";
import * as connections from "./modules/connections.js";
import * as connectors from "./modules/connectors.js";
import * as defaults from "./modules/defaults.js";
import { closeDialog, onChangeMade } from "./modules/dialog.js";
import { byId, setText } from "./modules/dom.js";
import * as exchange from "./modules/exchange.js";
import * as exchanges from "./modules/exchanges.js";
import { showFrame } from "./modules/frame.js";
import * as issuers from "./modules/issuers.js";
import { refreshLatency } from "./modules/latency.js";
import * as login from "./modules/login.js";
import * as node from "./modules/node.js";
import { Poller } from "./modules/poller.js";
import * as pools from "./modules/pools.js";
import * as queue from "./modules/queue.js";
import * as list from "./modules/queues.js";
import * as quotas from "./modules/quotas.js";
import * as session from "./modules/session.js";

/**
 * @typedef {object} Place
 * @property {string} view the id of its element
 * @property {string | null} name of the queue, exchange, connection or node in view
 */

/** @type {Record<string, string>} the tab above each view of one resource */
const tabs = { queue: "overview", node: "overview", exchange: "exchanges", connection: "connections" };

/** @type {Record<string, (current: () => boolean) => Promise<void> | void>} */
const refreshers = {
  overview: list.showActions, queue: queue.refresh, exchanges: exchanges.refresh, exchange: exchange.refresh,
  connectors: connectors.refresh, clients: clients.refresh, connections: connections.refresh,
  connection: connection.refresh, quotas: quotas.refresh, pools: pools.refresh,
  issuers: issuers.refresh, defaults: defaults.refresh, node: () => node.show(place.name, latest),
};

/** @type {Place} */
let place = { view: "", name: null };
/** @type {Overview | null} */
let latest = null;

// An overview of many queues can take seconds, and must not hold up the other reads.
const overview = new Poller(readOverview, showConnection);
const details = new Poller(readDetails, showConnection);

/** @returns {Place} */
function placeInFragment() {
  const { hash } = location;
  const [, listed] = /^#\/(defaults|pools|quotas|exchanges|connectors|clients|issuers|connections)$/.exec(hash) ?? [];
  if (listed) return { view: listed, name: null };
  const [, view, name] = /^#\/(queue|exchange|connection|node)s\/(.+)$/.exec(hash) ?? [];
  if (!name) return { view: "overview", name: null };
  try {
    return { view, name: decodeURIComponent(name) };
  } catch {
    return { view, name };
  }
}

function navigate() {
  login.useAddress();
  const before = place;
  place = placeInFragment();
  showView();
  if (place.view === "overview") list.readFragment();
  if (place.view !== before.view || place.name !== before.name) {
    closeDialog();
    queue.open(place.view === "queue" ? place.name : null);
    exchange.open(place.view === "exchange" ? place.name : null);
    connection.open(place.view === "connection" ? place.name : null);
    if (place.view === "node") node.show(place.name, latest);
    if (before.view) moveFocus(before);
  }
  refresh();
}

function refresh() {
  overview.refresh();
  details.refresh();
}

// showView shows no view before the node has said who the user is.
function showView() {
  for (const id of Object.keys(refreshers)) byId(id).hidden = !session.isKnown() || id !== place.view;
  byId("health").hidden = login.isShown();
  showFrame(tabs[place.view] ?? place.view, place.name);
}

/** @param {Place} before */
function moveFocus(before) {
  if (place.view === "overview" && before.view === "queue" && list.focusQueue(before.name ?? "")) return;
  byId(place.view + "-title").focus();
  scrollTo(0, 0);
}

/** @param {() => boolean} current */
async function readOverview(current) {
  if (login.isShown()) return;
  /** @type {Overview} */
  const answer = await get("v1/overview", list.query());
  if (!current()) return;
  latest = answer;
  showCluster(answer);
  if (place.view === "node") node.show(place.name, answer);
  list.show(answer);
}

/** @param {() => boolean} current */
async function readDetails(current) {
  if (login.isShown()) return;
  await session.refresh(current);
  if (!current()) return;
  showView();
  await Promise.all([fillCharts(), refreshLatency(), refreshers[place.view](current)]);
}

// showConnection marks the data as old while the latest round of a poller has failed.
function showConnection() {
  const failed = login.isShown() ? undefined : [overview, details].find((poller) => poller.error);
  document.body.classList.toggle("stale", Boolean(failed));
  byId("offline").hidden = !failed;
  if (!failed?.error) return;
  session.forgetNode();
  const { error, succeededAt } = failed;
  const what = error instanceof Unreachable ? error.message : "The page cannot refresh: " + error.message;
  const age = succeededAt && session.isKnown() ? ` The data below is from ${succeededAt.toLocaleTimeString()}.` : "";
  setText(byId("offline"), `${what}${age} Trying again…`);
  showUnknownHealth();
}

login.onChange(() => {
  session.forgetUser();
  closeDialog();
  showView();
  showConnection();
  refresh();
});
list.onChange(() => overview.refresh());
for (const view of [
  queue, defaults, pools, quotas, exchanges, exchange, connectors, clients, issuers, connections, connection,
]) {
  view.onChange(() => details.refresh());
}
onChangeMade(refresh);
addEventListener("hashchange", navigate);
navigate();
byId("unloaded").remove();
