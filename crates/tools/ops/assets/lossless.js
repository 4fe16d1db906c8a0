// The in-sync set and the witnesses of each shard in lossless mode, and why its replies wait.

import { h } from "./dom.js";
import * as format from "./format.js";
import { heading, scrollArea, status, swatch } from "./widgets.js";

/** @typedef {import("./topology.js").Shard} Shard */
/** @typedef {import("./types.js").Lossless} Lossless */

/** @type {Record<string, [import("./widgets.js").Level, string]>} */
const STATES = {
  off: ["warning", "Off"],
  ok: ["ok", "OK"],
  degraded: ["warning", "Degraded"],
  blocked: ["critical", "Blocked"],
  lost: ["critical", "Lost"],
  unguarded: ["critical", "Unguarded"],
};

/** @param {Shard[]} shards */
export function losslessView(shards) {
  const shown = shards.filter((shard) => shard.lossless || shard.slotCount > 0);
  const count = shown.filter((shard) => shard.lossless).length;
  const header = (/** @type {string} */ name) => h("th", { scope: "col" }, name);
  return [
    heading("Lossless mode", `on in ${count} of ${format.plural(shown.length, "shard")}`),
    scrollArea("Lossless mode", h("table", {},
      h("thead", {}, h("tr", {},
        ["Shard", "State", "In-sync set", "Out of sync", "Witnesses"].map(header),
        ["Oldest held reply", "Uncommitted"].map((name) =>
          h("th", { scope: "col", class: "number" }, name)))),
      shown.map(shardView))),
  ];
}

/** @param {Shard} shard */
function shardView({ name, color, lossless }) {
  const [level, label] = STATES[lossless?.state ?? "off"];
  const reason = lossless?.reason;
  return h("tbody", { key: name },
    h("tr", {},
      h("th", { scope: "rowgroup", rowspan: reason ? 2 : 1 },
        h("div", { class: "shard", title: name }, swatch(color), name)),
      h("td", { rowspan: reason ? 2 : 1 }, status(level, label)),
      lossless
        ? cellsView(lossless)
        : h("td", { colspan: 5, class: "note" }, "Replication is asynchronous.")),
    reason && h("tr", {}, h("td", { colspan: 5, class: `reason ${level}` }, reason)));
}

/** @param {Lossless} lossless */
function cellsView({ in_sync, out_of_sync, witnesses, wait_ms, uncommitted_bytes }) {
  const witnessViews = witnesses.map(({ address, state }) =>
    state === "ok" ? status("ok", address) : status("critical", `${address} ${state}`));
  return [
    listView(in_sync),
    listView(out_of_sync.map((address) => status("warning", address))),
    listView(witnessViews),
    h("td", { class: "number" }, format.milliseconds(wait_ms)),
    h("td", { class: "number" }, format.bytes(uncommitted_bytes)),
  ];
}

/** @param {import("./dom.js").Content[]} items */
function listView(items) {
  if (items.length === 0) return h("td", { class: "note" }, format.UNKNOWN);
  return h("td", {}, h("ul", {}, items.map((item) => h("li", {}, item))));
}
