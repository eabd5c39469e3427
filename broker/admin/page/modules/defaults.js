// The view of the defaults for new queues, and its dialogs.

import { get, queuePath, request } from "./api.js";
import { announceFailure, FieldError, openDialog } from "./dialog.js";
import { byId, el, onAction, onPress } from "./dom.js";
import { pattern, text, words } from "./fields.js";
import * as format from "./format.js";
import { stringify } from "./json.js";
import { actionButton, badge, pairs, sentence } from "./parts.js";
import { defaultFields, expandBackoff } from "./queueform.js";
import { ResourceList } from "./resourcelist.js";
import { isAdmin, seesCluster } from "./session.js";
import { labelled, openEditor, SpecForm, textOf } from "./specform.js";
import { harmsOf, Target } from "./target.js";

const queuesShown = 100;
const allFields = Object.values(defaultFields).flat();
const streamFields = allFields.filter(({ path }) => !/^(delivery\.|limits\.(?!messageBytes)|virtualHost)/.test(path))
  .map((field) => ({ ...field, path: "stream." + field.path }));

/** @type {import("./specform.js").Field} */
const poolsField = {
  path: "pools", label: "Pools", kind: words, blank: "none; such as a, b", whole: true,
  hint: "A new queue joins the one with the fewest queues.",
};

/** @param {string} name */
const pathOf = (name) => "v1/queuedefaults/" + encodeURIComponent(name);

/** @type {(spec: Partial<QueueSpec>, field: import("./specform.js").Field) => string} */
const valueOf = (spec, field) => textOf(expandBackoff(spec), field);

/** @param {QueueDefaults} defaults */
function row({ metadata: { name }, spec }) {
  const values = [
    ...allFields.map((field) => [field.path, valueOf(spec.queue, field)]),
    ...[poolsField, ...streamFields].map((field) => [field.path, textOf(spec, field)]),
  ].filter(([, value]) => value);
  /** @type {(action: string, label: string, classes?: string) => HTMLElement} */
  const button = (action, label, classes) =>
    actionButton(action, label, classes, { "data-name": name, "aria-label": `${label} ${name}` });
  return [
    el("div.line", el("b", name), badge(spec.match, "soft"),
      isAdmin() && el("span.line.end", button("edit", "Edit"), button("delete", "Delete", ".bad"))),
    values.length === 0 ? el("small", "It has no values, so its queues take no defaults.") :
      el("dl.across", pairs(values)),
  ];
}

const list = new ResourceList({
  container: byId("defaults-list"), search: byId("defaults-search", HTMLInputElement), plural: "queuedefaults",
  live: false, emptyText: "There are no defaults. A new queue gets only what its declare states.", row,
});

/** @param {() => void} action is called when the user asks for another page */
export function onChange(action) {
  list.changed = action;
}

/** @param {() => boolean} current */
export function refresh(current) {
  byId("defaults-create").hidden = !isAdmin();
  byId("defaults-compare").hidden = !seesCluster();
  return list.refresh(current);
}

/** @param {QueueDefaultsSpec} spec */
function formOf(spec) {
  const form = new SpecForm(spec, (short) => ({ ...short, queue: expandBackoff(short.queue) }));
  const hint = "A queue's name, a prefix followed by *, or *@/. Only the most specific match counts.";
  const content = [
    form.add([{ path: "match", label: "Match", kind: pattern, blank: "such as shop/*", hint, whole: true }]),
    form.add([poolsField]),
    Object.entries(defaultFields).map(([title, ofQueue], i) => {
      const fields = ofQueue.map((field) => ({ ...field, path: "queue." + field.path }));
      return el("details", i < 2 || form.hasValues(fields) ? { open: "" } : {}, el("summary", title), form.add(fields));
    }),
    el("details", form.hasValues(streamFields) ? { open: "" } : {}, el("summary", "Streams"),
      el("small", "A stream takes these values, and none of those above."), form.add(streamFields)),
  ];
  return { form, content };
}

