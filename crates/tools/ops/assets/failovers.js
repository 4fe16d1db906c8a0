// The failover timeline.

import { h } from "./dom.js";
import * as format from "./format.js";
import { emptyState, heading, icon, scrollArea } from "./widgets.js";

/** @typedef {import("./types.js").Failover} Failover */

/** The causes that mean an operator or a Sentinel asked for the promotion. */
const REQUESTED = new Set(["manual", "force", "takeover", "replicaof", "lossless-takeover"]);

/** @param {import("./types.js").State} state */
export function failoversView({ failovers, time }) {
  if (failovers.length === 0) return [heading("Failovers"), emptyState("No failovers recorded.")];
  const entries = failovers.map((failover) => failoverView(failover, time));
  const age = format.seconds((time - failovers[0].time) / 1000);
  const key = h("span", { class: "marker-key" }, h("span", { class: "marker" }), "in the charts");
  return [
    heading("Failovers", `latest ${age} ago`, key),
    scrollArea("Failovers", h("ol", { class: "entries timeline" }, entries)),
  ];
}

/**
 * @param {Failover} failover
 * @param {number} now
 */
function failoverView(failover, now) {
  const { time, shard, cause, votes, quorum, downtime_ms, discarded_bytes, epoch } = failover;
  const { old_primary: from, new_primary: to } = failover;
  const bound = failover.discarded_is_minimum ? "at least " : "";
  const discarded = known(discarded_bytes, (bytes) => bound + format.bytes(bytes));
  const level = !to ? "critical" : REQUESTED.has(cause ?? "") ? "info" : "warning";
  const title = to ? `${from ?? "Unknown primary"} → ${to}` : `Aborted: ${from ?? shard}`;
  const quorumNote = quorum == null ? "" : ` (quorum ${quorum})`;
  return h("li", { key: `${time} ${from}` },
    icon(level),
    h("div", {},
      h("p", { class: "title" },
        h("strong", {}, title),
        h("time", { class: "note" }, format.timestamp(time, now))),
      h("p", { class: "note" }, failover.explanation),
      h("dl", { class: "facts" },
        fact("Shard", shard),
        fact("Cause", cause),
        fact("Votes", votes == null ? null : `${votes}${quorumNote}`),
        fact("Epoch", epoch == null ? null : String(epoch)),
        to && fact("Downtime", known(downtime_ms, format.milliseconds)),
        to && (failover.lossless
          ? fact("Acknowledged writes lost", "none")
          : fact("Discarded", discarded, Boolean(discarded_bytes))))));
}

/**
 * @param {?number} value
 * @param {(value: number) => string} formatValue
 */
function known(value, formatValue) {
  return value == null ? "unknown" : formatValue(value);
}

/**
 * @param {string} name
 * @param {?string} value
 */
function fact(name, value, isCritical = false) {
  return value && h("div", { key: name },
    h("dt", {}, name),
    h("dd", { class: isCritical && "critical" }, value));
}
