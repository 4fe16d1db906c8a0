// The table of nodes and their metrics, grouped by shard.

import { groupBy, h } from "./dom.js";
import * as format from "./format.js";
import { roleBadge, scrollArea, status, swatch } from "./widgets.js";

/** @typedef {import("./topology.js").Member} Member */
/** @typedef {import("./topology.js").Shard} Shard */

/** @type {[string, (member: Member) => import("./dom.js").Content][]} */
const METRICS = [
  ["Lag", (member) => member.role === "replica" && format.bytes(member.lag_bytes)],
  ["Keys", (member) => member.role !== "sentinel" && format.count(member.keys)],
  ["Memory", memoryView],
  ["Ops/s", (member) => format.count(member.ops_per_sec)],
  ["Clients", (member) => format.count(member.clients)],
  ["PING", (member) => format.microseconds(member.ping_us)],
  ["Uptime", (member) => format.seconds(member.uptime_s)],
];

/** @param {Member[]} members */
export function nodesView(members) {
  const header = (/** @type {string} */ name) => h("th", { scope: "col" }, name);
  return scrollArea("Nodes", h("table", {},
    h("thead", {}, h("tr", {},
      ["Shard", "Node", "Role", "Status"].map(header),
      METRICS.map(([name]) => h("th", { scope: "col", class: "number" }, name)),
      header("Server"))),
    [...groupBy(members, (member) => member.shard)].map(shardView)));
}

/** @param {[?Shard, Member[]]} group */
function shardView([shard, members]) {
  const isSentinels = members.every((member) => member.role === "sentinel");
  const name = shard?.name ?? (isSentinels ? "Sentinels" : "No shard");
  const title = h("th", { scope: "rowgroup", rowspan: members.length },
    h("div", { class: "shard", title: name }, shard && swatch(shard.color), name),
    shard && shard.slotCount > 0 && members.length > 1 &&
      h("div", { class: "note" }, format.plural(shard.slotCount, "slot")));
  // The name of a shard changes with its slots, and its primary in a failover.
  const key = shard?.members.map((member) => member.address).sort()[0];
  return h("tbody", { key }, members.map((member, index) =>
    h("tr", { key: member.address, class: member.error && "down" },
      index === 0 && title,
      cellsView(member))));
}

/** @param {Member} member */
function cellsView(member) {
  return [
    h("td", { title: member.id && `ID ${member.id}` }, member.address),
    h("td", {}, roleBadge(member.role)),
    h("td", {}, status(member.status.level, member.status.label)),
    member.error
      ? h("td", { colspan: METRICS.length + 1, class: "reason" }, member.error)
      : [
        METRICS.map(([, view]) => h("td", { class: "number" }, view(member))),
        h("td", { class: "note" }, member.server ?? format.UNKNOWN),
      ],
  ];
}

/** @param {Member} member */
function memoryView({ used_memory: used, maxmemory: limit }) {
  if (used == null || !limit) return format.bytes(used);
  const title = `maxmemory is ${format.bytes(limit)}`;
  const percent = Math.round((100 * used) / limit);
  return [format.bytes(used), h("span", { class: "note", title }, ` (${percent}%)`)];
}
