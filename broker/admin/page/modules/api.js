// Requests to the node that served the page.

const readTimeoutMs = 15_000;
const writeTimeoutMs = 60_000;

// Unreachable means that no answer came. A publish may still have happened.
export class Unreachable extends Error {}

// Refusal is an answer with an error status. Its body is the answer's JSON.
export class Refusal extends Error {
  constructor(status, body) {
    super(body.message || body.detail || `It answered with status ${status}.`);
    this.status = status;
    this.body = body;
  }
}

async function request(path, query, options, timeoutMs) {
  let response, text;
  try {
    const url = query ? path + "?" + new URLSearchParams(query) : path;
    response = await fetch(url, { ...options, signal: AbortSignal.timeout(timeoutMs) });
    text = await response.text();
  } catch {
    throw new Unreachable("The node does not answer.");
  }
  let body;
  try {
    body = JSON.parse(text);
  } catch {
    throw new Refusal(response.status, {});
  }
  if (!response.ok) throw new Refusal(response.status, body);
  return body;
}

export const get = (path, query) => request(path, query, {}, readTimeoutMs);

// The node takes a POST only with the page's own Origin, which some browsers withhold under the policy no-referrer.
export function post(path, query, headers, body) {
  const options = { method: "POST", headers: { ...headers, "X-Weida": "1" }, body, referrerPolicy: "same-origin" };
  return request(path, query, options, writeTimeoutMs);
}

export const queuePath = (name, rest) => `v1/queues/${encodeURIComponent(name)}/${rest}`;
