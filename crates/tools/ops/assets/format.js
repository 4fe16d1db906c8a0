// Formats numbers, times and commands. Unknown values become a dash.

export const UNKNOWN = "–";

const integers = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const threeDigits = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });

/** @param {?number} value */
export function count(value) {
  return value == null ? UNKNOWN : integers.format(value);
}

/** @param {?number} value */
export function compact(value) {
  return scaled(value, 1000, ["", "k", "M", "G"]);
}

/** @param {?number} value */
export function bytes(value) {
  return scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB"]);
}

/** @param {?number} value */
export function microseconds(value) {
  return scaled(value, 1000, [" µs", " ms", " s"]);
}

/** @param {?number} value */
export function milliseconds(value) {
  return scaled(value, 1000, [" ms", " s"]);
}

/**
 * A duration in its largest unit.
 * @param {?number} value
 */
export function seconds(value) {
  if (value == null) return UNKNOWN;
  if (value < 60) return `${Math.max(0, Math.floor(value))} s`;
  if (value < 2 * 3600) return `${Math.floor(value / 60)} min`;
  if (value < 2 * 86400) return `${Math.floor(value / 3600)} h`;
  return `${Math.floor(value / 86400)} d`;
}

/**
 * @param {number} value
 * @param {string} noun
 */
export function plural(value, noun) {
  return `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
}

/**
 * The local time of day, as HH:MM:SS.
 * @param {number} time
 */
export function clock(time) {
  return new Date(time).toTimeString().slice(0, 8);
}

/**
 * The local time, with the date unless it is that of `now`.
 * @param {?number} time
 * @param {number} now
 */
export function timestamp(time, now) {
  if (time == null) return UNKNOWN;
  const date = new Date(time);
  if (date.toDateString() === new Date(now).toDateString()) return clock(time);
  const parts = [date.getFullYear(), date.getMonth() + 1, date.getDate()];
  return `${parts.map((part) => String(part).padStart(2, "0")).join("-")} ${clock(time)}`;
}

/**
 * A command line. Arguments are quoted only if their boundaries would be unclear.
 * @param {string[]} words
 */
export function command(words) {
  return words.map((word) => (/^[^\s\p{C}]+$/u.test(word) ? word : quote(word))).join(" ");
}

/**
 * Also escapes invisible characters, some of which reorder the text around them.
 * @param {string} word
 */
function quote(word) {
  const escape = (/** @type {string} */ char) => `\\u{${char.codePointAt(0)?.toString(16)}}`;
  return JSON.stringify(word).replace(/\p{C}/gu, escape);
}

/**
 * @param {?number} value
 * @param {number} base
 * @param {string[]} units
 */
function scaled(value, base, units) {
  if (value == null) return UNKNOWN;
  let unit = 0;
  for (; value >= 999.5 && unit < units.length - 1; unit += 1) value /= base;
  return threeDigits.format(value) + units[unit];
}
