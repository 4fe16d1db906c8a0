// The actions: their form fields, and the request that a completed form becomes.

import { h } from "./dom.js";
import { plural } from "./format.js";
import { SLOTS } from "./topology.js";

/** @typedef {import("./topology.js").Topology} Topology */
/** @typedef {import("./topology.js").Member} Member */
/** @typedef {import("./types.js").State["kind"]} Kind */

/**
 * @typedef {object} Action
 * @property {string} title
 * @property {boolean} needsCluster
 * @property {(kind: Kind) => string} description
 * @property {(topology: Topology) => import("./dom.js").Content} fields
 * @property {(form: FormData) => object} request
 */

/** @type {Action[]} */
export const ACTIONS = [
  {
    title: "Fail over",
    needsCluster: false,
    description: (kind) =>
      kind === "sentinel"
        ? "Asks the Sentinels to fail over the group of this replica. They may promote another one."
        : "Promotes a replica. Its primary becomes a replica.",
    fields: ({ members }) => {
      const replicas = members.filter((member) => member.role === "replica" && !member.error);
      return nodeField("Replica", "node", replicas);
    },
    request: (form) => ({ action: "failover", node: form.get("node") }),
  },
  {
    title: "Add node",
    needsCluster: true,
    description: () => "Adds a running, empty server that has cluster-enabled yes.",
    fields: (topology) => [
      field("Address", h("input", {
        name: "node",
        required: true,
        placeholder: "host:port",
        pattern: "\\s*\\S+:\\d+\\s*",
        title: "host:port",
        autocomplete: "off",
      })),
      field("Role", h("select", { name: "replica_of" },
        h("option", { value: "" }, "Primary without slots"),
        primaries(topology).map(({ address }) =>
          h("option", { value: address }, `Replica of ${address}`)))),
    ],
    request: (form) => ({
      action: "add-node",
      node: String(form.get("node")).trim(),
      replica_of: form.get("replica_of") || null,
    }),
  },
  {
    title: "Remove node",
    needsCluster: true,
    description: () => "Removes a node from the cluster.",
    fields: ({ members }) => [
      nodeField("Node", "node", members),
      h("label", {},
        h("input", { name: "drain", type: "checkbox" }),
        "First move its slots to the other primaries"),
    ],
    request: (form) => ({
      action: "remove-node",
      node: form.get("node"),
      drain: form.has("drain"),
    }),
  },
  {
    title: "Move slots",
    needsCluster: true,
    description: () => "Migrates slots and their keys from one primary to another.",
    fields: (topology) => [
      nodeField("Source", "from", primaries(topology).filter(({ shard }) => shard?.slotCount)),
      nodeField("Target", "to", primaries(topology)),
      field("Number of slots",
        h("input", { name: "count", type: "number", required: true, min: 1, max: SLOTS })),
    ],
    request: (form) => ({
      action: "move-slots",
      from: form.get("from"),
      to: form.get("to"),
      count: Number(form.get("count")),
    }),
  },
  {
    title: "Rebalance",
    needsCluster: true,
    description: () => "Migrates slots until all primaries have about the same number.",
    fields: () =>
      h("label", {},
        h("input", { name: "use_empty", type: "checkbox", checked: true }),
        "Include primaries without slots"),
    request: (form) => ({ action: "rebalance", use_empty: form.has("use_empty") }),
  },
];

/** @param {Topology} topology */
function primaries({ members }) {
  return members.filter((member) => member.role === "primary" && !member.error);
}

/**
 * Nothing is preselected, so that the user always chooses the node.
 * @param {string} label
 * @param {string} name
 * @param {Member[]} members
 */
function nodeField(label, name, members) {
  return field(label, h("select", { name, required: true },
    h("option", { value: "" }, members.length ? "Select a node" : "None is available"),
    members.map((member) => h("option", { value: member.address }, describe(member)))));
}

/** @param {Member} member */
function describe({ address, role, primary, shard, error }) {
  const notes = [
    role === "replica" && primary ? `replica of ${primary}` : role,
    role === "primary" && plural(shard?.slotCount ?? 0, "slot"),
    error && "unreachable",
  ];
  return `${address} (${notes.filter(Boolean).join(", ")})`;
}

/**
 * @param {string} label
 * @param {import("./dom.js").View} control
 */
function field(label, control) {
  return h("label", { class: "field" }, label, control);
}
