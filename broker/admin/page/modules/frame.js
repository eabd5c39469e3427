// The header and the footer.

import { fetchBlob } from "./api.js";
import { announceFailure } from "./dialog.js";
import { byId, el, render, saveFile, setText } from "./dom.js";
import { currentNode, currentUser, seesCluster, seesExchanges } from "./session.js";
import { currentToken } from "./token.js";

/**
 * @param {string} tab the view whose link is current
 * @param {string | null} name of the queue or exchange in view
 */
export function showFrame(tab, name) {
  const user = currentUser(), node = user && currentNode();
  for (const id of [
    "tab-defaults", "tab-pools", "tab-connectors", "tab-clients", "tab-issuers", "cluster-json", "metrics",
  ]) {
    byId(id).hidden = !seesCluster();
  }
  byId("tab-exchanges").hidden = !seesExchanges();
  byId("tabs").hidden = !user;
  for (const link of byId("tabs").children) link.ariaCurrent = link.id === "tab-" + tab ? "page" : null;
  render(byId("user"), user?.name && [el("b", user.name), user.role !== user.name && " · " + user.role]);
  byId("user").title = user?.name ?? "";
  document.title = [name, ["weida", node?.name].join(" ").trim()].filter(Boolean).join(" · ");
  byId("footer").hidden = !node;
  if (!node) return;
  const { version, commit } = node.version;
  const facts = ["weida " + version, commit && "commit " + commit, node.name && "node " + node.name];
  setText(byId("build"), facts.filter(Boolean).join(" · "));
}

// A link cannot send the token.
for (const link of byId("documents").querySelectorAll("a")) {
  link.addEventListener("click", (event) => {
    if (!currentToken()) return;
    event.preventDefault();
    fetchBlob("GET", link.href).then((blob) => saveFile(link.dataset.file ?? "", blob), announceFailure);
  });
}
