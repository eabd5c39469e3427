// An application with amqplib and its recovery. reconnect_test.go describes its input and output.
import assert from "node:assert";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import { connect } from "amqplib";

const url = setting("AMQP_URL");
const queue = setting("AMQP_QUEUE");

/** @type {import("amqplib").ConfirmChannel} */
let channel;

/**
 * @param {string} name
 * @returns {string}
 */
function setting(name) {
  const value = process.env[name];
  assert(value, `${name} is not set`);
  return value;
}

/**
 * Declares the queue and consumes it. amqplib calls it on each new connection.
 * @param {import("amqplib").ChannelModel} connection
 * @returns {Promise<void>}
 */
async function setup(connection) {
  const opened = await connection.createConfirmChannel();
  opened.on("error", console.error);
  await opened.assertQueue(queue, { durable: true });
  await opened.prefetch(10);
  await opened.consume(queue, (message) => {
    assert(message, "the broker has cancelled the consumer");
    console.log(`received ${message.content}`);
    opened.ack(message);
  });
  channel = opened;
  console.log("connected");
}

/**
 * Publishes until the broker confirms.
 * @param {string} body
 * @returns {Promise<void>}
 */
async function publish(body) {
  for (;;) {
    try {
      return await new Promise((resolve, reject) => {
        channel.sendToQueue(queue, Buffer.from(body), { persistent: true }, (error) =>
          error ? reject(error) : resolve(),
        );
      });
    } catch (error) {
      console.error(`publish ${body}: ${error}`);
      await sleep(200);
    }
  }
}

const connection = await connect(url, { ca: [readFileSync(setting("AMQP_CA"))], recovery: { setup, maxDelay: 1000 } });
connection.on("error", console.error);
for await (const body of createInterface({ input: process.stdin })) {
  await publish(body);
  console.log(`confirmed ${body}`);
}
await connection.close();
