// The hottest and largest keys and slots, which are measured on request.

import { measureKeys } from "./api.js";
import { byId, h, render } from "./dom.js";
import * as format from "./format.js";
import { emptyState, scrollArea } from "./widgets.js";

/** @type {?(import("./types.js").Rankings | Error)} */
let result = null;
let isMeasuring = false;

export function renderKeys() {
  const button = h("button", { type: "button", disabled: isMeasuring, onclick: measure },
    isMeasuring ? "Measuring…" : "Measure");
  const header = h("header", {}, h("h2", {}, "Hottest and largest keys"),
    h("div", { class: "filter" }, button));
  render(byId("keys"), header, resultView());
}

async function measure() {
  isMeasuring = true;
  renderKeys();
  result = await measureKeys().catch((/** @type {Error} */ error) => error);
  isMeasuring = false;
  renderKeys();
}

function resultView() {
  if (!result) return emptyState("Measuring takes up to 12 s, and adds load to the primaries.");
  if (result instanceof Error) return emptyState(result.message);
  const tables = [
    tableView("Hottest keys", "CPU", result.hottest_keys),
    tableView("Largest keys", "Memory", result.largest_keys),
    tableView("Hottest slots", "CPU", result.hottest_slots),
    tableView("Largest slots", "Memory", result.largest_slots),
  ];
  return [
    tables.some(Boolean) ? h("div", { class: "columns" }, tables) : emptyState("No keys."),
    result.omissions.map((text) => emptyState(text)),
  ];
}

/**
 * @param {string} title
 * @param {string} unit
 * @param {import("./types.js").Ranked[]} ranking
 */
function tableView(title, unit, ranking) {
  const headers = [title, "Node", unit].map((name) =>
    h("th", { scope: "col", class: name === unit && "number" }, name));
  return ranking.length > 0 && scrollArea(title, h("table", {},
    h("thead", {}, h("tr", {}, headers)),
    h("tbody", {}, ranking.map(rowView))));
}

/** @param {import("./types.js").Ranked} entry */
function rowView({ key, slot, database, node, us_per_sec, bytes }) {
  const share = `${((us_per_sec ?? 0) / 10000).toFixed(2)}%`;
  return h("tr", {},
    h("td", { class: "key-name" }, h("code", {}, key ?? String(slot)),
      database ? ` (database ${database})` : null),
    h("td", {}, node),
    h("td", { class: "number" }, bytes === undefined ? share : format.bytes(bytes)));
}
