// The modal dialog in which the user confirms or describes a change, and the notice that reports its result.

import { Refusal, Unreachable } from "./api.js";
import { byId, el, enable, onPress, render } from "./dom.js";
import { sentence } from "./parts.js";

const toastMs = 10_000;

/** FieldError is a mistake in a form. Nothing was sent. */
export class FieldError extends Error {
  /**
   * @param {string} field the name of the input
   * @param {string} message
   */
  constructor(field, message) {
    super(message);
    this.field = field;
  }
}

/**
 * An action returns the text that announces its success, or nothing to leave the dialog open. It throws its failure.
 * @typedef {(dialog: Dialog) => Promise<Child | void>} Action
 * @typedef {object} DialogOptions
 * @property {string} title
 * @property {Child} content
 * @property {string} [submit] the text of the main button; without it, the dialog can only be closed
 * @property {Action} [action]
 * @property {boolean} [destroys] the focus begins on Cancel, so that Enter destroys nothing
 * @property {[string, Action]} [other] a further button
 * @property {string[]} [losses] what the node has said that the action costs; the main button is the consent to it
 * @property {string[]} [stated] likewise, if the content already says it
 */

/** @type {Dialog | null} */
let shown = null;
let changeMade = () => {};
let toastTimer = 0;

/** @param {() => void} action is called after each action of a dialog, because even a failed one may have an effect */
export function onChangeMade(action) {
  changeMade = action;
}

/** Unseen means that an action costs something which the user has not seen. Nothing was changed. */
class Unseen extends Error {
  /** @param {string[]} harms */
  constructor(harms) {
    super("Nothing was changed, because the change needs another confirmation.");
    this.harms = harms;
  }
}

const counts = /\d+(?= messages?\b)|(?<=of )\d+(?= that)/g;

/** @type {(a: string, b: string) => boolean} */
const isSameHarm = (a, b) => a.replace(counts, "").replaceAll("messages", "message") ===
  b.replace(counts, "").replaceAll("messages", "message");

/**
 * covers reports whether a harm is one that was seen, with no more messages than then.
 * @type {(seen: string, harm: string) => boolean}
 */
function covers(seen, harm) {
  const before = seen.match(counts) ?? [];
  return isSameHarm(seen, harm) && (harm.match(counts) ?? []).every((n, i) => Number(n) <= Number(before[i]));
}

export const closeDialog = () => shown?.close();

/** @param {DialogOptions} options */
export function openDialog(options) {
  closeDialog();
  shown = new Dialog(options);
  return shown;
}

export class Dialog {
  #element = /** @type {HTMLDialogElement} */ (el("dialog", { id: "dialog", "aria-labelledby": "dialog-title" }));
  #note = el("div", { id: "dialog-note", role: "alert", tabindex: -1 });
  /** @type {HTMLElement[]} */
  #buttons = [];
  #busy = false;
  #consents = false;
  /** @type {string[]} the harms that the user has seen */
  #seen = [];
  #growths = 0; // how often the dialog has asked again only because a count had grown

