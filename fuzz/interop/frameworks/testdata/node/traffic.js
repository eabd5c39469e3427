// What the applications of the restart test share. restart_test.go describes their output.
import { setTimeout as sleep } from "node:timers/promises";

export const url = process.env.AMQP_URL;

/** @param {number} number */
export function handled(number) {
  console.log(`handled ${number}`);
}

/** @param {(number: number) => Promise<unknown>} send */
export async function keepSending(send) {
  for (let number = 1; ; number++) {
    try {
      await send(number);
      console.log(`sent ${number}`);
    } catch (error) {
      console.error(`send ${number}:`, error);
      console.log(`failed ${number}`);
    }
    await sleep(50);
  }
}
