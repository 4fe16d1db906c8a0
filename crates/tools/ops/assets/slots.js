// The slot map of a cluster, and the migrations in progress.

import { groupBy, h } from "./dom.js";
import { count, plural } from "./format.js";
import { SLOTS } from "./topology.js";
import { heading, status, swatch } from "./widgets.js";

/** @typedef {import("./topology.js").Shard} Shard */
/** @typedef {import("./types.js").State["migrations"]} Migrations */

const TICKS = [0, 4096, 8192, 12288, SLOTS - 1];
/** With more shards the legend would outgrow the map. The node table has the same numbers. */
const MAX_LEGEND_SHARDS = 12;
const MAX_LISTED_RANGES = 8;

/**
 * @param {Shard[]} shards
 * @param {Migrations} migrations
 */
export function slotsView(shards, migrations) {
  const served = shards.filter((shard) => shard.isServed);
  const servedCount = served.reduce((sum, shard) => sum + shard.slotCount, 0);
  const unassigned = shards.reduce((rest, shard) => rest - shard.slotCount, SLOTS);
  const note = `${count(servedCount)} of ${count(SLOTS)} served`;
  const viewBox = `0 0 ${SLOTS} 1`;
  const listed = shards.filter((shard) => {
    return shard.slotCount > 0 && (shards.length <= MAX_LEGEND_SHARDS || !shard.isServed);
  });
  return [
    heading("Slots", servedCount < SLOTS ? status("critical", note) : note),
    h("div", { class: servedCount < SLOTS ? "slot-map incomplete" : "slot-map" },
      h("svg", { viewBox, preserveAspectRatio: "none", role: "img", "aria-label": "Slot map" },
        shards.map(rangesView)),
      migrations.map(({ slot }) =>
        h("span", { class: "marker", style: { left: `${(100 * (slot + 0.5)) / SLOTS}%` } }))),
    h("div", { class: "slot-axis note" }, TICKS.map((slot) => h("span", {}, String(slot)))),
    h("ul", { class: "legend" },
      listed.map(legendView),
      unassigned > 0 && h("li", { key: "unassigned" },
        h("span", { class: "swatch unserved" }),
        status("critical", `${plural(unassigned, "slot")} unassigned`)),
      [...groupBy(migrations, routeOf)].map(migrationView)),
  ];
}

/**
 * One path for all ranges, of which a fragmented cluster has thousands. The hatched background
 * shows through where slots are not served.
 * @param {Shard} shard
 */
function rangesView(shard) {
  // The upper and lower borders lie outside the map.
  const d = shard.slots.map(([first, last]) => `M${first} -1H${last + 1}V2H${first}z`).join("");
  const fill = shard.isServed ? shard.color : "transparent";
  const title = `${owner(shard)}: ${plural(shard.slotCount, "slot")} (${shard.name})`;
  // Borders would cover ranges that are narrower than a pixel.
  const hasBorders = shard.slotCount / shard.slots.length > 64;
  return h("path", { d, class: hasBorders && "bordered", style: { fill } }, h("title", {}, title));
}

/** @param {Shard} shard */
function legendView(shard) {
  const isDown = !shard.isServed;
  const problem = shard.primary && !shard.primary.error ? "Rejects commands" : "Unreachable";
  return h("li", { key: owner(shard) },
    isDown ? h("span", { class: "swatch unserved" }) : swatch(shard.color),
    `${owner(shard)} `,
    h("span", { class: "note" }, plural(shard.slotCount, "slot")),
    isDown && status("critical", problem));
}

/** @param {[string, Migrations]} group */
function migrationView([route, migrations]) {
  const ranges = toRanges(migrations.map(({ slot }) => slot));
  const more = ranges.length > MAX_LISTED_RANGES ? ", …" : "";
  const listed = ranges.slice(0, MAX_LISTED_RANGES).join(", ") + more;
  return h("li", { key: route, class: "migration" },
    h("span", { class: "marker" }),
    `Migrating ${plural(migrations.length, "slot")} (${listed}): ${route}`);
}

/**
 * @param {number[]} slots
 * @returns {string[]} Such as "7" and "10-25".
 */
function toRanges(slots) {
  const sorted = [...new Set(slots)].sort((a, b) => a - b);
  // Consecutive slots have the same distance from their index.
  const runs = groupBy(sorted.entries(), ([index, slot]) => slot - index).values();
  return [...runs].map((run) => {
    const first = run[0][1];
    return run.length === 1 ? `${first}` : `${first}-${first + run.length - 1}`;
  });
}

/**
 * Only one side may know of an interrupted migration.
 * @param {Migrations[number]} migration
 */
function routeOf({ from, to }) {
  return `${from ?? "unknown node"} → ${to ?? "unknown node"}`;
}

/** @param {Shard} shard */
function owner(shard) {
  return shard.primary?.address ?? shard.name;
}
