// A chart of values over time. It gets the earlier points from the nodes, and the page collects the later ones.

import { el, fill, render, setText } from "./dom.js";
import * as format from "./format.js";

const spansMinutes = [2, 10, 60];
const minuteMs = 60_000;
const gapMs = 30_000; // a longer step leaves a gap
const nearMs = 5000;
const margin = { left: 50, right: 4, top: 8, bottom: 20 };

/**
 * A point has a time from performance.now, and for each series its numbers or null. The first number is drawn solid,
 * and the second dashed.
 * @typedef {{at: number, values: (number[] | null)[]}} Point
 * @typedef {(values: number[]) => {ticks: number[], share: (value: number) => number}} Scale
 * @typedef {object} ChartOptions
 * @property {Child} caption
 * @property {{name: string, color: number}[]} series
 * @property {Scale} scale
 * @property {(tick: number) => string} tickText
 * @property {(numbers: number[]) => string} describe
 * @property {string} [emptyText] is shown if no point has a value
 */

/** @type {Scale} */
export function linear(values) {
  const most = Math.max(1, ...values), decade = 10 ** Math.floor(Math.log10(most / 4));
  const step = Math.max(1, [1, 2, 5, 10].map((n) => n * decade).find((n) => 4 * n >= most) ?? most);
  const steps = Math.ceil(most / step);
  return { ticks: Array.from({ length: steps + 1 }, (_, i) => i * step), share: (value) => value / (steps * step) };
}

/** @type {Scale} */
export function logarithmic(values) {
  const low = Math.floor(Math.log10(Math.min(...values)));
  const decades = Math.max(1, Math.ceil(Math.log10(Math.max(...values))) - low);
  return {
    ticks: Array.from({ length: decades + 1 }, (_, i) => 10 ** (low + i)),
    share: (value) => (Math.log10(value) - low) / decades,
  };
}

const svgNamespace = "http://www.w3.org/2000/svg";

/** @type {(tag: string, attributes: import("./dom.js").Attributes, ...children: Child[]) => Element} */
const svg = (tag, attributes, ...children) => fill(document.createElementNS(svgNamespace, tag), attributes, children);

let spanMs = spansMinutes[0] * minuteMs;
/** @type {Chart[]} */
const charts = [];

export class Chart {
  #options;
  /** @type {Point[]} */
  #points = [];
  /** @type {number | null} */
  #pointerX = null;
  #plot = svg("svg", { role: "img", "aria-label": "A chart over time. The list below has the latest values." });
  #empty = el("p.empty");
  #legend = el("ul.legend");

