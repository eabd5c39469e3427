// Three Moleculer nodes with the AMQP transporter. They find each other through the broker.
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import moleculer from "moleculer";
import { count, end, range, seen, step, until, url } from "./checks.js";

const chunks = range(16).map((i) => Buffer.alloc(65536, i));

const shop = {
  name: "shop",
  actions: {
    double: (context) => 2 * context.params.x,
    download: () => Readable.from(chunks, { objectMode: false }),
    bad() {
      throw new Error("no");
    },
  },
  events: {
    sold(context) {
      seen.push(context.params.item);
    },
  },
};

// Starts a client and two servers.
async function start(options) {
  const [client, ...servers] = ["client", "a", "b"].map(
    (nodeID) => new moleculer.ServiceBroker({ nodeID, transporter: url, logLevel: "warn", ...options }),
  );
  for (const server of servers) server.createService(shop);
  await Promise.all([client, ...servers].map((node) => node.start()));
  await until(() => client.registry.getActionEndpoints("shop.double")?.count() === servers.length);
  return client;
}

const callMany = (client) =>
  Promise.all(range(100).map(async (x) => assert.equal(await client.call("shop.double", { x }), 2 * x)));

let client;
await step("discovery", async () => {
  client = await start({});
});
await step("100 calls", () => callMany(client));
await step("remote error", () => assert.rejects(client.call("shop.bad"), { message: "no" }));
await step("event and broadcast", async () => {
  await client.emit("sold", { item: "one" });
  await client.broadcast("sold", { item: "all" });
  await until(() => count("one") === 1 && count("all") === 2);
});
// A stream in a request hangs on RabbitMQ too: the prefetch is 1, and the first packet is acknowledged after the last.
await step("stream in a response", async () => {
  assert((await buffer(await client.call("shop.download"))).equals(Buffer.concat(chunks)));
});
await step("calls that the broker balances", async () => {
  await callMany(await start({ namespace: "balanced", disableBalancer: true }));
});
end();
