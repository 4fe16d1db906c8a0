// Joins the shards and nodes of a state, and derives the status of each.

/** @typedef {import("./types.js").State} State */
/** @typedef {import("./widgets.js").Level} Level */

/**
 * @typedef {object} Shard
 * @property {string} name
 * @property {[number, number][]} slots
 * @property {number} slotCount
 * @property {string} color A CSS value.
 * @property {Member[]} members The primary first.
 * @property {?Member} primary
 * @property {boolean} isServed Whether its primary is reachable and accepts commands.
 * @property {?import("./types.js").Lossless} lossless
 */

/**
 * @typedef {object} Placement
 * @property {string} host
 * @property {?Shard} shard
 * @property {{level: Level, label: string}} status
 * @property {boolean} sharesHost Whether it is a replica on the host of its primary.
 */

/** @typedef {import("./types.js").Node & Placement} Member */
/** @typedef {{shards: Shard[], members: Member[]}} Topology */

export const SLOTS = 16384;

/** The number of `--shard-N` colours in style.css. */
const COLORS = 8;
/** A primary that has just joined a cluster, or has been replaced in a failover. */
const EMPTY_SHARD = { name: "No slots", color: "var(--control-border)" };

/**
 * Colour numbers by address. Names and order change in a reshard, but a shard keeps its colour.
 * @type {Map<string, number>}
 */
let colorNumbers = new Map();

/**
 * @param {State} state
 * @returns {Topology} Members are ordered by shard; those without one come last.
 */
export function buildTopology(state) {
  const byAddress = new Map(state.nodes.map((node) => [node.address, toMember(node)]));
  const colors = assignColors(state.shards);
  const shards = state.shards.map(({ name, slots, nodes, served, lossless }, index) => {
    const members = nodes.flatMap((address) => byAddress.get(address) ?? []);
    const primary = members[0] && members[0].role !== "replica" ? members[0] : null;
    const slotCount = slots.reduce((sum, [first, last]) => sum + last - first + 1, 0);
    const isEmpty = state.kind === "cluster" && slotCount === 0;
    const label = isEmpty ? EMPTY_SHARD : { name, color: colors[index] };
    const shard = { ...label, slots, slotCount, members, primary, isServed: served, lossless };
    for (const member of members) {
      member.shard = shard;
      member.sharesHost = member !== primary && member.host === primary?.host;
    }
    return shard;
  });
  const members = new Set([...shards.flatMap((shard) => shard.members), ...byAddress.values()]);
  return { shards, members: [...members] };
}

/**
 * The members that contain every word of `query`.
 * @param {Member[]} members
 * @param {string} query
 * @param {boolean} onlyProblems
 */
export function filterMembers(members, query, onlyProblems) {
  const words = query.toLowerCase().split(/\s+/);
  return members.filter(({ address, host, role, shard, id, server, status, sharesHost }) => {
    if (onlyProblems && status.level === "ok" && !sharesHost) return false;
    const text = [address, host, role, shard?.name, server, status.label].join(" ").toLowerCase();
    // A port number occurs by chance in the middle of many IDs.
    return words.every((word) => text.includes(word) || (word.length > 5 && id?.startsWith(word)));
  });
}

/**
 * @param {import("./types.js").Node} node
 * @returns {Member}
 */
function toMember(node) {
  const host = node.host ?? node.address.replace(/:\d+$/, "");
  return { ...node, host, shard: null, status: statusOf(node), sharesHost: false };
}

/**
 * @param {import("./types.js").Node} node
 * @returns {Placement["status"]}
 */
function statusOf({ error, role, link, in_sync }) {
  if (error) return { level: "critical", label: "Unreachable" };
  if (role === "replica" && link === "down") return { level: "warning", label: "Link down" };
  if (role === "replica" && link === "syncing") return { level: "warning", label: "Syncing" };
  if (role === "replica" && in_sync === false) return { level: "warning", label: "Out of sync" };
  return { level: "ok", label: "Online" };
}

/** @param {import("./types.js").Shard[]} shards */
function assignColors(shards) {
  const taken = new Set();
  const kept = shards.map(({ nodes }) => {
    const known = nodes.map((address) => colorNumbers.get(address));
    const number = known.find((number) => number !== undefined && !taken.has(number));
    taken.add(number);
    return number;
  });
  colorNumbers = new Map();
  let free = 0;
  return shards.map(({ nodes }, index) => {
    while (taken.has(free)) free += 1;
    const number = kept[index] ?? free;
    taken.add(number);
    for (const address of nodes) colorNumbers.set(address, number);
    return `var(--shard-${number % COLORS})`;
  });
}
