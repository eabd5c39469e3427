// Runs the commands of fuzz/testbed/driver on the client.
import { createInterface } from "node:readline";
import { BatchError, Client, Reject, RetryAfter } from "../src/index.js";

const clients = new Map();
const readers = new Map();
const loops = new Map();
const stops = new Map();
const verdicts = new Map();
let jobs = 0;

const emit = (event) => process.stdout.write(`${JSON.stringify(event)}\n`);
const base64 = (value) => Buffer.from(value).toString("base64");
const mapValues = (object, change) => Object.fromEntries(Object.entries(object).map(([k, v]) => [k, change(v)]));

function toMessage({ bytes, text, json, headers = {}, binaryHeaders = {}, ...options }) {
  const body = bytes === undefined ? (text ?? json) : Buffer.from(bytes, "base64");
  return { body, headers: { ...headers, ...mapValues(binaryHeaders, (v) => Buffer.from(v, "base64")) }, ...options };
}

function describe(result) {
  const { offset, key, repeat, evidence, code, queue, outcome } = result;
  const copies = result.copies?.map(describe);
  const described = { offset, key, repeat, evidence: evidence?.toString(), code, queue, outcome, copies };
  if (!(result instanceof Error)) return described;
  const results = result instanceof BatchError ? result.results.map(describe) : undefined;
  const error = result instanceof TypeError || result instanceof RangeError ? "Argument" : result.name;
  return { ...described, error: error.replace("Weida", ""), detail: result.stack, results };
}

async function handle(id, job) {
  const number = ++jobs;
  const json = job.headers["content-type"] === "application/json" ? job.json() : undefined;
  const headers = mapValues({ ...job.headers, ...job.binaryHeaders }, base64);
  const { offset, attempt, priority, group, exchange, routingKey } = job;
  const routing = { priority, group, exchange, routingKey };
  emit({ id, job: { number, body: base64(job.body), json, headers, offset, attempt, ...routing } });
  const verdict = await new Promise((resolve) => verdicts.set(number, resolve));
  verdicts.delete(number);
  if (verdict === "fail") throw new Error("the handler fails");
  if (verdict === "reject") throw new Reject();
  if (verdict === "retry") throw new RetryAfter(3600_000);
}

async function run({ id, op, client, queue, exchange, target, messages = [], options = {}, signals, number, verdict }) {
  switch (op) {
    case "connect":
      return void clients.set(id, new Client(target, options));
    case "publish": {
      const { body, ...rest } = toMessage(messages[0]);
      const method = exchange ? "publishToExchange" : "publish";
      return describe(await clients.get(client)[method](queue, body, { ...rest, ...options }));
    }
    case "batch": {
      const method = exchange ? "publishBatchToExchange" : "publishBatch";
      return { results: (await clients.get(client)[method](queue, messages.map(toMessage), options)).map(describe) };
    }
    case "work":
      if (!signals) options.signal = stops.set(id, new AbortController()).get(id).signal;
      return clients.get(client).work(queue, (job) => handle(id, job), options);
    case "read":
      options.signal = stops.set(id, new AbortController()).get(id).signal;
      return void readers.set(id, await clients.get(client).read(queue, options));
    case "next": {
      // The loop stays open, as in a program that handles a record. After its end or an error, a new one begins.
      const loop = loops.get(number) ?? readers.get(number)[Symbol.asyncIterator]();
      loops.delete(number);
      const { done, value } = await loop.next();
      if (done) return { ended: true };
      loops.set(number, loop);
      return { offset: value.offset, body: base64(value.body) };
    }
    case "leave":
      await loops.get(number).return();
      return void loops.delete(number);
    case "store":
      return readers.get(number).store();
    case "stop":
      return stops.get(number).abort();
    case "finish":
      return verdicts.get(number)(verdict);
    case "close":
      return clients.get(client).close();
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line);
  run(command)
    .catch(describe)
    .then((result = {}) => emit({ id: command.id, result }));
}
