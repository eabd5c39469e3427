// A paged list of a queue's messages. It reads when it is opened or asked to, and does not poll.

import { get, queuePath, Refusal, request } from "./api.js";
import { announceFailure } from "./dialog.js";
import { el, enable, onAction, onPress, render, saveFile, setText } from "./dom.js";
import * as format from "./format.js";
import { headerPairs } from "./headers.js";
import { closeButton } from "./levers.js";
import { actionButton, badge, pairs, queueLink } from "./parts.js";
import { progressOf, search, searchForm } from "./search.js";
import { takeButtons, takeMessages } from "./selection.js";
import { may } from "./session.js";

export const delayQueuePrefix = "amq.delayed:";

const pageSize = 5;
const bodyBytesMax = 4096;
const searchPartsMax = 50; // for one page; Next goes on
const downloadBytesMax = 32 << 20; // the body passes through memory several times
const downloadTimeoutMs = 300_000;

/** The routes from which a list can read: where each begins, and the input for another start. */
const routes = {
  messages: {
    first: "0",
    attributes: { type: "number", min: 0, max: Number.MAX_SAFE_INTEGER, placeholder: "From offset" },
    selector: "input.offset", label: "From offset",
  },
  history: {
    first: "first",
    attributes: { placeholder: "From 120, 2h, last or 2030-01-31 08:00", spellcheck: "false" },
    selector: "input.place", label: "From an offset, an age or a local time",
  },
};

/**
 * startOf reads a time without a zone as local. The node judges everything else.
 * @param {HTMLInputElement} input
 */
function startOf(input) {
  if (!Number.isNaN(input.valueAsNumber)) return String(input.valueAsNumber);
  const typed = input.value.trim();
  const [, date, clock = "00:00"] = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d)?))?$/.exec(typed) ?? [];
  const time = new Date(`${date}T${clock}`);
  return date && time.getDate() === Number(date.slice(-2)) ? time.toISOString() : typed; // Date takes February 31
}

export class MessageList {
  /** @type {{uid?: number, term?: number}} of the queue; it lets the node refuse an offset that was reused since */
  #identity = {};
  #origin = ""; // the list has only the dead letters of this queue
  /** @type {string | null} */
  #queue = null;
  /** @type {string[]} where the pages so far begin; the last is the current page */
  #starts = [];
  #next = "";
  #route;
  #search = searchForm();
  /** @type {import("./search.js").Filter | null} */
  #filter = null;
  #request = 0; // only the latest request may show its answer
  #mayRecover = false; // the latest request failed for a reason that may pass
  #emptyText;
  #showsNone = false;
  #countsSeen = ""; // those at the latest read that follow has caused
  #items = el("div", { tabindex: -1 }, el("p.empty", "Loading…"));
  #note = el("span.soft");
  #previousButton = el("button", { type: "button" }, "Previous");
  #nextButton = el("button", { type: "button" }, "Next");

