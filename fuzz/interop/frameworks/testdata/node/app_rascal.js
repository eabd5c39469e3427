// rascal's recovery strategies. Its advanced example teaches the delayed retry, which chooses a waiting queue by CC.
import assert from "node:assert/strict";
import rascal from "rascal";
import { count, end, seen, step, until, url } from "./checks.js";

const vhost = {
  connection: { url },
  exchanges: ["r.main", "r.wait", "r.back", "r.dead"],
  queues: {
    "r.jobs": { options: { arguments: { "x-dead-letter-exchange": "r.dead" } } },
    "r.1s": { options: { arguments: { "x-message-ttl": 1000, "x-dead-letter-exchange": "r.back" } } },
    "r.failed": {},
  },
  bindings: [
    "r.main[job.#] -> r.jobs",
    "r.wait[wait.1s] -> r.1s",
    "r.back[r.jobs.#] -> r.jobs",
    "r.dead[#] -> r.failed",
  ],
  publications: {
    job: { exchange: "r.main", routingKey: "job.new" },
    later: { exchange: "r.wait", options: { CC: ["wait.1s"] } },
  },
  subscriptions: { jobs: { queue: "r.jobs" }, failed: { queue: "r.failed" } },
};

// A message with one of these bodies fails twice.
const recovery = {
  requeue: { strategy: "nack", requeue: true },
  republish: { strategy: "republish" },
  dead: { strategy: "republish", immediateNack: true },
  delayed: [{ strategy: "forward", publication: "later", attempts: 5, xDeathFix: true }, { strategy: "nack" }],
};

const broker = await rascal.BrokerAsPromised.create(rascal.withDefaultConfig({ vhosts: { "/": vhost } }));
broker.on("error", console.error);

async function subscribe(name, handle) {
  const subscription = await broker.subscribe(name);
  subscription.on("error", console.error);
  subscription.on("message", (message, body, settle) => handle(body, settle).catch(console.error));
}

async function send(body) {
  const publication = await broker.publish("job", body);
  publication.on("error", console.error);
}

async function sendAndAwaitRetries(body) {
  await send(body);
  await until(() => count(body) === 3);
}

await subscribe("jobs", async (body, settle) => {
  seen.push(body);
  await (recovery[body] && count(body) < 3 ? settle(new Error(body), recovery[body]) : settle());
});
await subscribe("failed", async (body, settle) => {
  seen.push(`failed ${body}`);
  await settle();
});

await step("100 messages", async () => {
  for (let i = 0; i < 100; i++) await send("m");
  await until(() => count("m") === 100);
});
await step("requeue", () => sendAndAwaitRetries("requeue"));
await step("republish", () => sendAndAwaitRetries("republish"));
await step("dead letter", async () => {
  await send("dead");
  await until(() => count("failed dead"));
});
await step("delayed retry", async () => {
  const began = Date.now();
  await sendAndAwaitRetries("delayed");
  assert(Date.now() - began >= 1900, "retried without the delay");
});
end();
