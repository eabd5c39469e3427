// The dialogs that create and delete an exchange, and add and remove its bindings.

import { exchangePath, Refusal, request } from "./api.js";
import { FieldError, openDialog } from "./dialog.js";
import { el } from "./dom.js";
import { flag, lines, text, word } from "./fields.js";
import * as format from "./format.js";
import { stringify } from "./json.js";
import { exchangeFragment } from "./parts.js";
import { exchangePatterns, isAdmin, may, mayExchange, patterns } from "./session.js";
import { labelled } from "./specform.js";
import { absenceOf, Target } from "./target.js";

/** @type {Record<string, string>} */
const keyHints = {
  direct: "A message's routing key must equal it.",
  topic: "Words with dots between them. * matches one word, and # any number of words, as in order.*.paid",
  fanout: "A fanout exchange ignores keys.",
  "x-consistent-hash": "The target's weight, such as 1. It gets that share of the sum of all weights.",
  "x-modulus-hash": "Each binding gets an equal share. The key only tells two bindings of one target apart.",
};

export function createExchange() {
  const hint = isAdmin() ? undefined : "You may create " + exchangePatterns("admin").join(", ");
  const { input, element } = labelled("metadata.name", { label: "Name", kind: text, hint });
  const type = labelled("spec.type", {
    label: "Type", kind: word, hint: "The type cannot be changed later.",
    options: [
      ["direct", "direct: routes by equal keys"], ["topic", "topic: routes by patterns"],
      ["fanout", "fanout: routes to all that are bound"], ["headers", "headers: routes by a message's headers"],
      ["x-consistent-hash", "x-consistent-hash: spreads keys by weights"],
      ["x-modulus-hash", "x-modulus-hash: spreads keys evenly"],
    ],
  });
  const hashed = labelled("spec.hashHeader", {
    label: "Hashed header", kind: text, blank: "none", hint: "x-consistent-hash hashes it instead of the routing key.",
  });
  const delayed = labelled("spec.delayed", {
    label: "Delays", kind: flag, options: [["", "no message"], ["yes", "a message by its header x-delay"]],
  });
  const alternate = labelled("spec.alternateExchange", {
    label: "Alternate exchange", kind: text, blank: "none", hint: "It gets the messages that no binding matches.",
  });
  const internal = labelled("spec.internal", {
    label: "Takes messages from", kind: flag, options: [["", "publishers and exchanges"], ["yes", "exchanges only"]],
  });
  openDialog({
    title: "New exchange",
    content: [element, type.element, hashed.element, delayed.element, alternate.element, internal.element],
    submit: "Create",
    async action(dialog) {
      const name = input.value;
      if (name.trim() === "") throw new FieldError(input.name, "An exchange needs a name.");
      if (name.trim() !== name) throw new FieldError(input.name, "The name begins or ends with a space.");
      const spec = {
        type: type.input.value, alternateExchange: alternate.input.value || undefined,
        internal: internal.input.value ? true : undefined,
        hashHeader: hashed.input.value || undefined, delayed: delayed.input.value ? true : undefined,
      };
      const body = stringify({ metadata: { name }, spec });
      await request("POST", "v1/exchanges", { body });
      const other = spec.alternateExchange;
      const absent = other && await absenceOf(exchangePath(other), ` The exchange ${other} does not exist.`);
      if (dialog.isOpen) location.hash = exchangeFragment(name);
      return [`Created ${name}.`, absent];
    },
  });
}

/** @param {Exchange} exchange */
export async function deleteExchange(exchange) {
  const { metadata: { name }, status } = exchange, target = new Target(exchangePath(name), exchange);
  openDialog({
    title: `Delete ${name}?`,
    content: [
      el("p", "This deletes the exchange, its ", el("b", format.counted(status.bindings, "binding")),
        " and those that lead to it. Publishes to it are then refused. Queues keep their messages."),
    ],
    losses: await target.losses(),
    submit: "Delete",
    destroys: true,
    async action(dialog) {
      await target.delete(dialog.consent);
      if (dialog.isOpen) location.hash = "#/exchanges";
      return `Deleted ${name}.`;
    },
  });
}

/**
 * headersOf reads the headers of all forms. Spaces around a name or a value do not count.
 * @param {{name: string, value: string}} input has NAME=VALUE or NAME: VALUE on each line
 * @returns {Record<string, string>}
 */
