// Tests of what only JavaScript has. TestPrograms runs them beside the context folder shop, with the queue node.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { closeSync, openSync, readFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { Client } from "../src/index.js";
import { Failure } from "../src/node.js";
import { TokenFunction } from "../src/tokenfunction.js";
import { Worker } from "../src/worker.js";

const QUEUE = "node";

test("a misspelt option or a value without JSON is an error", async () => {
  const client = new Client("shop");
  assert.throws(() => new Client("shop", { ca: "ca.pem" }), TypeError);
  await assert.rejects(client.publish(QUEUE, "x", { delay: 5 }), /no option "delay"/);
  await assert.rejects(client.publish(QUEUE, "x", { priority: "3" }), /to 255, not a value of type string$/);
  await assert.rejects(client.publish(QUEUE, "x", { priority: 256 }), /to 255, not 256$/);
  await assert.rejects(client.publishBatch(QUEUE, ["x"]), /object with a body/);
  await assert.rejects(client.work(QUEUE, () => {}, { ackTimeout: 5 }), /no option "ackTimeout"/);
  for (const body of [Promise.resolve("x"), new Map(), new Blob(["x"]), () => {}]) {
    await assert.rejects(client.publish(QUEUE, body), TypeError);
  }
});

test("headers may be a Map or a Headers, and the target a context file", async () => {
  const [client, seen, stop] = [new Client("shop/context.yaml"), [], new AbortController()];
  await assert.rejects(client.publish(QUEUE, "x", { headers: "a: b" }), TypeError);
  for (const headers of [new Map([["a", "b"]]), new Headers({ a: "b" })]) await client.publish(QUEUE, "x", { headers });
  await client.work(QUEUE, (job) => seen.push(job.headers.a) === 2 && stop.abort(), { signal: stop.signal });
  assert.deepEqual(seen, ["b", "b"]);
});

test("inspect does not show the token", () => {
  const client = new Client("shop", { token: "secret" });
  assert.doesNotMatch(inspect(client, { showHidden: true, depth: null }), /secret/);
});

test("a closed client rejects", async () => {
  const client = new Client("shop");
  await client.close();
  await assert.rejects(client.publish(QUEUE, "x"), /closed/);
});

test("more publishes at once than a node takes reach a handler that throws at first", async () => {
  const [errors, bodies, stop] = [[], new Set(), new AbortController()];
  const client = new Client("shop", { logger: { warn: assert.fail, error: (_, error) => errors.push(error) } });
  const bytes = Uint8Array.from({ length: 600 }, (_, i) => (i % 2 ? i >> 1 : i >> 9));
  const publishes = Array.from({ length: 300 }, (_, i) => client.publish(QUEUE, bytes.subarray(2 * i, 2 * i + 2)));
  bytes.fill(0); // the client has a copy
  await Promise.all(publishes);
  const handle = (job) => {
    if (job.body.join() === "0,0" && job.attempt === 1) throw "not an Error";
    if (bodies.add(job.body.join()).size === 300) stop.abort();
  };
  await client.work(QUEUE, handle, { batch: 256, signal: stop.signal });
  assert.deepEqual(errors, ["not an Error"]);
  assert.equal(process.listenerCount("SIGTERM"), 0);
});

for (const concurrency of [1, 16]) {
  test(`handlers that block the event loop run each job once, with a concurrency of ${concurrency}`, async () => {
    const [client, attempts, stop] = [new Client("shop", { logger: { warn() {} } }), [], new AbortController()];
    await client.publishBatch(QUEUE, Array(16).fill({ body: "x" }));
    const handle = (job) => {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 250);
      if (attempts.push(job.attempt) === 16) stop.abort();
    };
    await client.work(QUEUE, handle, { concurrency, batch: 16, ackTimeoutMs: 3000, signal: stop.signal });
    assert.deepEqual(attempts, Array(16).fill(1));
    // A job whose accept came too late would be delivered before this one.
    await client.publish(QUEUE, "last");
    const [next, end] = [[], new AbortController()];
    await client.work(QUEUE, (job) => next.push(job.text()) && end.abort(), { signal: end.signal });
    assert.deepEqual(next, ["last"]);
  });
}

test("jobs begin while other code keeps blocking the event loop", async () => {
  const [seen, stop] = [[], new AbortController()];
  const send = async (_, { path, body }) => {
    await sleep(1);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 110);
    if (path.endsWith("/receive")) return { messages: ["a", "b"].map((receipt) => ({ receipt, body: receipt })) };
    return { results: JSON.parse(body).settlements.map(() => ({ outcome: "ok" })) };
  };
  const cluster = { send, pick() {}, learnMembers() {}, describe: () => ({}) };
  const handle = (job) => seen.push(job.text()) === 2 && stop.abort();
  await new Worker(cluster, console, QUEUE, handle, { batch: 2 }).run(stop.signal);
  assert.deepEqual(seen, ["a", "b"]);
});

