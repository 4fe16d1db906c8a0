// The overall health and the headline numbers.

import { h } from "./dom.js";
import * as format from "./format.js";
import { SLOTS } from "./topology.js";
import { icon } from "./widgets.js";

/** @typedef {import("./types.js").State} State */
/** @typedef {import("./topology.js").Topology} Topology */
/** @typedef {import("./topology.js").Member} Member */
/** @typedef {{level: import("./widgets.js").Level, title: string, detail: string}} Health */

/**
 * The most serious condition of the deployment.
 * @param {State} state
 * @param {Topology} topology
 * @param {boolean} isCurrent False if the connection to the dashboard is lost.
 * @returns {Health}
 */
export function assessHealth(state, topology, isCurrent) {
  if (!isCurrent) return { level: "info", title: "Unknown", detail: "The data is out of date" };
  if (state.error) return { level: "critical", title: "Unreachable", detail: state.error };
  const { members } = topology;
  if (members.length === 0) return { level: "info", title: "Connecting", detail: state.seed };
  const outage = describeOutage(state, topology);
  if (outage) return { level: "critical", title: "Outage", detail: outage };

  const unreachable = members.filter((member) => member.error).length;
  const behind = members.filter((member) => member.status.level === "warning").length;
  const problems = [
    unreachable > 0 && `${format.plural(unreachable, "node")} unreachable`,
    behind > 0 && `${format.plural(behind, "replica")} not in sync`,
  ].filter(Boolean);
  if (problems.length) return { level: "warning", title: "Degraded", detail: problems.join(", ") };

  const critical = state.risks.filter((risk) => risk.severity === "critical").length;
  if (critical > 0) {
    const detail = `All nodes online, ${format.plural(critical, "critical risk")}`;
    return { level: "warning", title: "At risk", detail };
  }
  const warnings = state.risks.length ? `, ${format.plural(state.risks.length, "warning")}` : "";
  return { level: "ok", title: "Healthy", detail: `All nodes online${warnings}` };
}

/**
 * @param {Health} health
 * @param {Topology} topology
 */
export function summaryView(health, { shards, members }) {
  const online = members.filter((member) => !member.error);
  const servers = online.filter((member) => member.role !== "sentinel");
  const primaries = servers.filter((member) => member.role === "primary");
  // In a cluster, a failed or new primary forms a shard that has no slots.
  const shardCount = shards.filter((shard) => shard.slotCount > 0 || shard.lossless).length ||
    shards.length;
  const hosts = new Set(members.map((member) => member.host)).size;
  const hasLimit = servers.length > 0 && servers.every((member) => member.maxmemory);
  const limit = hasLimit ? `of ${format.bytes(total(servers, "maxmemory"))}` : "on all nodes";
  return [
    h("div", { class: `health ${health.level}` },
      icon(health.level),
      h("div", { role: "status" }, h("strong", {}, health.title), h("p", {}, health.detail))),
    members.length > 0 && h("dl", {},
      metric("Nodes online", `${online.length} / ${members.length}`,
        `on ${format.plural(hosts, "host")}`),
      metric("Keys", format.compact(total(primaries, "keys")),
        `in ${format.plural(shardCount, "shard")}`),
      metric("Throughput", format.compact(total(primaries, "ops_per_sec")), "ops/s"),
      metric("Memory", format.bytes(total(servers, "used_memory")), limit),
      metric("Clients", format.count(total(servers, "clients")), "connected")),
  ];
}

/**
 * @param {State} state
 * @param {Topology} topology
 */
function describeOutage(state, { shards }) {
  const isStopped = (/** @type {string} */ name) => ["blocked", "lost"].includes(name);
  const stopped = shards.filter((shard) => isStopped(shard.lossless?.state ?? "")).length;
  if (stopped > 0) return `${format.plural(stopped, "shard")} without enough copies or witnesses`;
  const served = shards.filter((shard) => shard.isServed);
  const rejects = shards.some(({ isServed, primary, slotCount }) => {
    return !isServed && primary && !primary.error && (slotCount > 0 || state.kind !== "cluster");
  });
  const problem = rejects ? "not served" : "without a reachable primary";
  if (state.kind === "cluster") {
    const missing = served.reduce((rest, shard) => rest - shard.slotCount, SLOTS);
    return missing > 0 && `${format.plural(missing, "slot")} ${problem}`;
  }
  const missing = shards.length - served.length;
  return missing > 0 && `${format.plural(missing, "shard")} ${problem}`;
}

/**
 * @param {Member[]} members
 * @param {"keys" | "ops_per_sec" | "used_memory" | "maxmemory" | "clients"} field
 */
function total(members, field) {
  const known = members.flatMap((member) => member[field] ?? []);
  return known.length ? known.reduce((sum, value) => sum + value) : null;
}

/**
 * @param {string} name
 * @param {string} value
 * @param {string} note
 */
function metric(name, value, note) {
  return h("div", {},
    h("dt", {}, name),
    h("dd", {}, h("strong", {}, value), " ", h("span", { class: "note" }, note)));
}
