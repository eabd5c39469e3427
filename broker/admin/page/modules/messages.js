// A paged list of a queue's messages. It reads when it is opened or asked to, and does not poll.

import { get, queuePath } from "./api.js";
import { el, enable, onPress, render, setText } from "./dom.js";
import * as format from "./format.js";
import { badge, pairs, queueLink } from "./parts.js";

const pageSize = 5;
const bodyBytesMax = 4096;

export class MessageList {
  #queue = null;
  #starts = [0]; // the offsets at which the pages so far begin; the last is the current page
  #next = 0;
  #request = 0; // only the latest request may show its answer
  #emptyText;
  #items = el("div");
  #note = el("span.soft");
  #previousButton = el("button", "Previous");
  #nextButton = el("button", "Next");

  constructor(container, emptyText) {
    this.#emptyText = emptyText;
    const refresh = el("button", "Refresh");
    container.append(this.#items, el("div.foot", this.#note, el("span.line", refresh, this.#previousButton, this.#nextButton)));
    onPress(refresh, () => this.reload());
    onPress(this.#previousButton, () => this.#turn(this.#starts.slice(0, -1)));
    onPress(this.#nextButton, () => this.#turn([...this.#starts, this.#next]));
  }

  // open shows the first page of a queue, or nothing for null. It returns false if that queue is open already.
  open(queue) {
    if (queue === this.#queue) return false;
    this.#queue = queue;
    render(this.#items, el("p.empty", "Loading…"));
    setText(this.#note, "");
    this.#turn([0]);
    return true;
  }

  #turn(starts) {
    this.#starts = starts;
    enable(this.#previousButton, starts.length > 1);
    enable(this.#nextButton, false);
    this.reload();
  }

  async reload() {
    const mine = ++this.#request;
    if (this.#queue === null) return;
    const query = { from: this.#starts.at(-1), count: pageSize, maxBodyBytes: bodyBytesMax };
    try {
      const { messages, next, more } = await get(queuePath(this.#queue, "messages"), query);
      if (mine !== this.#request) return;
      const empty = this.#starts.length > 1 ? "There are no further messages." : this.#emptyText;
      render(this.#items, messages.length > 0 ? messages.map(messageItem) : el("p.empty", empty));
      setText(this.#note, "Read at " + new Date().toLocaleTimeString());
      this.#next = next;
      enable(this.#nextButton, more);
    } catch (error) {
      if (mine !== this.#request) return;
      render(this.#items, el("p.empty.bad", error.message));
      setText(this.#note, "");
    }
  }
}

const hex = (base64) => [...atob(base64)].map((c) => c.charCodeAt(0).toString(16).padStart(2, "0")).join(" ");

function messageItem(m) {
  const {
    "weida-reason": reason, "weida-attempts": attempts, "weida-origin-queue": origin, "weida-origin-offset": originOffset,
    ...others
  } = m.headers;
  const isDeadLetter = Boolean(reason && attempts && origin && originOffset);
  const allHeaders = [
    ...Object.entries(isDeadLetter ? others : m.headers),
    ...Object.entries(m.headersBase64 ?? {}).map(([key, value]) => [key + " (binary)", hex(value)]),
  ];
  const body = m.bodyBase64 ? hex(m.bodyBase64) : m.body;
  const facts = [format.bytes(m.size), m.bodyBase64 && "binary", m.truncated && "only the start is shown",
    m.attempt > 0 && "delivered " + format.counted(m.attempt, "time"), m.ttlSeconds > 0 && "expires in " + format.age(m.ttlSeconds)];
  return el("article.message", { "data-key": m.offset },
    el("div.line", el("b", "Offset " + m.offset),
      isDeadLetter && [badge(reason, "warn"),
        el("span", `after ${attempts} attempt${attempts === "1" ? "" : "s"} in `, queueLink(origin), `, offset ${originOffset}`)],
      m.dead ? badge("dead: " + m.dead, "warn") : m.delaySeconds > 0 && badge("due in " + format.age(m.delaySeconds), "soft"),
      el("span.soft.end", facts.filter(Boolean).join(" · "))),
    allHeaders.length > 0 && el("dl.headers", pairs(allHeaders)),
    m.bodyError && el("p.bad", "The body cannot be read: ", m.bodyError),
    body && el("pre", body));
}
