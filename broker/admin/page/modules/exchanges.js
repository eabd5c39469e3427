// The view of the exchanges.

import { byId, el, onPress } from "./dom.js";
import { createExchange } from "./exchangeactions.js";
import * as format from "./format.js";
import { badge, exchangeLink } from "./parts.js";
import { ResourceList } from "./resourcelist.js";
import { exchangePatterns } from "./session.js";

/** @param {Exchange} exchange */
const row = ({ metadata, spec, status }) => el("div.line", el("b", exchangeLink(metadata.name)),
  badge(spec.type, "soft"), spec.delayed && badge("delayed", "soft"),
  el("span.end.soft", format.counted(status.bindings, "binding")));

const list = new ResourceList({
  container: byId("exchanges-list"), search: byId("exchanges-search", HTMLInputElement), plural: "exchanges",
  live: false, forClients: true, emptyText: "There are no exchanges that you may use.", row,
});

/** @param {() => void} action is called when the user asks for another page */
export function onChange(action) {
  list.changed = action;
}

/** @param {() => boolean} current */
export function refresh(current) {
  byId("exchange-create").hidden = exchangePatterns("admin").length === 0;
  return list.refresh(current);
}

onPress(byId("exchange-create"), createExchange);
