// The dialogs that create and edit a queue.

import { exchangePath, queuePath, request } from "./api.js";
import { FieldError, openDialog } from "./dialog.js";
import { el } from "./dom.js";
import { count, duration, flag, size, text, word, words } from "./fields.js";
import { stringify } from "./json.js";
import { queueFragment } from "./parts.js";
import { policyFields } from "./policyfields.js";
import { currentNode, isAdmin, patterns } from "./session.js";
import { labelled, openEditor, SpecForm } from "./specform.js";
import { absenceOf, Target } from "./target.js";

/** @typedef {import("./specform.js").Field} Field */

const noOrYes = [["", "no"], ["true", "yes"]];

/** @type {Field[]} */
const storage = [
  { path: "replicas", label: "Replicas", kind: count, options: ["1", "3", "4", "5", "6", "7"].map((n) => [n]) },
  {
    path: "durability", label: "Durability", kind: word,
    options: [["flushed"], ["written", "written, not flushed"]],
  },
  { path: "compression", label: "Compression", kind: word, options: [["", "none"], ["s2"], ["zstd"]] },
];

/** @type {Record<string, Field[]>} */
const sections = {
  "Delivery": [
    {
      path: "delivery.deadLetterQueue", label: "Dead-letter queue", kind: text, blank: "none", whole: true,
      hint: "It gets the messages that are rejected, expire or run out of attempts. Create that queue too.",
    },
    { path: "delivery.maxAttempts", label: "Attempts", kind: count, blank: "unlimited" },
    { path: "delivery.ackTimeout", label: "Ack timeout", kind: duration, blank: "none; such as 30s" },
    { path: "delivery.ttl", label: "Time to live", kind: duration, blank: "unlimited; such as 7d" },
    { path: "delivery.backoff.initial", label: "Backoff", kind: duration, blank: "none; such as 1s" },
    { path: "delivery.backoff.max", label: "Backoff doubles up to", kind: duration, blank: "constant" },
    { path: "delivery.singleActiveConsumer", label: "Single active consumer", kind: flag, options: noOrYes },
  ],
  "Limits": [
    { path: "limits.messages", label: "Messages", kind: count, blank: "unlimited" },
    { path: "limits.bytes", label: "Total size", kind: size, blank: "unlimited; such as 1GiB" },
    { path: "limits.messageBytes", label: "Size of one message", kind: size, blank: "the node's limit" },
  ],
  "History": [],
  "Message groups": [],
  "Idempotency keys": [
    { path: "deduplication.keys", label: "Keys to remember", kind: count, blank: "100000" },
    { path: "deduplication.window", label: "Time to remember a key", kind: duration, blank: "10m" },
  ],
  "Dead-letter exchange": [
    {
      path: "delivery.deadLetterExchange", label: "Exchange", kind: text, blank: "none", whole: true,
      hint: "It replaces the dead-letter queue, and gives a copy to each queue that the routing key reaches.",
    },
    { path: "delivery.deadLetterRoutingKey", label: "Routing key", kind: text, blank: "each message's own" },
    { path: "delivery.deadLetterEmptyKey", label: "Use the empty key", kind: flag, options: noOrYes },
    { path: "virtualHost", label: "AMQP virtual host", kind: text, blank: "none" },
  ],
  "AMQP": [
    { path: "omitDeliveryCount", label: "Omit x-delivery-count", kind: flag, options: noOrYes },
    { path: "deleteOnCancel", label: "Auto-delete at once after an AMQP cancel", kind: flag, options: noOrYes },
    { path: "ignoredArguments", label: "Arguments without effect", kind: text, blank: "none" },
    { path: "acceptedArguments", label: "Arguments also accepted", kind: text, blank: "none; such as x-expires=900" },
    { path: "declaredArguments", label: "Declared through RabbitMQ's API", kind: text, blank: "no" },
    { path: "policies", label: "Changes by RabbitMQ's policies", kind: text, blank: "none" },
    { path: "priorityLevels", label: "Priority levels", kind: count, blank: "all; 1 keeps the order of publishing" },
  ],
  "Lifetime": [
    { path: "lifetime.autoDelete", label: "Delete after the last consumer", kind: flag, options: noOrYes },
    { path: "lifetime.expires", label: "Delete when unused for", kind: duration, blank: "never; such as 1h" },
    { path: "restoring", label: "Waits for a restore", kind: flag, options: noOrYes },
  ],
  "Placement and deletion": [
    {
      path: "pool", label: "Pool", kind: text, blank: "none", whole: true,
      hint: "The queue has the replicas, the durability and the nodes of its pool. Its pool cannot be changed later.",
    },
    { path: "placement.nodes", label: "Nodes", kind: words, blank: "any; such as n1, n2, n3" },
    { path: "placement.preferredLeader", label: "Preferred leader", kind: word, blank: "any" },
    { path: "drainDeadline", label: "Time to drain", kind: duration, blank: "5m" },
  ],
};
for (const field of policyFields) {
  (sections[field.section] ??= []).push(field.kind === flag ? { ...field, options: noOrYes } : field);
}

