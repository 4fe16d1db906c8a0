// One card per host with its nodes, which shows what the loss of that host would take down.

import { groupBy, h } from "./dom.js";
import { plural } from "./format.js";
import { icon, roleBadge, scrollArea, status, swatch } from "./widgets.js";

/** @typedef {import("./topology.js").Member} Member */

const ROLE_ORDER = ["primary", "replica", "sentinel", null];
const hostOrder = new Intl.Collator("en", { numeric: true });

/** @param {Member[]} members */
export function hostsView(members) {
  if (members.length === 0) return null;
  const hosts = [...groupBy(members, (member) => member.host)];
  hosts.sort(([a], [b]) => hostOrder.compare(a, b));
  return scrollArea("Hosts", h("ul", { class: "hosts" }, hosts.map(hostView)));
}

/** @param {[string, Member[]]} group */
function hostView([host, members]) {
  const isDown = members.every((member) => member.error);
  const rank = (/** @type {Member} */ member) => ROLE_ORDER.indexOf(member.role);
  members.sort((a, b) => rank(a) - rank(b));
  return h("li", { key: host, class: isDown ? "host down" : "host" },
    h("header", {},
      h("h3", {}, host),
      h("span", { class: "note" }, plural(members.length, "node"))),
    h("ul", {}, members.map(memberView)));
}

/** @param {Member} member */
function memberView(member) {
  const { address, role, shard, error } = member;
  return h("li", { key: address, class: error && "down", title: error },
    h("span", { class: "port" }, address.slice(address.lastIndexOf(":"))),
    roleBadge(role),
    h("span", { class: "shard", title: shard?.name }, shard && [swatch(shard.color), shard.name]),
    statusView(member));
}

/** @param {Member} member */
function statusView({ status: { level, label }, sharesHost }) {
  if (level !== "ok") return status(level, label);
  if (sharesHost) {
    const title = "This replica is on the host of its primary";
    return h("span", { title }, status("warning", "Same host"));
  }
  return h("span", { role: "img", "aria-label": label, title: label }, icon(level));
}
