// What the applications share. Each prints `ok STEP` or `FAIL STEP: REASON`, and exits with 0 if no step has failed.
import { setTimeout as sleep } from "node:timers/promises";

const waitSeconds = 15;
let failed = false;

export const url = process.env.AMQP_URL;

/** @type {unknown[]} What the handlers have got. */
export const seen = [];

/** @type {(value: unknown) => number} */
export const count = (value) => seen.filter((other) => other === value).length;

/** @type {(n: number) => number[]} */
export const range = (n) => [...Array(n).keys()];

/** @param {() => unknown} condition */
export async function until(condition) {
  while (!condition()) await sleep(50);
}

/**
 * @param {string} name
 * @param {() => Promise<unknown>} run
 */
export async function step(name, run) {
  const timeout = sleep(waitSeconds * 1000).then(() => Promise.reject(new Error(`not within ${waitSeconds} s`)));
  try {
    await Promise.race([timeout, run()]);
    console.log("ok", name);
  } catch (error) {
    failed = true;
    console.log(`FAIL ${name}: ${error.message}`);
  }
}

/** @returns {never} */
export function end() {
  process.exit(failed ? 1 : 0);
}