  /**
   * @param {HTMLElement} figure
   * @param {ChartOptions} options
   */
  constructor(figure, options) {
    this.#options = options;
    const area = el("div.plot", this.#plot, this.#empty);
    figure.append(el("figcaption", options.caption), area, this.#legend);
    area.addEventListener("pointermove", ({ clientX }) => this.#pointAt(clientX - area.getBoundingClientRect().left));
    area.addEventListener("pointerleave", () => this.#pointAt(null));
    new ResizeObserver(() => this.draw()).observe(area);
    charts.push(this);
  }

  /** @param {Point} point */
  add(point) {
    const keptMs = Math.max(...spansMinutes) * minuteMs;
    this.#points = [...this.#points.filter(({ at }) => point.at - at <= keptMs), point];
    this.draw();
  }

  /**
   * fill adds points where the chart has none, as before its first one.
   * @param {Point[]} points
   */
  fill(points) {
    const own = this.#points, first = own.find(({ values }) => values.some(Boolean))?.at ?? Infinity;
    const after = own.filter(({ at }) => at >= first);
    /** @param {Point} point */
    const missing = ({ at }) => at < first || !after.some((point) => Math.abs(point.at - at) < nearMs);
    this.#points = [...points.filter(missing), ...after].sort((a, b) => a.at - b.at);
    if (this.#points.length === 0) this.#points = own;
    this.draw();
  }

  clear() {
    this.#points = [];
    this.draw();
  }

  /** @param {number | null} x */
  #pointAt(x) {
    this.#pointerX = x;
    this.draw();
  }

  draw() {
    const { clientWidth, clientHeight } = this.#plot, { series, scale, tickText, emptyText } = this.#options;
    const now = this.#points.at(-1)?.at ?? 0, points = this.#points.filter(({ at }) => now - at <= spanMs);
    const values = points.flatMap((point) => point.values.flatMap((numbers) => numbers ?? []));
    this.#empty.hidden = values.length > 0;
    setText(this.#empty, points.length > 0 && emptyText || "Measuring…");
    if (values.length === 0 || clientWidth === 0) {
      render(this.#plot);
      render(this.#legend);
      return;
    }
    const { ticks, share } = scale(values);
    const width = clientWidth - margin.left - margin.right, height = clientHeight - margin.top - margin.bottom;
    /** @param {number} at */
    const x = (at) => Math.round(margin.left + width * (1 - (now - at) / spanMs));
    /** @param {number} value */
    const y = (value) => Math.round(margin.top + height * (1 - share(value)));
    const pointerX = this.#pointerX;
    const picked = pointerX === null ? null :
      points.reduce((a, b) => Math.abs(x(b.at) - pointerX) < Math.abs(x(a.at) - pointerX) ? b : a);
    /** @type {(ago: number, anchor: string) => Element} */
    const time = (ago, anchor) => svg("text", { x: x(now - ago), y: clientHeight - 3, "text-anchor": anchor },
      ago > 0 ? `${ago / minuteMs} min ago` : "now");
    render(this.#plot,
      svg("g", {}, time(spanMs, "start"), time(spanMs / 2, "middle"), time(0, "end"), ticks.map((tick) => [
        svg("path", { class: "grid", d: `M${margin.left},${y(tick) + 0.5}H${x(now)}` }),
        svg("text", { x: margin.left - 6, y: y(tick) + 4, "text-anchor": "end" }, tickText(tick)),
      ])),
      series.map(({ color }, i) => ["solid", "dashed"].map((style, n) =>
        svg("path", { class: `color-${color} ${style}`, d: line(points, (p) => p.values[i]?.[n], x, y) }))),
      picked && svg("path", { class: "cursor", d: `M${x(picked.at) + 0.5},${margin.top}v${height}` }));
    this.#showLegend(points, picked, now);
  }

  /**
   * #showLegend shows the values of the point under the pointer, or else the latest values of each series.
   * @param {Point[]} points
   * @param {Point | null} picked
   * @param {number} now
   */
  #showLegend(points, picked, now) {
    render(this.#legend, this.#options.series.map(({ name, color }, i) => {
      const latest = points.findLast(({ values }) => values[i]);
      if (!latest) return null;
      const { at, values } = picked ?? latest, numbers = values[i];
      const ago = at < now && ` · ${format.age((now - at) / 1000)} ago`;
      return el("li", el("i.stroke.color-" + color), " ", name,
        el("small", numbers ? this.#options.describe(numbers) : format.unknown, ago));
    }));
  }
}

/**
 * line returns the path through some points. A point without a neighbour is drawn as a short dash.
 * @param {Point[]} points
 * @param {(point: Point) => number | undefined} valueOf
 * @param {(at: number) => number} x
 * @param {(value: number) => number} y
 */
function line(points, valueOf, x, y) {
  return points.map((point, i) => {
    const value = valueOf(point), before = points[i - 1];
    if (value === undefined) return "";
    const joined = before && valueOf(before) !== undefined && point.at - before.at <= gapMs;
    return joined ? `L${x(point.at)},${y(value)}` : `M${x(point.at) - 2},${y(value)}h2`;
  }).join("");
}

/** @type {NodeListOf<HTMLSelectElement>} */
const selects = document.querySelectorAll("select.range");
for (const select of selects) {
  render(select, spansMinutes.map((value) => el("option", { value }, `Last ${value} minutes`)));
  select.addEventListener("change", () => {
    spanMs = Number(select.value) * minuteMs;
    for (const other of selects) other.value = select.value;
    for (const chart of charts) chart.draw();
  });
}
