// Axes for the charts: a range with round ticks.

/**
 * @typedef {object} Scale
 * @property {number[]} ticks
 * @property {(value: number) => number} fraction The position of a value, from 0 to 1.
 */

/**
 * From zero to at least `max`, with ticks that are round in multiples of `base`.
 * @param {number} max
 * @param {1000 | 1024} base
 * @returns {Scale}
 */
export function linearScale(max, base) {
  const least = Math.max(max / 3, 1);
  const unit = base ** Math.floor(Math.log(least) / Math.log(base));
  const steps = [1, 2, 5, 10, 20, 50, 100, 200, base / 2, base].map((step) => step * unit);
  const step = steps.find((step) => step >= least) ?? least;
  const intervals = Math.max(Math.ceil(max / step), 1);
  const ticks = Array.from({ length: intervals + 1 }, (_, index) => index * step);
  return { ticks, fraction: (value) => value / (intervals * step) };
}

/**
 * The powers of ten around `values`. Zero is drawn at the bottom.
 * @param {number[]} values
 * @returns {Scale}
 */
export function logScale(values) {
  const exponents = values.filter((value) => value > 0).map(Math.log10);
  const low = Math.max(Math.floor(Math.min(1, ...exponents)), -1);
  const decades = Math.ceil(Math.max(2, ...exponents)) - low;
  const stride = Math.ceil(decades / 5);
  const intervals = Math.ceil(decades / stride);
  const ticks = Array.from({ length: intervals + 1 }, (_, index) => 10 ** (low + index * stride));
  const fraction = (/** @type {number} */ value) => {
    return Math.max(Math.log10(value) - low, 0) / (intervals * stride);
  };
  return { ticks, fraction };
}

/**
 * @param {number} start
 * @param {number} end
 * @param {number} maxTicks
 * @param {number} unit Ticks are multiples of it.
 * @returns {Scale}
 */
export function timeScale(start, end, maxTicks, unit) {
  const step = unit * Math.ceil((end - start) / Math.max(maxTicks, 1) / unit);
  const ticks = [];
  for (let time = Math.ceil(start / step) * step; time <= end; time += step) ticks.push(time);
  return { ticks, fraction: (time) => (time - start) / (end - start) };
}