function create() {
  const { form, content } = formOf({ match: "", queue: {} });
  const { input, element } = labelled("metadata.name", { label: "Name", kind: text });
  openDialog({
    title: "New defaults",
    content: [element, content],
    submit: "Create",
    async action() {
      const name = input.value.trim();
      if (name === "") throw new FieldError(input.name, "The defaults need a name.");
      /** @type {QueueDefaults} */
      const { warnings = [] } =
        await request("POST", "v1/queuedefaults", { body: stringify({ metadata: { name }, spec: form.edited() }) });
      return [`Created ${name}. Existing queues are not changed.`, warnings.map((warning) => el("small", warning))];
    },
  });
}

/** @param {QueueDefaults} defaults */
function edit(defaults) {
  const target = new Target(pathOf(defaults.metadata.name), defaults);
  openEditor({ target, ...formOf(defaults.spec) });
}

/** @param {QueueDefaults} defaults */
function remove(defaults) {
  const { metadata: { name }, spec } = defaults;
  openDialog({
    title: `Delete the defaults ${name}?`,
    content: el("p", "New queues that match ", el("code", spec.match), " will not take them. Existing queues are not ",
      "changed."),
    submit: "Delete",
    destroys: true,
    async action() {
      await new Target(pathOf(name), defaults).delete();
      return `Deleted ${name}.`;
    },
  });
}

/** @type {(queue: OutdatedQueue, harms: string[]) => HTMLElement} */
function difference({ name, spec, updated, defaults }, harms) {
  const changes = allFields.map((field) => [field.path, valueOf(spec, field), valueOf(updated, field)])
    .filter(([, before, after]) => before !== after);
  return el("div", el("b", name),
    changes.map(([path, before, after]) => el("small", `${path}: ${before || "none"} → ${after || "none"}`)),
    defaults?.leftOut?.map(({ field, why }) => el("small", sentence(`${field} is left out: ${why}`))),
    harms.map((harm) => el("p.warn", sentence(harm))));
}

// compare shows how the defaults would change existing queues, and changes only those that it has shown.
async function compare() {
  /** @type {List<OutdatedQueue>} */
  const { items } = await get("v1/outdated-queues");
  const pending = items.slice(0, queuesShown), shown = format.counted(pending.length, "queue");
  /** @type {Map<string, string[]>} */
  const harms = new Map();
  for (const { name, updated } of isAdmin() ? pending : []) harms.set(name, await harmsOf(queuePath(name), updated));
  openDialog({
    title: "Apply the defaults to existing queues",
    content: items.length === 0 ? el("p", "No queue differs from its defaults.") : [
      pending.map((queue) => difference(queue, harms.get(queue.name) ?? [])),
      items.length > queuesShown && el("p.soft", `These are the first of ${format.counted(items.length, "queue")}. `,
        el("code", "weida apply-defaults"), " changes all."),
    ],
    submit: isAdmin() && items.length > 0 ? "Change " + shown : undefined,
    destroys: true,
    stated: [...harms].flatMap(([name, texts]) => texts.map((text) => `${name}: ${text}`)),
    async action(dialog) {
      for (; pending.length > 0 && dialog.isOpen; pending.shift()) {
        const { name, updated, resourceVersion } = pending[0];
        dialog.note(el("p.soft", `Changing ${name}…`));
        const now = await harmsOf(queuePath(name), updated), consent = now.length > 0 ? { yes: 1 } : dialog.consent;
        dialog.require(now.map((text) => `${name}: ${text}`));
        await request("PUT", queuePath(name),
          { query: { defaults: 1, expectedVersion: resourceVersion, ...consent }, body: stringify({ spec: updated }) });
      }
      return pending.length === 0 ? `Changed ${shown}.` : `Stopped, with ${pending.length} unchanged.`;
    },
  });
}

/** @type {(action: (defaults: QueueDefaults) => void) => (button: HTMLElement) => void} */
const onDefaults = (action) => ({ dataset }) => {
  const defaults = list.items.find(({ metadata }) => metadata.name === dataset.name);
  if (defaults) action(defaults);
};

onAction(byId("defaults-list"), { edit: onDefaults(edit), delete: onDefaults(remove) });
onPress(byId("defaults-create"), create);
onPress(byId("defaults-compare"), () => compare().catch(announceFailure));
