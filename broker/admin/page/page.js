// The entry point: it selects the view from the URL's fragment, and polls the node while the tab is visible.

import { get, Unreachable } from "./modules/api.js";
import { byId, setText } from "./modules/dom.js";
import { showCluster, showUnknownHealth } from "./modules/cluster.js";
import { refreshLatency } from "./modules/chart.js";
import * as list from "./modules/queues.js";
import * as queue from "./modules/queue.js";

const pollMs = 2000;
const queuePrefix = "#/queues/";

let status = null; // of /v1/status; read again after a failure, because the node may have restarted
let lastAnswer = null;
let timer = 0;
let round = 0; // only the latest round may show its results
let shown; // the name of the queue in view, or null for the overview

function queueInFragment() {
  if (!location.hash.startsWith(queuePrefix)) return null;
  const text = location.hash.slice(queuePrefix.length);
  try {
    return decodeURIComponent(text) || null;
  } catch {
    return text;
  }
}

function navigate() {
  const before = shown;
  shown = queueInFragment();
  byId("overview").hidden = shown !== null;
  byId("queue").hidden = shown === null;
  if (shown === null) list.readFragment();
  if (shown !== before) {
    queue.open(shown);
    if (before !== undefined) moveFocus(before);
  }
  refresh();
}

function moveFocus(before) {
  if (shown === null && list.focusQueue(before)) return;
  byId(shown === null ? "overview-title" : "queue-name").focus();
  scrollTo(0, 0);
}

function showNode() {
  document.title = [shown, "weida " + status.node].filter(Boolean).join(" · ");
  setText(byId("node"), status.node && "on " + status.node);
  const { version, commit } = status.version;
  setText(byId("build"), ["weida " + version, commit && "commit " + commit].filter(Boolean).join(", "));
}

function showFailure(error) {
  const what = error instanceof Unreachable ? "The node does not answer." : "The node reports an error: " + error.message;
  const age = lastAnswer ? ` The data below is from ${lastAnswer.toLocaleTimeString()}.` : "";
  setText(byId("offline"), `${what}${age} Trying again…`);
  showUnknownHealth();
}

function markStale(stale) {
  document.body.classList.toggle("stale", stale);
  byId("offline").hidden = !stale;
}

async function refresh() {
  clearTimeout(timer);
  if (document.hidden) return;
  const mine = ++round;
  const started = performance.now();
  try {
    const node = status ??= await get("v1/status");
    const overview = get("v1/overview", list.query()).then((answer) => {
      if (mine !== round) return;
      showCluster(answer);
      list.show(answer);
    });
    showNode();
    await Promise.all([overview, refreshLatency(), queue.refresh(node.messages)]);
    if (mine !== round) return;
    lastAnswer = new Date();
    markStale(false);
  } catch (error) {
    if (mine !== round) return;
    status = null;
    showFailure(error);
    markStale(true);
  }
  timer = setTimeout(refresh, Math.max(pollMs - (performance.now() - started), pollMs / 4));
}

list.onChange(refresh);
addEventListener("hashchange", navigate);
document.addEventListener("visibilitychange", refresh);
navigate();
