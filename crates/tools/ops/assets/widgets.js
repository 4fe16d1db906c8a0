// Small views that several sections share.

import { h } from "./dom.js";

/** @typedef {import("./dom.js").Content} Content */
/** @typedef {"ok" | "warning" | "critical" | "info"} Level */

const CIRCLE = "M8 1a7 7 0 1 0 0 14A7 7 0 0 0 8 1z";

/** An outline and a symbol for each level, so that colour is never the only difference. */
const ICONS = {
  ok: [CIRCLE, "M5 8.2l2 2 4-4.2"],
  warning: ["M8 1.5l7 12.8H1z", "M8 6v3.4M8 12v.1"],
  critical: ["M5.1 1h5.8L15 5.1v5.8L10.9 15H5.1L1 10.9V5.1z", "M5.7 5.7l4.6 4.6m0-4.6l-4.6 4.6"],
  info: [CIRCLE, "M8 7.5V11M8 4.9V5"],
};

/** @param {Level} level */
export function icon(level) {
  const [outline, symbol] = ICONS[level];
  return h("svg", { class: `icon ${level}`, viewBox: "0 0 16 16", "aria-hidden": "true" },
    h("path", { d: outline }),
    h("path", { class: "symbol", d: symbol }));
}

/**
 * @param {Level} level
 * @param {string} label
 */
export function status(level, label) {
  return h("span", { class: `status ${level}` }, icon(level), label);
}

/** @param {string} color */
export function swatch(color) {
  return h("span", { class: "swatch", style: { background: color } });
}

/** @param {?string} role */
export function roleBadge(role) {
  return h("span", { class: `role ${role ?? ""}` }, role ?? "unknown");
}

/**
 * @param {string} title
 * @param {...Content} note
 */
export function heading(title, ...note) {
  return h("header", {}, h("h2", {}, title), h("span", { class: "note" }, note));
}

/** @param {...Content} text */
export function emptyState(...text) {
  return h("p", { class: "empty" }, text);
}

/**
 * A container that the keyboard can scroll.
 * @param {string} label
 * @param {...Content} content
 */
export function scrollArea(label, ...content) {
  return h("div", { class: "scroll", tabindex: 0, role: "group", "aria-label": label }, content);
}
