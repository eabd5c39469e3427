// amqplib with a stream, in the restart test. It begins at a time, and goes on after the last offset that it has seen.
import amqp from "amqplib";
import { handled, keepSending, url } from "./traffic.js";

const queue = "amqplib.stream";

/** @type {number | { "!": string, value: number }} */
let from = { "!": "timestamp", value: Math.floor(Date.now() / 1000) - 60 };

/** @type {import("amqplib").ConfirmChannel | undefined} */
let current;

/** @returns {Promise<import("amqplib").ConfirmChannel>} */
async function open() {
  const connection = await amqp.connect(url);
  connection.on("error", console.error).on("close", () => (current = undefined));
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue(queue, { arguments: { "x-queue-type": "stream", "x-max-length-bytes": 2e9 } });
  await channel.prefetch(100);
  /** @param {import("amqplib").ConsumeMessage} message */
  const work = (message) => {
    handled(Number(message.content));
    from = message.properties.headers["x-stream-offset"] + 1;
    channel.ack(message);
  };
  await channel.consume(queue, work, { arguments: { "x-stream-offset": from } });
  return channel;
}

await keepSending(async (number) => {
  current ??= await open();
  current.sendToQueue(queue, Buffer.from(String(number)));
  await current.waitForConfirms();
});
