// The merged slow logs of all nodes.

import { h } from "./dom.js";
import * as format from "./format.js";
import { emptyState, heading, scrollArea } from "./widgets.js";

/** @param {import("./types.js").State} state */
export function slowlogView({ slowlog, time, error }) {
  if (slowlog.length === 0) {
    const directive = h("code", {}, "slowlog-log-slower-than");
    const text = error ? "No node is reachable." : ["No command has exceeded ", directive, "."];
    return [heading("Slow log"), emptyState(text)];
  }
  const headers = ["Time", "Duration", "Node", "Client", "Command"].map((name) =>
    h("th", { scope: "col", class: name === "Duration" && "number" }, name));
  return [
    heading("Slow log", "the newest 50 entries, and at most 20 of each node"),
    scrollArea("Slow log", h("table", {},
      h("thead", {}, h("tr", {}, headers)),
      h("tbody", {}, slowlog.map((entry) => entryView(entry, time))))),
  ];
}

/**
 * @param {import("./types.js").SlowCommand} entry
 * @param {number} now
 */
function entryView({ node, time, duration_us, client, command }, now) {
  return h("tr", { key: `${node} ${time} ${duration_us}` },
    h("td", { class: "note" }, format.timestamp(time, now)),
    h("td", { class: "number" }, format.microseconds(duration_us)),
    h("td", {}, node),
    h("td", {}, h("div", { class: "client", title: client }, client || format.UNKNOWN)),
    h("td", { class: "command" }, h("code", {}, format.command(command))));
}
