// What the messages of workers and of readers have in common.

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export class Received {
  /** @param {import("./node.js").Json} message */
  constructor({ body, bodyBase64, headers, headersBase64 = {}, offset, ...routing }) {
    this.body = body === undefined ? Buffer.from(bodyBase64, "base64") : Buffer.from(body);
    this.headers = headers;
    this.binaryHeaders = Object.fromEntries(
      Object.entries(headersBase64).map(([name, value]) => [name, Buffer.from(value, "base64")]),
    );
    this.offset = offset;
    this.priority = routing.priority ?? 0;
    this.group = routing.group ?? "";
    this.exchange = routing.exchange ?? "";
    this.routingKey = routing.routingKey ?? "";
  }

  text() {
    return utf8.decode(this.body);
  }

  json() {
    return JSON.parse(this.text());
  }
}
