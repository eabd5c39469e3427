// The charts of depth and rates, for the cluster or for one queue.

import { get, Refusal } from "./api.js";
import { Chart, linear } from "./chart.js";
import { setText } from "./dom.js";
import * as format from "./format.js";

const awayMs = 15_000;

export class Activity {
  #depth;
  #rates;
  #note;
  #askedAt = -Infinity; // the latest call of fill
  #round = 0;

  /**
   * @param {HTMLElement} depthFigure
   * @param {HTMLElement} ratesFigure
   * @param {HTMLElement} note
   */
  constructor(depthFigure, ratesFigure, note) {
    this.#note = note;
    const axis = { scale: linear, tickText: format.compact };
    this.#depth = new Chart(depthFigure, {
      ...axis, caption: "Messages", describe: ([n]) => format.count(n),
      series: [{ name: "Depth", color: 2 }, { name: "Unsettled", color: 0 }],
    });
    this.#rates = new Chart(ratesFigure, {
      ...axis, caption: "Messages per second", describe: ([n]) => format.rate(n),
      series: [{ name: "In", color: 1 }, { name: "Out", color: 3 }],
    });
  }

  /**
   * @param {number} at is from performance.now
   * @param {{depth: number, unsettled: number} | null} held
   * @param {Rates | null} rates
   */
  add(at, held, rates) {
    this.#depth.add({ at, values: [held && [held.depth], held && [held.unsettled]] });
    this.#rates.add({ at, values: [rates && [rates.in], rates && [rates.out]] });
  }

  /**
   * fill is called in every round. In the first one, and after the tab was hidden, it adds the points that the nodes
   * have recorded, and returns them.
   * @param {string} path
   */
  async fill(path) {
    const due = performance.now() - this.#askedAt > awayMs, round = this.#round;
    this.#askedAt = performance.now();
    if (!due) return [];
    /** @type {RecordedActivity} */
    let answer;
    try {
      answer = await get(path);
    } catch (error) {
      if (error instanceof Refusal && error.status < 500) return []; // the node's release records nothing
      this.#askedAt = -Infinity;
      throw error;
    }
    if (round !== this.#round) return [];
    const now = performance.now(), points = answer.points.map((p) => ({ ...p, at: now - p.ageSeconds * 1000 }));
    this.#depth.fill(points.map(({ at, depth, unsettled }) => ({ at, values: [[depth], [unsettled]] })));
    this.#rates.fill(points.map(({ at, rates }) => ({ at, values: [[rates.in], [rates.out]] })));
    this.#note.hidden = answer.incomplete.length === 0;
    setText(this.#note, `Earlier points are missing where a queue was led by ${answer.incomplete.join(", ")}.`);
    return points;
  }

  clear() {
    this.#round++;
    this.#askedAt = -Infinity;
    this.#note.hidden = true;
    this.#depth.clear();
    this.#rates.clear();
  }
}