/** @param {Field} field */
const takesDefault = ({ path }) => /^(delivery|limits|deduplication|history)\.|^virtualHost$/.test(path);

/** @type {Record<string, Field[]>} the fields that can have a default, by section */
export const defaultFields = Object.fromEntries(Object.entries({
  "Storage": [
    { ...storage[0], options: [["", "no default"], ...storage[0].options ?? []] }, storage[2],
    ...sections["Placement and deletion"].filter(({ path }) => path === "drainDeadline"),
  ],
  ...Object.fromEntries(Object.entries(sections).map(([title, fields]) => [title, fields.filter(takesDefault)])),
}).filter(([, fields]) => fields.length > 0));

/**
 * The node writes a constant backoff as one duration.
 * @template {Partial<QueueSpec>} Spec
 * @param {Spec} spec
 * @returns {Spec}
 */
export function expandBackoff(spec) {
  const backoff = spec.delivery?.backoff;
  if (typeof backoff !== "string") return spec;
  return { ...spec, delivery: { ...spec.delivery, backoff: { initial: backoff } } };
}

/** @param {Field} field */
const fitsStream = ({ path }) => path === "limits.messageBytes" || !/^(delivery|limits|lifetime)\.|^pool$/.test(path);

/** @type {(form: SpecForm<QueueSpec>, stream?: boolean) => Child} */
function specFields(form, stream) {
  return [form.add(storage), Object.entries(sections).map(([title, all], i) => {
    const fields = stream ? all.filter(fitsStream) : all;
    if (fields.length === 0) return null;
    const open = i === 0 || form.hasValues(fields.filter(({ path }) => path !== "drainDeadline")); // it is always set
    return el("details", open ? { open: "" } : {}, el("summary", title), form.add(fields));
  })];
}

/** @param {QueueSpec} spec */
async function missingRoute({ delivery: { deadLetterQueue: queue, deadLetterExchange: exchange } = {} }) {
  const wait = "does not exist. Dead letters wait until it is created.";
  if (queue) return absenceOf(queuePath(queue), `The dead-letter queue ${queue} ${wait}`);
  if (!exchange || /(^|\/)amq\./.test(exchange)) return []; // a standard exchange need not be stored
  return absenceOf(exchangePath(exchange), `The dead-letter exchange ${exchange} ${wait}`);
}

export function createQueue() {
  const replicas = (currentNode()?.members ?? 1) >= 3 ? 3 : 1;
  const form = new SpecForm(/** @type {QueueSpec} */ ({ replicas, durability: "flushed" }), expandBackoff);
  const hint = isAdmin() ? undefined : "You may create " + patterns("admin").join(", ");
  const { input, element } = labelled("metadata.name", { label: "Name", kind: text, hint });
  openDialog({
    title: "New queue",
    content: [element, specFields(form)],
    submit: "Create",
    async action(dialog) {
      const name = input.value;
      if (name.trim() === "") throw new FieldError(input.name, "A queue needs a name.");
      if (name.trim() !== name) throw new FieldError(input.name, "The name begins or ends with a space.");
      // The node chooses the replicas unless the user has. A value that the user has entered yields to no default.
      const entered = form.entered(), spec = { ...form.edited(), ...!entered.includes("replicas") && { replicas: 0 } };
      if (spec.pool && !entered.includes("durability")) spec.durability = ""; // it takes that of the pool
      const keep = Object.values(defaultFields).flat().map(({ path }) => path).filter((path) => entered.includes(path))
        .filter((path) => !/deadLetter|virtualHost/.test(path)).map((path) => path.replace(/backoff\..*/, "backoff"));
      const query = { defaults: 1, ...keep.length > 0 && { keep: keep.join() } };
      const body = stringify({ metadata: { name }, spec });
      /** @type {Queue} */
      const { warnings = [], status } = await request("POST", "v1/queues", { query, body });
      if (status.defaults?.fields) warnings.unshift(`Its open fields took the defaults ${status.defaults.from}.`);
      warnings.push(...await missingRoute(spec));
      if (dialog.isOpen) location.hash = queueFragment(name);
      return [`Created ${name}.`, warnings.map((warning) => el("small", warning))];
    },
  });
}

/** @param {Queue} queue */
export function editQueue(queue) {
  const form = new SpecForm(queue.spec, expandBackoff);
  const target = new Target(queuePath(queue.metadata.name), queue);
  openEditor({ target, form, content: specFields(form, queue.spec.stream), remarks: missingRoute });
}
