// Usage: node worker.mjs QUEUE. Prints and accepts each message. One that fails comes back after 5 s.
import { post } from "./weida.mjs";

const queue = process.argv[2];
for (;;) {
  const answer = await post(queue, "/receive", "", { wait: "20s", ackTimeout: "1m" });
  if (!answer.messages) throw new Error(answer.message);
  for (const message of answer.messages) {
    const body = "body" in message ? Buffer.from(message.body) : Buffer.from(message.bodyBase64, "base64");
    let settlement = { receipt: message.receipt, verb: "accept" };
    try {
      console.log(`received: ${body}`); // the work goes here
    } catch (error) {
      console.error("failed:", error);
      settlement = { ...settlement, verb: "release", delay: "5s" };
    }
    const settled = await post(queue, "/settle", JSON.stringify({ settlements: [settlement] }));
    console.log("settled:", (settled.results?.[0] ?? settled).code || "ok");
  }
}
