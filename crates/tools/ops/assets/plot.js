// Draws time series as SVG: axes, lines, failover markers and the cursor.

import { h } from "./dom.js";
import { clock } from "./format.js";
import { timeScale } from "./scale.js";

/**
 * @typedef {object} Plot
 * @property {number} width In pixels.
 * @property {number[]} times
 * @property {Array<?number>[]} lines One value per time.
 * @property {import("./scale.js").Scale} scale
 * @property {(value: number) => string} format
 * @property {number[]} markers The times of failovers.
 * @property {?number} cursor The index of the selected sample.
 */

const HEIGHT = 124;
const [LEFT, TOP, BOTTOM] = [54, 10, HEIGHT - 20];
const RIGHT_MARGIN = 4;
/** The room for a time label, without and with seconds. */
const [MINUTE_LABEL_WIDTH, SECOND_LABEL_WIDTH] = [40, 60];
const MIN_SPAN_MS = 60000;
/** A line is interrupted where samples are further apart. */
const MAX_GAP_MS = 10000;

/** @param {Plot} plot */
export function plotView({ width, times, lines, scale, format, markers, cursor }) {
  const { x, ticks, right, hasSeconds } = timeAxis(times, width);
  const y = (/** @type {number} */ value) => round(BOTTOM - scale.fraction(value) * (BOTTOM - TOP));
  const visibleMarkers = markers.map(x).filter((at) => at >= LEFT && at <= right);
  return h("svg", { width, height: HEIGHT, "aria-hidden": "true" },
    h("g", { class: "axis" },
      h("path", { d: scale.ticks.map((tick) => `M${LEFT} ${y(tick)}H${right}`).join("") }),
      h("path", { d: ticks.map((time) => `M${x(time)} ${BOTTOM}v4`).join("") }),
      scale.ticks.map((tick) =>
        h("text", { x: LEFT - 6, y: y(tick) + 4, "text-anchor": "end" }, format(tick))),
      ticks.filter((time) => !hasSeconds || x(time) < right - 10).map((time) =>
        h("text", { x: x(time), y: HEIGHT - 4, "text-anchor": "middle" },
          clock(time).slice(0, hasSeconds ? 8 : 5)))),
    h("g", { class: "markers" }, visibleMarkers.map((at) => [
      h("path", { class: "rule", d: `M${at} ${TOP}V${BOTTOM}` }),
      h("path", { d: `M${at} ${TOP}l-4 -7h8z` }),
    ])),
    lines.map((values, index) => {
      const runs = splitAtGaps(times, values).map((run) => run.map(([t, v]) => [x(t), y(v)]));
      const selected = cursor === null ? null : values[cursor];
      return h("g", { class: `series series-${index}` },
        lines.length === 1 && h("path", { class: "area", d: runs.map(areaPath).join("") }),
        h("path", { class: "line", d: runs.map((run) => `M${run.join("L")}h0`).join("") }),
        cursor !== null && selected != null &&
          h("circle", { cx: x(times[cursor]), cy: y(selected), r: 3 }));
    }),
    cursor !== null && h("path", { class: "cursor", d: `M${x(times[cursor])} ${TOP}V${BOTTOM}` }));
}

/**
 * The time of the sample that is nearest to a horizontal offset in the plot.
 * @param {number[]} times
 * @param {number} width
 * @param {number} offset
 */
export function timeAt(times, width, offset) {
  const { x } = timeAxis(times, width);
  const distance = (/** @type {number} */ time) => Math.abs(x(time) - offset);
  return times.reduce((best, time) => (distance(time) < distance(best) ? time : best));
}

/**
 * @param {number[]} times
 * @param {number} width
 */
function timeAxis(times, width) {
  const right = width - RIGHT_MARGIN;
  const end = times[times.length - 1];
  const start = Math.min(times[0], end - MIN_SPAN_MS);
  const hasSeconds = end - start < 2 * MIN_SPAN_MS;
  const maxTicks = (right - LEFT) / (hasSeconds ? SECOND_LABEL_WIDTH : MINUTE_LABEL_WIDTH);
  const { ticks, fraction } = timeScale(start, end, maxTicks, hasSeconds ? 15000 : 60000);
  const x = (/** @type {number} */ time) => round(LEFT + fraction(time) * (right - LEFT));
  return { x, ticks, right, hasSeconds };
}

/**
 * @param {number[]} times
 * @param {Array<?number>} values
 * @returns {[number, number][][]} Runs of consecutive samples, as times and values.
 */
function splitAtGaps(times, values) {
  /** @type {[number, number][][]} */
  const runs = [];
  times.forEach((time, index) => {
    const value = values[index];
    if (value == null) return;
    if (values[index - 1] == null || time - times[index - 1] > MAX_GAP_MS) runs.push([]);
    runs[runs.length - 1].push([time, value]);
  });
  return runs;
}

/** @param {number[][]} points */
function areaPath(points) {
  return `M${points[0][0]} ${BOTTOM}L${points.join("L")}V${BOTTOM}z`;
}

/** @param {number} pixels */
function round(pixels) {
  return Math.round(pixels * 10) / 10;
}
