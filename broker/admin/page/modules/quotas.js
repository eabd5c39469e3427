// The view of the quotas, and its dialogs.

import { request } from "./api.js";
import { FieldError, openDialog } from "./dialog.js";
import { byId, el, onAction, onPress } from "./dom.js";
import { count, pattern, size, text } from "./fields.js";
import * as format from "./format.js";
import { stringify } from "./json.js";
import { actionButton, badge, pairs } from "./parts.js";
import { ResourceList } from "./resourcelist.js";
import { isAdmin } from "./session.js";
import { labelled, openEditor, SpecForm } from "./specform.js";
import { Target } from "./target.js";

const noticeShare = 0.8;

/** @type {(import("./specform.js").Field & {path: keyof QuotaAmounts})[]} */
const limits = [
  { path: "queues", label: "Queues", kind: count, blank: "unlimited" },
  { path: "exchanges", label: "Exchanges", kind: count, blank: "as many as queues" },
  { path: "bindings", label: "Bindings", kind: count, blank: "unlimited" },
  { path: "bytes", label: "Size", kind: size, blank: "unlimited" },
];

/** @param {string} name */
const pathOf = (name) => "v1/quotas/" + encodeURIComponent(name);

/** @type {(quota: Quota, what: keyof QuotaAmounts) => Child} */
function use({ spec, status }, what) {
  const show = what === "bytes" ? format.bytes : format.count;
  const used = status.used?.[what], limit = spec[what] ?? (what === "exchanges" ? spec.queues : undefined);
  if (!limit) return show(used);
  const share = Number(used ?? 0) / Number(limit);
  const most = what === "bytes" ? size.show(limit) : show(limit);
  return [`${show(used)} of ${most} `, share >= noticeShare && badge(`${Math.floor(100 * share)} %`, "warn")];
}

/** @param {Quota} quota */
function row(quota) {
  const { metadata: { name }, spec } = quota;
  /** @type {(action: string, label: string, classes?: string) => HTMLElement} */
  const button = (action, label, classes) =>
    actionButton(action, label, classes, { "data-name": name, "aria-label": `${label} ${name}` });
  return [
    el("div.line", el("b", name), badge(spec.match, "soft"),
      isAdmin() && el("span.line.end", button("edit", "Edit"), button("delete", "Delete", ".bad"))),
    el("dl.across", pairs(limits.map(({ path, label }) => [label, use(quota, path)]))),
  ];
}

const list = new ResourceList({
  container: byId("quotas-list"), search: byId("quotas-search", HTMLInputElement), plural: "quotas", live: false,
  forClients: true, emptyText: "There are no quotas.", row,
});

/** @param {() => void} action is called when the user asks for another page */
export function onChange(action) {
  list.changed = action;
}

/** @param {() => boolean} current */
export function refresh(current) {
  byId("quotas-create").hidden = !isAdmin();
  return list.refresh(current);
}

/** @param {QuotaSpec} spec */
function formOf(spec) {
  const form = new SpecForm(spec);
  const hint = "A name, a prefix followed by *, or *@/. Every matching quota applies.";
  const match = { path: "match", label: "Match", kind: pattern, blank: "such as shop/*", hint, whole: true };
  return { form, content: form.add([match, ...limits]) };
}

function create() {
  const { form, content } = formOf({ match: "" });
  const { input, element } = labelled("metadata.name", { label: "Name", kind: text });
  openDialog({
    title: "New quota",
    content: [element, content],
    submit: "Create",
    async action() {
      const name = input.value.trim();
      if (name === "") throw new FieldError(input.name, "The quota needs a name.");
      /** @type {Quota} */
      const { warnings = [] } =
        await request("POST", "v1/quotas", { body: stringify({ metadata: { name }, spec: form.edited() }) });
      return [`Created ${name}.`, warnings.map((warning) => el("small", warning))];
    },
  });
}

/** @param {Quota} quota */
function edit(quota) {
  openEditor({ target: new Target(pathOf(quota.metadata.name), quota), ...formOf(quota.spec) });
}

/** @param {Quota} quota */
function remove(quota) {
  const { metadata: { name }, spec } = quota;
  openDialog({
    title: `Delete the quota ${name}?`,
    content: el("p", "Its limits will no longer apply to ", el("code", spec.match), ". No queue is changed."),
    submit: "Delete",
    destroys: true,
    async action() {
      await new Target(pathOf(name), quota).delete();
      return `Deleted ${name}.`;
    },
  });
}

/** @type {(action: (quota: Quota) => void) => (button: HTMLElement) => void} */
const onQuota = (action) => ({ dataset }) => {
  const quota = list.items.find(({ metadata }) => metadata.name === dataset.name);
  if (quota) action(quota);
};

onAction(byId("quotas-list"), { edit: onQuota(edit), delete: onQuota(remove) });
onPress(byId("quotas-create"), create);
