// A queue's totals, policy, counts and replicas. live is null if its leader did not answer.

import { byId, el, render } from "./dom.js";
import { size } from "./fields.js";
import * as format from "./format.js";
import { badge, pairs, queueLink, table } from "./parts.js";
import { policyFields } from "./policyfields.js";
import { textOf } from "./specform.js";

/** @param {Live} live */
export const depthOf = (live) => live.ready + live.unsettled + (live.delayed ?? 0) + (live.dead ?? 0);

/** @param {DataLoss} loss */
export function describeLoss({ count, events }) {
  const { fromOffset, term } = events[events.length - 1];
  return `After a power cut, a lost redo file or a quorum recovery, messages that were confirmed from offset ` +
    `${fromOffset} on, before term ${term}, may be gone.` +
    (count > 1 ? ` This is the latest of ${format.count(count)} events.` : "");
}

/**
 * The node leaves some counts out when they are 0.
 * @type {(live: Live | null, name: keyof LiveCounts) => string}
 */
const countOf = (live, name) => format.count(live && (live[name] ?? 0));

/** @type {(live: Live | null, rates: Rates | null, spec: QueueSpec) => void} */
export function showTotals(live, rates, { stream, delays }) {
  render(byId("queue-totals"), pairs(stream ? [
    ["Kept messages", format.count(live?.history?.messages)],
    ["In per second", format.rate(rates?.in)],
    ["Connected readers", format.count(live?.history?.connected)],
  ] : [
    ["Ready", countOf(live, "ready")],
    ["Unsettled", countOf(live, "unsettled")],
    ["Delayed", countOf(live, "delayed")],
    Boolean(live?.dead) && [delays ? "Due, not yet routed" : "Dead, not yet moved", countOf(live, "dead")],
    ["In per second", format.rate(rates?.in)],
    ["Out per second", format.rate(rates?.out)],
    ["Oldest message", format.oldest(live?.oldestAgeSeconds)],
  ]));
}

/** @param {DeliveryPolicy["backoff"]} value */
function backoff(value) {
  if (typeof value !== "object") return format.duration(value);
  const doubles = value.max && value.max !== value.initial;
  return format.duration(value.initial) + (doubles ? ", doubling up to " + format.duration(value.max) : "");
}

/** @param {DeliveryPolicy} delivery */
function deadLetterExchange(delivery) {
  const key = delivery.deadLetterEmptyKey ? "" : delivery.deadLetterRoutingKey;
  return delivery.deadLetterExchange + (key === undefined ? "" : `, with the routing key "${key}"`);
}

/** @param {Lifetime} lifetime */
const endsOf = ({ autoDelete, expires, exclusive }) => [
  exclusive && `with connection ${exclusive.connection} of ${exclusive.node}`, autoDelete && "after its last consumer",
  expires && "when unused for " + format.duration(expires),
].filter(Boolean).join(", or ");

/** These share a line with other fields. */
const combined = ["delivery.maxLength", "delivery.maxLengthBytes", "delivery.ttlZero", "limits.groupMessages"];

/** @type {(spec: QueueSpec) => [string, string][]} */
const plainFacts = (spec) => policyFields.filter((field) => !combined.includes(field.path) && textOf(spec, field))
  .map((field) => [field.name, textOf(spec, field).replace("true", "yes")]);

/** @param {TakenDefaults} taken */
const defaultsFact = ({ fields = [], leftOut = [] }) =>
  [fields.join(", "), leftOut.map(({ field, why }) => el("small", `${field} is left out: ${why}`))];

