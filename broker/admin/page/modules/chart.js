// The chart of publish latency: p50 and p99 of each level of evidence, over all nodes, on a logarithmic scale.

import { get } from "./api.js";
import { byId, el, fill, render, setText } from "./dom.js";
import * as format from "./format.js";
import { increase, percentile } from "./histogram.js";

const levels = ["stored:written", "stored:flushed", "replicated:flushed", "replicated:written"];
const windowMs = 120_000;
const stepMinMs = 1500; // typing a search must not add points
const stepMaxMs = 15_000; // a longer step, as after a hidden tab, leaves a gap
const margin = { left: 46, right: 4, top: 8, bottom: 20 };

const chart = byId("chart");
let points = []; // {at, values}; values has {p50, p99} or null for each level
let before = null; // the latest answer, and when it came
let asking = false;
let pointerX = null;

export async function refreshLatency() {
  if (asking || before && performance.now() - before.at < stepMinMs) return;
  asking = true;
  const answer = await get("v1/latency").finally(() => { asking = false; });
  const at = performance.now();
  if (before) {
    const valueOf = (level) => at - before.at > stepMaxMs ? null : percentiles(increase(before.answer, answer, level));
    points = [...points.filter((p) => at - p.at <= windowMs), { at, values: levels.map(valueOf) }];
  }
  before = { at, answer };
  const missing = answer.nodes.filter((n) => n.why).map((n) => n.node);
  byId("chart-note").hidden = missing.length === 0;
  setText(byId("chart-note"), `No measurements from ${missing.join(", ")}.`);
  draw();
}

const percentiles = (h) => h.count === 0 ? null : { p50: percentile(h, 0.5), p99: percentile(h, 0.99) };

const svg = (tag, attributes, ...children) => fill(document.createElementNS(chart.namespaceURI, tag), attributes, children);

// scales returns the functions from time and latency to pixels, and the powers of ten that the latencies span.
function scales(values) {
  const low = Math.floor(Math.log10(Math.min(...values.map((v) => v.p50))));
  const high = Math.max(low + 1, Math.ceil(Math.log10(Math.max(...values.map((v) => v.p99)))));
  const width = chart.clientWidth - margin.left - margin.right, height = chart.clientHeight - margin.top - margin.bottom;
  return {
    x: (at) => Math.round(margin.left + width * (1 - (before.at - at) / windowMs)),
    y: (seconds) => Math.round(margin.top + height * (high - Math.log10(seconds)) / (high - low)),
    decades: Array.from({ length: high - low + 1 }, (_, i) => 10 ** (low + i)),
  };
}

function axes({ x, y, decades }) {
  const times = [[windowMs, "2 min ago", "start"], [windowMs / 2, "1 min ago", "middle"], [0, "now", "end"]];
  return svg("g", {},
    decades.map((d) => [
      svg("path", { class: "grid", d: `M${margin.left},${y(d) + 0.5}H${x(before.at)}` }),
      svg("text", { x: margin.left - 8, y: y(d) + 4, "text-anchor": "end" }, format.latency(d)),
    ]),
    times.map(([ago, text, anchor]) =>
      svg("text", { x: x(before.at - ago), y: chart.clientHeight - 3, "text-anchor": anchor }, text)));
}

// A point without a neighbour is drawn as a short dash.
function line({ x, y }, level, which) {
  const steps = points.map(({ at, values }, i) => {
    if (!values[level]) return "";
    const top = y(values[level][which]);
    return points[i - 1]?.values[level] ? `L${x(at)},${top}` : `M${x(at) - 2},${top}h2`;
  });
  return svg("path", { class: `level-${level} ${which}`, d: steps.join("") });
}

function draw() {
  const values = points.flatMap((p) => p.values).filter(Boolean);
  byId("chart-empty").hidden = values.length > 0;
  if (points.length > 0) setText(byId("chart-empty"), "No recent publishes. The chart starts with the next one.");
  if (values.length === 0 || chart.clientWidth === 0) {
    render(chart);
    showLegend(null);
    return;
  }
  const s = scales(values);
  const distance = (p) => Math.abs(s.x(p.at) - pointerX);
  const picked = pointerX !== null && points.reduce((a, b) => distance(b) < distance(a) ? b : a);
  render(chart, axes(s), levels.map((_, level) => [line(s, level, "p99"), line(s, level, "p50")]),
    picked && svg("path", { class: "cursor", d: `M${s.x(picked.at) + 0.5},${margin.top}V${s.y(s.decades[0])}` }));
  showLegend(picked);
}

// showLegend shows the values of the point under the pointer, or else the latest values of each level.
function showLegend(picked) {
  render(byId("legend"), levels.map((name, level) => {
    const point = picked || points.findLast((p) => p.values[level]);
    const v = point?.values[level];
    const ago = v && point.at < before.at && ` · ${format.age((before.at - point.at) / 1000)} ago`;
    return el("li", el("i.stroke.level-" + level), " ", name,
      el("small", v ? `p50 ${format.latency(v.p50)} · p99 ${format.latency(v.p99)}` : "no publishes", ago));
  }));
}

function pointAt(x) {
  pointerX = x;
  draw();
}

chart.addEventListener("pointermove", (event) => pointAt(event.clientX - chart.getBoundingClientRect().left));
chart.addEventListener("pointerleave", () => pointAt(null));
new ResizeObserver(draw).observe(chart.parentNode);
