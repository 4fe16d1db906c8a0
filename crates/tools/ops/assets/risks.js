// The risks that `holdfast doctor` reports, with their remedies.

import { groupBy, h } from "./dom.js";
import { plural } from "./format.js";
import { emptyState, heading, icon, scrollArea } from "./widgets.js";

/** @typedef {import("./types.js").Risk} Risk */

/** @param {import("./types.js").State} state */
export function risksView({ risks, error }) {
  if (risks.length === 0) {
    const text = error ? "No node is reachable." : [icon("ok"), "No risks found."];
    return [heading("Risks"), emptyState(text)];
  }
  const critical = risks.filter((risk) => risk.severity === "critical").length;
  const warnings = risks.length - critical;
  const counts = [critical && `${critical} critical`, warnings && plural(warnings, "warning")];
  // One check can report every shard, which would bury the other checks.
  const groups = groupBy(risks, (risk) => `${risk.severity} ${risk.check}`);
  return [
    heading("Risks", counts.filter(Boolean).join(", ")),
    scrollArea("Risks", h("ul", { class: "entries" }, [...groups].map(groupView))),
  ];
}

/** @param {[string, Risk[]]} group */
function groupView([key, [first, ...others]]) {
  const severity = first.severity === "critical" ? "Critical" : "Warning";
  return h("li", { key },
    icon(first.severity),
    h("div", {},
      h("p", {}, h("strong", { class: first.severity }, `${severity}: `), first.message),
      remedyView(first),
      others.length > 0 && h("details", {},
        h("summary", {}, `${others.length} more of this kind`),
        others.map((risk) => [
          h("p", {}, risk.message),
          risk.remedy !== first.remedy && remedyView(risk),
        ]))));
}

/** @param {Risk} risk */
function remedyView({ remedy }) {
  return h("p", { class: "note" }, h("b", {}, "Remedy: "), remedy);
}
