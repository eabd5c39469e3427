import { once } from "node:events";
import rascal from "rascal";
import { handled, keepSending, url } from "./traffic.js";

const vhost = {
  connection: { url },
  queues: ["r.traffic"],
  publications: { numbers: { queue: "r.traffic" } },
  subscriptions: { numbers: { queue: "r.traffic" } },
};
const broker = await rascal.BrokerAsPromised.create(rascal.withDefaultConfig({ vhosts: { "/": vhost } }));
broker.on("error", console.error);

const subscription = await broker.subscribe("numbers");
subscription.on("error", console.error);
subscription.on("message", (message, body, settle) => {
  handled(body.number);
  Promise.resolve(settle()).catch(console.error);
});

await keepSending(async (number) => {
  const publication = await broker.publish("numbers", { number });
  publication.on("error", console.error); // there may be several
  await once(publication, "success");
});