  /**
   * @param {HTMLElement} container
   * @param {string} emptyText
   * @param {keyof typeof routes} [route]
   */
  constructor(container, emptyText, route = "messages") {
    const { first, selector, attributes, label } = routes[route];
    const input = /** @type {HTMLInputElement} */ (el(selector, { ...attributes, "aria-label": label }));
    this.#route = route;
    this.#emptyText = emptyText;
    const form = el("form.foot", this.#note,
      el("span.line", input, el("button", "Refresh"), el("span.line", this.#previousButton, this.#nextButton)));
    container.append(...route === "messages" ? [this.#search.form] : [], this.#items, form);
    this.#search.form.addEventListener("submit", (event) => {
      event.preventDefault();
      this.#filter = this.#withOrigin(this.#search.filter());
      this.#turn([first]);
    });
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      const from = startOf(input);
      input.value = "";
      this.#turn(from ? [...new Set([first, from])] : this.#starts);
    });
    onPress(this.#previousButton, () => this.#turn(this.#starts.slice(0, -1)));
    onPress(this.#nextButton, () => this.#turn([...this.#starts, this.#next]));
    /** @param {HTMLElement} button is for one message, or else for all that the filter selects */
    const take = ({ dataset: { action = "", offset } }) => {
      const filter = this.#filter;
      const choice = offset ? { offset: Number(offset), ...this.#identity } : filter && { filter };
      if (choice) takeMessages(action, this.#queue ?? "", choice, () => this.reload());
    };
    onAction(this.#items, {
      "move": take,
      "remove": take,
      "download": ({ dataset }) => download(this.#queue ?? "", route, Number(dataset.offset)).catch(announceFailure),
    });
  }

  /**
   * open shows the first page of a queue, or nothing for null. If that queue is open already, it returns false, and
   * repeats a read that has failed.
   * @param {string | null} queue
   * @param {string} [origin] leaves out the messages that are not dead letters of this queue
   */
  open(queue, origin = "") {
    if (queue === this.#queue && origin === this.#origin) {
      if (this.#mayRecover) this.reload();
      return false;
    }
    this.#queue = queue;
    this.#origin = origin;
    this.#countsSeen = "";
    this.#filter = this.#withOrigin(null);
    this.#search.form.reset();
    render(this.#items, el("p.empty", "Loading…"));
    setText(this.#note, "");
    this.#turn([routes[this.#route].first]);
    return true;
  }

  /**
   * follow reads again if the list says that an occupied queue is empty, or shows messages of an empty one.
   * @param {number} held
   * @param {number} published tells a queue that has been filled again
   */
  follow(held, published) {
    const counts = `${held} ${published}`, isWhole = !this.#filter && this.#starts.length === 1;
    if (!isWhole || counts === this.#countsSeen || this.#showsNone === (held === 0)) return;
    this.#countsSeen = counts;
    this.reload();
  }

  /** @param {import("./search.js").Filter | null} filter */
  #withOrigin(filter) {
    return this.#origin ? { ...filter, origin: this.#origin } : filter;
  }

  /** @param {string[]} starts */
  #turn(starts) {
    this.#starts = starts;
    enable(this.#previousButton, starts.length > 1);
    enable(this.#nextButton, false);
    this.reload();
  }

  async reload() {
    const mine = ++this.#request;
    this.#mayRecover = false;
    const queue = this.#queue, filter = this.#filter, from = this.#starts.at(-1) ?? 0;
    if (queue === null) return;
    try {
      const identity = this.#route === "messages" ? await identityOf(queue) : {}; // before the messages, so never newer
      const searches = Object.keys(filter ?? {}).some((name) => name !== "origin");
      /** @type {MessagePage & {progress?: string}} */
      const { messages, next, cursor, more, truncated, progress } = filter ?
        await matchingPage(queue, filter, from, () => mine === this.#request) :
        await get(queuePath(queue, this.#route), { from, count: pageSize, maxBodyBytes: bodyBytesMax });
      if (mine !== this.#request) return;
      this.#identity = identity;
      this.#showsNone = messages.length === 0;
      const empty = searches ? "None of these messages matches." :
        more ? "None so far; Next reads on." :
          this.#starts.length > 1 ? "There are no further messages." : this.#emptyText;
      const all = searches && takeButtons(queue, "all matches", {});
      render(this.#items, truncated && el("p.empty.warn", "Some messages since that time are cut."),
        searches &&
          el("div.foot.matches", el("span.soft", progress), all && el("span.line", "All matches:", all)),
        messages.length > 0 ? messages.map((m) => messageItem(m, this.#route === "messages" && queue)) :
          el("p.empty", empty));
      setText(this.#note, "Read at " + new Date().toLocaleTimeString());
      this.#next = cursor ?? String(next);
      enable(this.#nextButton, more);
    } catch (error) {
      if (mine !== this.#request) return;
      this.#mayRecover = !(error instanceof Refusal) || error.status >= 500;
      const gap = error instanceof Refusal && error.body.gap;
      render(this.#items, gap ? el("p.empty.warn", `The offsets ${gap.from} to ${gap.end - 1} were ${gap.reason}.`) :
        el("p.empty.bad", /** @type {Error} */ (error).message));
      setText(this.#note, "");
      if (gap) {
        this.#next = gap.cursor;
        enable(this.#nextButton, true);
      }
    }
  }
}

/** @param {string} name of a queue */
async function identityOf(name) {
  /** @type {QueueOverview} */
  const { queue, group } = await get("v1/overview/queues/" + encodeURIComponent(name));
  return { uid: queue.metadata.uid, term: group.term };
}

/**
 * dueText says when a delayed message is due.
 * @param {number} at in milliseconds since 1970
 */
function dueText(at) {
  const left = (at - Date.now()) / 1000;
  return left > 0 ? `due in ${format.age(left)}, at ${format.time(at)}` : "was due at " + format.time(at);
}

/** @param {number} at */
const dueBadge = (at) => el("span.badge.soft", { "data-due": at }, dueText(at));

setInterval(() => {
  for (const due of document.querySelectorAll("[data-due]")) {
    setText(due, dueText(Number(due.getAttribute("data-due"))));
  }
}, 1000);

/**
 * matchingPage returns the next messages that a filter selects, and says how far the search has got.
 * @param {string} queue
 * @param {import("./search.js").Filter} filter
 * @param {string | number} from
 * @param {() => boolean} current
 */
async function matchingPage(queue, filter, from, current) {
  const parts = [];
  for await (const part of search(queue, filter, from, pageSize)) {
    if (parts.push(part) === searchPartsMax || !current()) break;
  }
  const pages = await Promise.all(parts.flatMap(({ offsets }) => offsets).map(async (offset) => {
    /** @type {MessagePage} */
    const { messages } =
      await get(queuePath(queue, "messages"), { from: offset, count: 1, maxBodyBytes: bodyBytesMax });
    return messages.filter((m) => m.offset === offset); // it may have left since
  }));
  const { next, done } = parts[parts.length - 1];
  return { messages: pages.flat(), next, more: !done, progress: progressOf(parts) };
}

/** @param {string} base64 */
function decode(base64) {
  const text = atob(base64), bytes = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i);
  return bytes;
}

/** @param {string} base64 */
const hex = (base64) => format.hex(decode(base64)).join(" ");

/** @type {(queue: string, route: string, offset: number) => Promise<void>} */
async function download(queue, route, offset) {
  /** @type {MessagePage} */
  const { messages: [m] } = await request("GET", queuePath(queue, route),
    { query: { from: offset, count: 1, maxBodyBytes: downloadBytesMax }, timeoutMs: downloadTimeoutMs });
  if (m?.offset !== offset) throw new Error(`The message at offset ${offset} has left the queue.`);
  if (m.bodyError || m.truncated) throw new Error("The body cannot be read. " + (m.bodyError ?? "It is too large."));
  saveFile(`${queue.slice(0, 64)}-${offset}.bin`, m.bodyBase64 ? decode(m.bodyBase64) : m.body ?? "");
}

/** @param {NonNullable<Message["holder"]>} holder */
const holderText = ({ heldSeconds, subscription, client, from }) => [
  "Held for " + format.age(heldSeconds), subscription && "by " + subscription, client && "of client " + client,
  from && "from " + from,
].filter(Boolean).join(" ");

/**
 * @param {Message} m
 * @param {string | false} queue from which it can be removed, if there is one
 */
function messageItem(m, queue) {
  const {
    "weida-reason": reason, "weida-attempts": attempts, "weida-origin-queue": origin,
    "weida-origin-offset": originOffset, ...others
  } = m.headers;
  const isDeadLetter = Boolean(reason && attempts && origin && originOffset);
  const binary = Object.entries(m.headersBase64 ?? {}).map(([key, value]) => [key, hex(value)]);
  const allHeaders = headerPairs(isDeadLetter ? others : m.headers, Object.fromEntries(binary));
  const body = m.bodyBase64 ? hex(m.bodyBase64) : m.body;
  const facts = [
    format.bytes(m.size), m.bodyBase64 && "binary", m.truncated && "only the start is shown",
    m.ageSeconds && format.age(m.ageSeconds) + " old", m.time && new Date(m.time).toLocaleString(),
    m.attempt > 0 && "delivered " + format.counted(m.attempt, "time"),
    m.ttlSeconds && (m.ttlSeconds > 0.001 ? "expires at " + format.time(Date.now() + m.ttlSeconds * 1000) : "expired"),
  ];
  const failed = `after ${attempts} attempt${attempts === "1" ? "" : "s"} in `;
  return el("article.message", { "data-key": m.offset },
    el("div.line", el("b", "Offset " + m.offset),
      isDeadLetter && [badge(reason, "warn"), el("span", failed, queueLink(origin), `, offset ${originOffset}`)],
      m.dead ? badge(queue && queue.startsWith(delayQueuePrefix) ? "due, not yet routed" : "dead: " + m.dead, "warn") :
        Boolean(m.delaySeconds) && dueBadge(Date.now() + Number(m.delaySeconds) * 1000),
      el("span.soft.end", facts.filter(Boolean).join(" · ")),
      body && m.size <= downloadBytesMax && actionButton("download", "Download", ".link",
        { "data-offset": m.offset, "aria-label": "Download the body at offset " + m.offset }),
      queue && !m.holder && takeButtons(queue, "the message at offset " + m.offset, { "data-offset": m.offset })),
    m.holder && el("p.soft", holderText(m.holder), " ", queue && m.holder.subscription && may("admin", queue) &&
      closeButton(queue, m.holder.subscription, m.holder.from)),
    m.lastError && el("p.warn", "Last error: ", m.lastError),
    allHeaders.length > 0 && el("dl.headers", pairs(allHeaders)),
    m.bodyError && el("p.bad", "The body cannot be read: ", m.bodyError),
    body && el("pre", body));
}