/** @type {(spec: QueueSpec, taken?: TakenDefaults) => void} */
export function showPolicy(spec, taken) {
  const { replicas, durability, compression, limits = {}, delivery = {}, deduplication = {}, lifetime } = spec;
  const { virtualHost, omitDeliveryCount, deleteOnCancel, ignoredArguments, acceptedArguments, priorityLevels } = spec;
  /** @type {(value: Child, otherwise: string) => Child} */
  const or = (value, otherwise) => value || el("span.soft", otherwise);
  const bounds = [
    limits.messages && format.counted(limits.messages, "message"), limits.bytes && size.show(limits.bytes),
    limits.messageBytes && size.show(limits.messageBytes) + " each",
    limits.groupMessages && format.count(limits.groupMessages) + " in a group",
  ];
  const length = [
    delivery.maxLength && format.counted(delivery.maxLength, "message"),
    delivery.maxLengthBytes && size.show(delivery.maxLengthBytes),
  ].filter(Boolean).join(" or ");
  const rejects = delivery.rejectPublish || delivery.rejectPublishDlx, forWorkers = !spec.stream && !spec.delays;
  const keys = [
    deduplication.keys && "at most " + format.count(deduplication.keys),
    deduplication.window && "for " + format.duration(deduplication.window),
  ];
  render(byId("policy"), pairs([
    ["Storage", `${format.counted(replicas, "replica")}, ${durability}`],
    spec.pool ? ["Pool", spec.pool] : false,
    ["Compression", or(compression, "none")],
    ["Limits", or(bounds.filter(Boolean).join(", "), "default")],
    length ? [rejects ? "Refuses messages beyond" : "Drops the oldest beyond", length] : false,
    ...plainFacts(spec),
    forWorkers &&
      ["Attempts", or(delivery.maxAttempts && "at most " + format.count(delivery.maxAttempts), "unlimited")],
    forWorkers && ["Backoff", or(backoff(delivery.backoff), "none")],
    forWorkers && ["Ack timeout", or(format.duration(delivery.ackTimeout), "none")],
    forWorkers && ["Time to live", or(delivery.ttlZero ? "0" : format.duration(delivery.ttl), "unlimited")],
    forWorkers && delivery.deadLetterExchange ? ["Dead-letter exchange", deadLetterExchange(delivery)] :
      forWorkers && ["Dead-letter queue", or(delivery.deadLetterQueue && queueLink(delivery.deadLetterQueue), "none")],
    virtualHost ? ["AMQP virtual host", virtualHost] : false,
    omitDeliveryCount ? ["AMQP redeliveries", "without x-delivery-count"] : false,
    deleteOnCancel ? ["AMQP auto-delete", "at once after a cancel or a close"] : false,
    ignoredArguments ? ["AMQP arguments without effect", ignoredArguments] : false,
    acceptedArguments ? ["AMQP arguments also accepted", acceptedArguments] : false,
    spec.declaredArguments ? ["Declared through RabbitMQ's API", spec.declaredArguments] : false,
    spec.policies ? ["Changes by RabbitMQ's policies", spec.policies] : false,
    priorityLevels ? ["Priorities", priorityLevels > 1 ? `up to ${priorityLevels - 1}` : "have no effect"] : false,
    forWorkers && ["Single active consumer", or(delivery.singleActiveConsumer && "yes", "no")],
    ["Idempotency keys", or(keys.filter(Boolean).join(" "), "default")],
    lifetime ? ["Is deleted", endsOf(lifetime)] : false,
    taken?.from ? [`From the defaults ${taken.from}`, defaultsFact(taken)] : false,
  ]));
}

/** @type {(live: Live | null, spec: QueueSpec) => void} */
export function showCounts(live, { stream, delays, pool }) {
  const forWorkers = !stream && !delays;
  /** @param {(keyof LiveCounts)[]} names */
  const counts = (...names) => names.map((name) => countOf(live, name)).join(" / ");
  render(byId("counts"), pairs([
    ["Published", counts("in")],
    Boolean(delays) && ["Routed when due", counts("deadLettered")],
    forWorkers && ["Accepted", counts("accepted")],
    forWorkers && ["Released / timed out", counts("released", "timedOut")],
    forWorkers && ["Dead-lettered / redriven", counts("deadLettered", "redriven")],
    forWorkers && ["Rejected / purged", counts("rejected", "purged")],
    forWorkers && ["Expired / out of attempts", counts("expired", "exhausted")],
    forWorkers && Boolean(live?.deadLettered || live?.dead) &&
      ["Dead letters", el("span.soft", "do not count as rejected, expired or out of attempts")],
    live?.dropped ? ["Dropped as the oldest", counts("dropped")] : false,
    ["Keys remembered / repeats", counts("keys", "repeats")],
    live?.keyWindowSeconds ? ["Keys last only", el("span.warn", format.age(live.keyWindowSeconds))] : false,
    !stream && ["Size of the messages", format.bytes(live?.bytes)],
    !pool && ["On the leader's disk", format.bytes(live?.diskBytes)],
  ]));
}

/** @type {(r: ReplicaRow, group: GroupState) => HTMLElement} */
function replicaState(r, group) {
  if (r.trouble) return el("span.bad", r.trouble);
  if (!r.reached) return badge("unreachable");
  if (!r.role) return badge("not open", "warn");
  if (r.recovering) return badge("recovering", "warn");
  if (r.inSync) return badge("in sync", "good");
  return badge(group.leader ? "catching up" : "no leader", "warn");
}

const byName = new Intl.Collator("en", { numeric: true }).compare;

/** @type {(group: GroupState, replicas: ReplicaRow[]) => void} */
export function showReplicas(group, replicas) {
  /** @param {number} number */
  const nameOf = (number) => replicas.find((r) => r.number === number)?.node ?? "node " + number;
  /** @param {number[]} numbers */
  const names = (numbers) => numbers.map(nameOf).sort(byName).join(", ") || format.unknown;
  /** @type {(name: "flushed" | "applied") => (r: ReplicaRow) => string} */
  const index = (name) => (r) => format.count(r.role ? r[name] : null);
  render(byId("voters"), pairs([
    ["Current voters", names(group.currentVoters)],
    ["Committed voters", names(group.committedVoters)],
    ["Term", format.count(group.term)],
    ["Commit index", format.count(group.committed)],
    group.changing && ["Members", badge("changing")],
  ]));
  render(byId("replicas"), replicas.length === 0 ? el("p.empty", "No replica is placed yet.") : table([
    ["Node", (r) => r.node],
    ["State", (r) => replicaState(r, group)],
    ["Role", (r) => r.role || format.unknown],
    ["Flushed index", index("flushed"), ".n.minor"],
    ["Applied index", index("applied"), ".n.minor"],
  ], replicas.toSorted((a, b) => byName(a.node, b.node)), (r) => r.number));
}
