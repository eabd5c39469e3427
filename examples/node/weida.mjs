// Sends requests to a weida node. Set WEIDA_URL; for https also WEIDA_TOKEN, and NODE_EXTRA_CA_CERTS=ca.pem.
import { setTimeout as sleep } from "node:timers/promises";

// Returns the node's answer. Repeats the request while it may succeed later, so it must be safe to repeat.
export async function post(queue, route, body, query = {}) {
  const { WEIDA_URL, WEIDA_TOKEN } = process.env;
  const url = new URL(`/v1/queues/${encodeURIComponent(queue)}/messages${route}?${new URLSearchParams(query)}`, WEIDA_URL);
  const headers = { "X-Weida": "1", ...(WEIDA_TOKEN && { Authorization: `Bearer ${WEIDA_TOKEN}` }) };
  for (let attempt = 0; attempt < 10; attempt++) {
    try {
      const response = await fetch(url, { method: "POST", headers, body, signal: AbortSignal.timeout(60_000) });
      if (![408, 429].includes(response.status) && response.status < 500) return await response.json();
      console.error("trying again:", await response.text());
    } catch (error) {
      console.error("trying again:", (error.cause ?? error).message);
    }
    await sleep(Math.min(100 * 2 ** attempt, 5000));
  }
  throw new Error("the node did not take the request");
}
