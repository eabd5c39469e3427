// Sends requests to a weida node. Set WEIDA_URL; for https also WEIDA_TOKEN, and WEIDA_CA=ca.pem.
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const { WEIDA_URL, WEIDA_TOKEN, WEIDA_CA } = process.env;
const ca = WEIDA_CA && readFileSync(WEIDA_CA); // fetch could trust the nodes only for all connections
const headers = { "X-Weida": "1", ...(WEIDA_TOKEN && { Authorization: `Bearer ${WEIDA_TOKEN}` }) };

function send(url, body) {
  const { request } = url.protocol === "https:" ? https : http;
  const options = { method: "POST", headers, ca, signal: AbortSignal.timeout(60_000) };
  return new Promise((resolve, reject) => request(url, options, resolve).on("error", reject).end(body));
}

// Returns the node's answer. Repeats the request while it may succeed later, so it must be safe to repeat.
export async function post(queue, route, body, query = {}) {
  const url = new URL(`/v1/queues/${encodeURIComponent(queue)}/messages${route}?${new URLSearchParams(query)}`, WEIDA_URL);
  for (let attempt = 0; attempt < 10; attempt++) {
    try {
      const response = await send(url, body);
      const answer = await json(response);
      if (![408, 429].includes(response.statusCode) && response.statusCode < 500) return answer;
      console.error("trying again:", answer.detail ?? response.statusCode);
    } catch (error) {
      console.error("trying again:", error.message);
    }
    await sleep(Math.min(100 * 2 ** attempt, 5000));
  }
  throw new Error("the node did not take the request");
}