  /** @param {DialogOptions} options */
  constructor({ title, content, submit, action, destroys, other, losses = [], stated = [] }) {
    this.#seen = [...losses, ...stated];
    const cancel = el("button", { id: "dialog-cancel", type: "button" }, submit ? "Cancel" : "Close");
    onPress(cancel, () => this.close());
    if (other) {
      const button = el("button", { id: "dialog-other", type: "button" }, other[0]);
      onPress(button, () => this.#run(other[1]));
      this.#buttons.push(button);
    }
    if (submit) this.#buttons.push(el(destroys ? "button.danger" : "button.primary", { id: "dialog-submit" }, submit));
    const form = el("form", { autocomplete: "off" },
      el("h2", { id: "dialog-title" }, title), el("div.content", { id: "dialog-content" }, content,
        losses.length > 0 && el("div.notice.warn", el("ul", losses.map((loss) => el("li", sentence(loss)))))),
      this.#note, el("div.buttons", cancel, this.#buttons));
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      if (action) this.#run(action);
    });
    form.addEventListener("input", () => { // another value is another change
      this.#seen = [...losses, ...stated];
      this.#growths = 0;
    });
    // The browser would give the focus to the content, and not to its first field, if the content scrolls.
    const focused = destroys ? cancel : form.querySelector("input, select, textarea");
    focused?.setAttribute("autofocus", "");
    if (destroys) this.#element.setAttribute("aria-describedby", "dialog-content");
    this.#element.append(form);
    this.#element.addEventListener("close", () => this.#element.remove());
    document.body.append(this.#element);
    this.#element.showModal();
  }

  get isOpen() {
    return this.#element.open;
  }

  /**
   * consent is the query that lets the node make a change whose harms the user has seen.
   * @returns {import("./api.js").Query}
   */
  get consent() {
    return this.#consents ? { yes: 1 } : {};
  }

  /**
   * require ends the action and asks the user, unless the user has seen these harms.
   * @param {string[]} harms
   */
  require(harms) {
    const isSeen = this.#growths > 1 ? isSameHarm : covers; // a busy queue would never be what the user has seen
    if (!harms.every((harm) => this.#seen.some((seen) => isSeen(seen, harm)))) throw new Unseen(harms);
  }

  close() {
    this.#element.close();
    this.#element.remove();
  }

  /** @param {Child} content is shown above the buttons */
  note(content) {
    render(this.#note, content);
  }

  /**
   * ask shows what the next press of the main button consents to. The note takes the focus, so that a key which is
   * held or pressed twice gives no consent.
   * @param {Child} content
   */
  ask(content) {
    this.note(content);
    this.#note.focus();
  }

  /**
   * #attempt runs an action without consent. It runs it again with consent if the node names only harms that the user
   * has seen.
   * @param {Action} action
   */
  async #attempt(action) {
    this.#consents = false;
    try {
      return await action(this);
    } catch (error) {
      if (!(error instanceof Refusal) || !error.body.harms) throw error;
      this.require(error.body.harms.map(({ text }) => text));
      this.#consents = true;
      return action(this);
    }
  }

  /** @param {Action} action */
  async #run(action) {
    if (this.#busy) return;
    this.#setBusy(true);
    this.note(null);
    for (const input of this.#element.querySelectorAll("[aria-invalid]")) input.ariaInvalid = null;
    try {
      const success = await this.#attempt(action);
      if (success) {
        this.close();
        announce(el("p.notice.good", success));
      }
    } catch (error) {
      this.#fail(error);
    }
    this.#setBusy(false);
    changeMade();
  }

  /** @param {boolean} busy */
  #setBusy(busy) {
    this.#busy = busy;
    for (const button of this.#buttons) enable(button, !busy);
  }

  /** @param {unknown} error */
  #fail(error) {
    if (!this.isOpen) {
      announce(failureNotice(error));
      return;
    }
    if (error instanceof Unseen) {
      if (error.harms.every((harm) => this.#seen.some((seen) => isSameHarm(seen, harm)))) this.#growths++;
      this.#seen = [...this.#seen, ...error.harms];
      this.ask(el("div.notice.warn", el("b", "Not done yet."), el("ul", error.harms.map((h) => el("li", sentence(h)))),
        "Press the button again to confirm.",
        this.#growths > 1 && " The number keeps growing, so that also covers the messages which arrive until then."));
      return;
    }
    render(this.#note, [...this.#note.childNodes].map((progress) => progress.cloneNode(true)), failureNotice(error));
    const field = error instanceof FieldError ? error.field : error instanceof Refusal && error.body.field;
    /** @type {NodeListOf<HTMLInputElement>} */
    const inputs = this.#element.querySelectorAll("[name]");
    const input = field && [...inputs].find(({ name }) => (name + ".").startsWith(field.replace(/\[.*/, "") + "."));
    if (!input) return;
    input.ariaInvalid = "true";
    input.closest("details")?.setAttribute("open", "");
    input.focus();
  }
}

/**
 * failureNotice says why a change failed, and whether it may have happened.
 * @param {unknown} error
 */
function failureNotice(error) {
  const { message } = /** @type {Error} */ (error);
  // A proxy's error has no code.
  const unanswered = error instanceof Refusal && (error.status === 504 || error.status >= 500 && !error.body.code);
  if (unanswered || error instanceof Unreachable) {
    return el("p.notice.warn", el("b", "The change may or may not have happened. "), sentence(message));
  }
  if (!(error instanceof Refusal)) return el("p.notice.bad", message);
  return el("p.notice.bad", el("b", "Refused. "), sentence(error.body.field && error.body.detail || message));
}

/** @param {HTMLElement} notice is shown for some seconds, or until it is clicked */
function announce(notice) {
  const toast = byId("toast");
  toast.replaceChildren(notice);
  toast.classList.add("shown");
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => toast.classList.remove("shown"), toastMs);
}

/** @param {Error} error of a read outside a dialog */
export const announceFailure = (error) => announce(el("p.notice.bad", error.message));

byId("toast").addEventListener("click", () => byId("toast").classList.remove("shown"));