export function headersOf({ name, value }) {
  const headers = new Map();
  for (const [i, line] of value.split("\n").entries()) {
    if (line.trim() === "") continue;
    const [, key, text] = /^\s*([^:=]*?)\s*[:=]((?:\t|\P{Control})*)$/u.exec(line) ?? [];
    if (!key) throw new FieldError(name, `Line ${i + 1} of the headers is neither NAME=VALUE nor NAME: VALUE.`);
    if (headers.has(key)) throw new FieldError(name, `The header ${key} appears twice.`);
    headers.set(key, text.trim());
  }
  return Object.fromEntries(headers);
}

/** @param {Exchange} exchange */
export function bind({ metadata: { name }, spec }) {
  const allowed = Object.entries({ queue: patterns("admin"), exchange: exchangePatterns("admin") })
    .filter(([, list]) => list.length > 0);
  const kind = labelled("kind", { label: "Route to", kind: word, options: allowed.map(([noun]) => [noun]) });
  const hint = isAdmin() ? undefined :
    "You may bind " + allowed.map(([noun, list]) => `the ${noun}s ${list.join(", ")}`).join(" and ");
  const target = labelled("bound", { label: "Name", kind: text, hint });
  const key = labelled("key", { label: "Key", kind: text, blank: "empty", hint: keyHints[spec.type] });
  const headers = labelled("headers", {
    label: "Headers", kind: lines, blank: "format=pdf", hint: "One NAME=VALUE on each line. An empty value matches any.",
  });
  const match = labelled("match", {
    label: "A message needs", kind: word,
    options: [
      ["all", "all of them"], ["any", "any of them"], ["all-with-x", "all, also those that begin with x-"],
      ["any-with-x", "any, also those that begin with x-"],
    ],
  });
  const byHeaders = spec.type === "headers";
  openDialog({
    title: `Bind to ${name}`,
    content: [kind.element, target.element,
      byHeaders ? [headers.element, match.element] : spec.type !== "fanout" && key.element],
    submit: "Bind",
    async action() {
      const noun = kind.input.value, bound = target.input.value;
      if (bound === "") throw new FieldError(target.input.name, `Name the ${noun}.`);
      const filter = byHeaders ? { headers: headersOf(headers.input), match: match.input.value } : {};
      const body = stringify({ bindings: [{ [noun]: bound, key: key.input.value, ...filter }] });
      /** @type {{changed: boolean}} */
      const { changed } = await request("POST", exchangePath(name, "bindings"), { body }).catch((error) => {
        if (!(error instanceof Refusal) || !error.body.field?.endsWith(".key")) throw error;
        throw new FieldError(key.input.name, error.message);
      });
      return changed ? `Bound the ${noun} ${bound} to ${name}.` : "This binding exists already.";
    },
  });
}

/** @param {Binding} binding */
export const targetOf = ({ queue, exchange }) => queue ? "queue " + queue : "exchange " + exchange;

/** @param {Binding} binding */
export const describeHeaders = ({ headers, match, types }) => Boolean(headers || match) && [
  `${match ?? "all"} of`, Object.entries(headers ?? {}).map(([name, value]) =>
    [" ", el("code.key", `${name}=${value}`), types && Object.hasOwn(types, name) ? ` as ${types[name]}` : ""]),
];

/** @param {Binding} binding */
export const mayUnbind = ({ source, queue, exchange = "" }) =>
  mayExchange("consume", source) && (queue ? may("admin", queue) : mayExchange("admin", exchange));

/** @param {Binding} binding */
export function unbind(binding) {
  const { source, queue, exchange, key, headers, match, types, exact } = binding;
  openDialog({
    title: `Unbind the ${targetOf(binding)} from ${source}?`,
    content: el("p", "This removes the binding with ",
      describeHeaders(binding) || (key ? ["the key ", el("code.key", key)] : "the empty key"),
      ". Messages that it has routed stay in their queues."),
    submit: "Unbind",
    destroys: true,
    async action(dialog) {
      const body = stringify({ bindings: [{ queue, exchange, key, headers, match, types, exact }] });
      await request("POST", exchangePath(source, "unbind"), { query: dialog.consent, body });
      return `Unbound the ${targetOf(binding)} from ${source}.`;
    },
  });
}