test("a settle leaves time for a retry within the lease", async () => {
  const [timeouts, stop] = [[], new AbortController()];
  const send = async (_, { path }, timeoutMs) => {
    if (path.endsWith("/receive")) return { messages: [{ receipt: "receipt", body: "" }] };
    throw new Failure("slow", { temporary: timeouts.push(timeoutMs) < 4 });
  };
  const cluster = { send, pick() {}, learnMembers() {}, describe: () => ({}) };
  const worker = new Worker(cluster, console, QUEUE, () => stop.abort(), { ackTimeoutMs: 6000 });
  await assert.rejects(worker.run(stop.signal), /slow/);
  assert.deepEqual(timeouts, [1500, 3000, 5000, 5000]);
});

test("a new connection needs none of Node's threads, which handlers may fill", async () => {
  const client = new Client("shop");
  await client.publish("orders", "x");
  execFileSync("mkfifo", ["pipe"]);
  const readers = Array.from({ length: 64 }, () => open("pipe")); // each holds a thread until there is a writer
  let connections = 0;
  const count = () => connections++;
  subscribe("undici:client:connected", count);
  try {
    await Promise.all(Array.from({ length: 8 }, () => client.publish("orders", "x")));
    assert.ok(connections > 0);
  } finally {
    unsubscribe("undici:client:connected", count);
    const writer = openSync("pipe", "r+");
    for (const reader of await Promise.all(readers)) await reader.close();
    closeSync(writer);
  }
});

test("the signal of a job is aborted when its lease ends after the limit", async () => {
  const [attempts, stop] = [[], new AbortController()];
  const client = new Client("shop", { logger: { warn() {}, error() {} } });
  await client.publish(QUEUE, "x");
  const hangOnce = (job) => (attempts.push(job.attempt) === 1 ? sleep(3600_000, null, job) : stop.abort());
  await client.work(QUEUE, hangOnce, { ackTimeoutMs: 2000, extendLimitMs: -1, signal: stop.signal });
  assert.deepEqual(attempts, [1, 2]);
});

// The stream clicks has one message.
async function countClicks(client, name) {
  const records = [];
  for await (const record of await client.read("clicks", { name })) records.push(record);
  return records.length;
}

test("a reset needs no loop", async () => {
  const [client, name] = [new Client("shop"), "reset"];
  const left = await client.read("clicks", { name, follow: true });
  for await (const record of left) {
    await left.store(record.cursor);
    break;
  }
  await (await client.read("clicks", { name, reset: true })).close();
  assert.equal(await countClicks(client, name), 1);
});

test("a reader keeps its name in a slow handler, and after its loop until it stores", async () => {
  const [client, other, counts] = [new Client("shop"), new Client("shop"), []];
  const batch = await other.read("clicks", { name: "batch" });
  for await (const record of batch) assert.equal(record.offset, 0);
  const slow = await client.read("clicks", { name: "slow" });
  for await (const record of slow) {
    counts.push(countClicks(client, "slow"), countClicks(client, "batch"));
    await sleep(3000); // longer than a left reader keeps its name
    await slow.store(record.cursor);
  }
  await batch.store();
  assert.deepEqual(await Promise.all(counts), [0, 0]);
});

test("a failure of a token function is an outage, and its wrong tokens are refused", async () => {
  let calls = 0;
  const token = async () => (calls++ === 0 ? Promise.reject(new Error("down")) : readFileSync("shop/token", "latin1"));
  const client = new Client("shop", { getToken: token });
  const wrong = new Client("shop", { getToken: () => String(Math.random()) });
  await client.publish("billing", "x");
  await client.publish("billing", "x");
  assert.equal(calls, 2);
  await assert.rejects(wrong.publish("billing", "x"), /does not accept the token/);
});

test("a token that stays expired is an outage", (t) => {
  const jwt = (exp) => `e30.${Buffer.from(JSON.stringify({ exp })).toString("base64url")}.c2ln`;
  const [token, clock] = [new TokenFunction(() => ""), t.mock.method(performance, "now")];
  token.noteAccepted();
  for (const now of [1, 1000_000]) {
    clock.mock.mockImplementation(() => now);
    assert.ok(token.awaitsRenewal(jwt(1000), Date.now()));
    assert.equal(token.awaitsRenewal(jwt(2 ** 40), Date.now()), now === 1);
  }
});

test("a token function is called before a JWT ends, and after a denial", async (t) => {
  const jwt = (exp) => `e30.${Buffer.from(JSON.stringify({ exp })).toString("base64url")}.c2ln`;
  const results = [jwt(1100), null, jwt(1200), "other", null];
  let [calls, seconds] = [0, 0];
  t.mock.method(Date, "now", () => seconds * 1000);
  const token = new TokenFunction(() => results[calls++]);
  const valueAt = async (now) => {
    seconds = now;
    await token.prepare(Infinity);
    await sleep(0);
    return token.value;
  };
  for (const [now, end, count] of [[1000, 1100, 1], [1049, 1100, 1], [1050, 1100, 2], [1051, 1200, 3]]) {
    assert.deepEqual([await valueAt(now), calls], [jwt(end), count]);
  }
  assert.ok(token.awaitsRenewal(jwt(1051), 1040_000), "it has ended during the request");
  assert.ok(!token.awaitsRenewal(jwt(1030), 1040_000));
  token.noteAccepted();
  assert.ok(token.awaitsRenewal(token.value, 1051_000));
  assert.equal(await valueAt(1052), "other");
  token.awaitsRenewal("other", 1052_000);
  await assert.rejects(valueAt(1053), /its result is not a token/);
});
