// The form that publishes a message and shows its evidence.

import { exchangePath, queuePath, Refusal, request } from "./api.js";
import { byId, el, enable, render } from "./dom.js";
import { headersOf } from "./exchangeactions.js";
import * as format from "./format.js";
import { queueLink, sentence } from "./parts.js";

const utf8 = new TextEncoder();
const form = byId("publish", HTMLFormElement);
const button = byId("publish-send");
const result = byId("publish-result");
const want = byId("publish-want", HTMLSelectElement);

/** @type {{kind: "queue" | "exchange", name: string, published: () => void}} */
let target = { kind: "queue", name: "", published: () => {} };
let sending = false;

/**
 * open empties the form, and moves it into the view of a queue or an exchange.
 * @param {"queue" | "exchange"} kind
 * @param {string} name
 * @param {() => void} [published] is called after each message that may have been stored
 */
export function open(kind, name, published = () => {}) {
  target = { kind, name, published };
  byId(kind === "queue" ? "messages-on" : "exchange-body").append(byId("publish-card"));
  byId("publish-routing-label").hidden = kind === "queue";
  form.reset();
  render(result);
  render(want);
}

/** offerForExchange lists the usual levels of evidence. The queues that a message reaches decide which they give. */
export function offerForExchange() {
  const wants = ["replicated:3:flushed", "replicated:2:flushed", "stored:flushed", "stored:written", "accepted"];
  render(want, el("option", { value: "" }, "the default of each queue"),
    wants.map((level) => el("option", { "data-key": level }, level)));
  byId("publish-group-label").hidden = false;
  byId("publish-worker-options").hidden = false;
}

/**
 * offer lists the levels of evidence that a queue with this spec can give. The first is selected at the start.
 * @param {QueueSpec} spec
 */
export function offer({ replicas, durability, delivery, stream }) {
  const wants = [];
  const flushed = durability === "flushed";
  for (let n = 2; n <= replicas; n++) wants.push(`replicated:${n}${flushed ? ":flushed" : ""}`);
  if (flushed) wants.push("stored:flushed");
  wants.push("stored:written", "accepted");
  render(want, wants.map((level) => el("option", { "data-key": level }, level)));
  byId("publish-group-label").hidden = !delivery?.groupConcurrency;
  byId("publish-worker-options").hidden = Boolean(stream);
}

/** @param {string} id */
const typed = (id) => byId(id, HTMLInputElement).value.trim();

// readHeaders turns the typed headers into HTTP headers, whose values are strings of bytes.
function readHeaders() {
  /** @type {Record<string, string>} */
  const headers = {};
  const capitalized = [];
  for (const [key, value] of Object.entries(headersOf(byId("publish-headers", HTMLTextAreaElement)))) {
    if (!/^[\w.-]+$/.test(key)) throw new Error(`The name ${key} may have only letters, digits and . _ -`);
    const name = "Weida-Header-" + key.toLowerCase();
    if (name in headers) throw new Error(`The header ${key} appears twice.`);
    headers[name] = Array.from(utf8.encode(value), (byte) => String.fromCharCode(byte)).join("");
    if (key !== key.toLowerCase()) capitalized.push(key);
  }
  if (capitalized.length > 0) headers["Weida-Names"] = capitalized.join(",");
  const key = typed("publish-key");
  if (!/^[!-~]*$/.test(key)) throw new Error("An idempotency key has only visible ASCII characters.");
  if (key) headers["Idempotency-Key"] = key;
  return headers;
}

/**
 * describe returns the name of the evidence, and what it means.
 * @param {Evidence} evidence
 */
function describe({ level, flushed, n }) {
  if (level === "accepted") return ["accepted", "It is in the leader's memory, and any failure can lose it."];
  if (level === "replicated") {
    return [`replicated:${n}${flushed ? ":flushed" : ""}`, `${n} replicas have ${flushed ? "flushed" : "written"} it.`];
  }
  if (flushed) return ["stored:flushed", "It survives a power cut."];
  return ["stored:written", "It survives a crash of the process."];
}

/** @param {PublishResult["copies"]} copies */
const copyList = (copies = []) => copies.map(({ queue, outcome, detail }) =>
  el("small", queueLink(queue), ": ", outcome === "ok" ? "stored" : detail || outcome));

/** @param {PublishResult} answer */
function outcomeNotice({ outcome, evidence, offset, repeat, detail, copies, latency_ms: ms }) {
  const [name, meaning] = describe(evidence);
  const facts = [offset !== undefined && "Offset " + offset, ms > 0 && format.latency(ms / 1000)].filter(Boolean);
  const done = outcome === "ok";
  return el("p.notice." + (done ? "good" : "warn"), el("b", done ? "Confirmed: " : "Below the request: ", name),
    el("small", meaning, " ", detail), el("small", facts.join(" · ")), copyList(copies),
    repeat && el("small", "This is a repeat: the queue knew the key, and stored no second copy."));
}

/** @type {(text: string, code?: string) => string} */
const withCode = (text, code) => !code || text.includes(code) ? text : `${text} · ${code}`;

/** @param {Error} error */
function failureNotice(error) {
  const answer = error instanceof Refusal ? error.body : {};
  if (answer.outcome === "below_request") return outcomeNotice(/** @type {PublishResult} */ (answer));
  const why = sentence(answer.message ?? withCode(error.message, answer.code));
  const copies = copyList(/** @type {PublishResult} */ (answer).copies);
  if (answer.outcome === "partial") return el("p.notice.warn", el("b", "Only some queues have it. "), why, copies);
  const refused = answer.code ? answer.outcome !== "indeterminate" : error instanceof Refusal && error.status < 500;
  if (refused) return el("p.notice.bad", el("b", "Refused. "), why, copies);
  return el("p.notice.warn", el("b", "Indeterminate: the message may be stored. "), why, copies);
}

async function send() {
  let headers;
  try {
    headers = readHeaders();
  } catch (error) {
    render(result, el("p.notice.bad", el("b", "Not sent. "), /** @type {Error} */ (error).message));
    return;
  }
  const mine = target, body = utf8.encode(byId("publish-body", HTMLTextAreaElement).value);
  const given = Object.entries({
    want: want.value, delay: typed("publish-delay"), ttl: typed("publish-ttl"), priority: typed("publish-priority"),
    group: byId("publish-group-label").hidden ? "" : byId("publish-group", HTMLInputElement).value,
    routingKey: byId("publish-routing-key", HTMLInputElement).value,
  });
  const query = Object.fromEntries(given.filter(([, value]) => value));
  render(result, el("p.soft", "Publishing…"));
  const path = (mine.kind === "queue" ? queuePath : exchangePath)(mine.name, "messages");
  const notice = await request("POST", path, { query, headers, body }).then(outcomeNotice).catch(failureNotice);
  if (mine !== target) return;
  render(result, notice);
  mine.published();
}

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  if (sending) return;
  sending = true;
  enable(button, false);
  await send();
  sending = false;
  enable(button, true);
});
