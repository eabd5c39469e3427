// The token that a client sends, and its replacement in a context folder.
import { readFileSync } from "node:fs";

// `weida client rotate` ends the old token before it writes the new one. The client waits this long for the file.
export const REPLACEMENT_WAIT_MS = 5000;

/** @param {string} text */
export function isToken(text) {
  return /^[!-~]+$/.test(text);
}

export class Token {
  #file;
  /** A node has accepted a token of the file. */
  #accepted = false;
  /** @type {number | undefined} The time of the first denial since then. */
  #deniedAt;

  /**
   * @param {string | undefined} value
   * @param {string | undefined} file
   */
  constructor(value, file) {
    this.value = value;
    this.#file = file;
  }

  noteAccepted() {
    this.#accepted = true;
    this.#deniedAt = undefined;
  }

  /** Reports whether the file has another token. A file that is missing or half written has none. */
  readAgain() {
    let value;
    try {
      value = this.#file ? readFileSync(this.#file, "latin1").trim() : "";
    } catch {
      return false;
    }
    if (value === this.value || !isToken(value)) return false;
    this.value = value;
    this.#deniedAt = undefined;
    return true;
  }

  /** Notes a denial, and reports whether it is too early to give up. */
  awaitsReplacement() {
    this.#deniedAt ??= performance.now();
    return this.#file !== undefined && this.#accepted && performance.now() < this.#deniedAt + REPLACEMENT_WAIT_MS;
  }
}
