// The charts, which share one cursor that follows the pointer or the arrow keys.

import { byId, h, render } from "./dom.js";
import * as format from "./format.js";
import { plotView, timeAt } from "./plot.js";
import { linearScale, logScale } from "./scale.js";

/** @typedef {import("./types.js").State} State */

/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {string} description
 * @property {Record<string, string>} lines Labels by the name of the series.
 * @property {(value: ?number) => string} format
 * @property {(values: number[]) => import("./scale.js").Scale} scale
 */

/** @type {Chart[]} */
const CHARTS = [
  {
    title: "Throughput",
    description: "Commands per second on all primaries",
    lines: { ops_per_sec: "ops/s" },
    format: format.compact,
    scale: (values) => linearScale(Math.max(10, ...values), 1000),
  },
  {
    title: "Latency",
    description: "The slowest PING round trip, and the mean execution time of a command",
    lines: { ping_us: "max PING", command_us: "command" },
    format: format.microseconds,
    scale: logScale,
  },
  {
    title: "Memory",
    description: "The sum of used_memory on all nodes",
    lines: { used_memory: "used" },
    format: format.bytes,
    scale: (values) => linearScale(Math.max(1024, ...values), 1024),
  },
  {
    title: "Replication lag",
    description: "The largest distance between the offsets of a replica and its primary",
    lines: { lag_bytes: "largest of all replicas" },
    format: format.bytes,
    scale: (values) => linearScale(Math.max(1024, ...values), 1024),
  },
];

/** How close to a failover the cursor must be to name it. */
const MARKER_RANGE_MS = 3000;

const container = byId("charts");

/** @type {?State} */
let state = null;
/** @type {?number} */
let cursorTime = null;
let plotWidth = 0;

/** @param {State} latest */
export function renderCharts(latest) {
  state = latest;
  draw();
}

// Plots are drawn in pixels, so that their labels keep their size.
new ResizeObserver(() => requestAnimationFrame(draw)).observe(container);

function draw() {
  const views = () => CHARTS.map((chart) => state && chartView(chart, state));
  if (!container.firstChild) render(container, views());
  plotWidth = container.querySelector(".plot")?.clientWidth ?? 0;
  render(container, views());
}

/**
 * @param {Chart} chart
 * @param {State} state
 */
function chartView(chart, { series, failovers }) {
  const times = /** @type {number[]} */ (series.time);
  const lines = Object.keys(chart.lines).map((name) => series[name]);
  const values = lines.flat().flatMap((value) => value ?? []);
  const index = cursorTime === null ? -1 : times.indexOf(cursorTime);
  const cursor = index < 0 ? null : index;
  const markers = failovers.filter((failover) => failover.new_primary).map(({ time }) => time);
  const plot = { width: plotWidth, times, lines, markers, cursor, format: chart.format };
  const hasPlot = values.length > 0 && plotWidth > 0;
  return h("figure", { class: "panel chart" },
    h("figcaption", {},
      h("h2", { title: chart.description }, chart.title),
      h("span", { class: "note" }, cursor !== null && cursorLabel(times[cursor], markers))),
    h("p", { class: "readout" }, Object.values(chart.lines).map((label, line) =>
      h("span", {},
        lines.length > 1 && h("span", { class: `key series-${line}` }),
        h("strong", {}, chart.format(lines[line][cursor ?? times.length - 1])),
        ` ${label}`))),
    h("div", { class: "plot", ...(hasPlot && cursorProps(chart.description, times)) },
      hasPlot ? plotView({ ...plot, scale: chart.scale(values) }) : h("p", {}, "No samples")));
}

/**
 * @param {number} time
 * @param {number[]} markers
 */
function cursorLabel(time, markers) {
  const isFailover = markers.some((marker) => Math.abs(marker - time) <= MARKER_RANGE_MS);
  return `${isFailover ? "Failover · " : ""}${format.clock(time)}`;
}

/**
 * @param {string} description
 * @param {number[]} times
 */
function cursorProps(description, times) {
  const point = (/** @type {PointerEvent} */ event) => {
    const { left } = /** @type {Element} */ (event.currentTarget).getBoundingClientRect();
    moveCursor(timeAt(times, plotWidth, event.clientX - left));
  };
  return {
    tabindex: 0,
    role: "img",
    "aria-label": `${description}. The left and right arrow keys select a sample.`,
    onpointerdown: point,
    onpointermove: point,
    // A finger leaves when it is lifted, before the values can be read.
    onpointerleave: (/** @type {PointerEvent} */ event) => {
      if (event.pointerType !== "touch") moveCursor(null);
    },
    onblur: () => moveCursor(null),
    onkeydown: (/** @type {KeyboardEvent} */ event) => {
      const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
      if (!direction || event.altKey || event.metaKey) return;
      event.preventDefault();
      const from = cursorTime === null ? times.length : times.indexOf(cursorTime);
      const to = from + direction * (event.shiftKey ? 10 : 1);
      moveCursor(times[Math.min(Math.max(to, 0), times.length - 1)]);
    },
  };
}

/** @param {?number} time */
function moveCursor(time) {
  if (time === cursorTime) return;
  cursorTime = time;
  draw();
}
