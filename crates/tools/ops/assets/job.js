// The running or most recent job, with its progress and output.

import { byId, h, render } from "./dom.js";
import { count } from "./format.js";
import { status } from "./widgets.js";

/** @typedef {import("./types.js").Job} Job */

const STATUSES = {
  running: status("info", "Running"),
  done: status("ok", "Done"),
  failed: status("critical", "Failed"),
};

const section = byId("job");

/** @type {?number} */
let dismissedId = null;

/** @param {?Job} job */
export function renderJob(job) {
  // IDs repeat after the dashboard process restarts.
  if (!job || job.state === "running") dismissedId = null;
  section.hidden = !job || job.id === dismissedId;
  // The output scrolls with new lines, unless the user has scrolled up.
  const before = section.querySelector("pre");
  const isAtEnd = !before || before.scrollHeight - before.scrollTop - before.clientHeight < 4;
  render(section, job && jobView(job));
  const output = section.querySelector("pre");
  if (output && (isAtEnd || output !== before)) output.scrollTop = output.scrollHeight;
}

/** Scrolls to the job and moves the focus there. */
export function revealJob() {
  section.focus();
}

/** @param {Job} job */
function jobView(job) {
  const { id, title, state, done, total, lines } = job;
  const dismiss = () => {
    dismissedId = id;
    section.hidden = true;
  };
  return [
    h("header", {},
      h("h2", {}, title),
      h("span", { role: "status" }, STATUSES[state]),
      h("span", { class: "note" }, total > 0 && `${count(done)} of ${count(total)}`),
      state !== "running" && h("button", { onclick: dismiss }, "Dismiss")),
    h("progress", { class: state, "aria-label": "Progress", value: progress(job) }),
    lines.length > 0 && h("pre", { key: id, class: "output", tabindex: 0 },
      lines.map((line) => h("span", { key: line }, `${line}\n`))),
  ];
}

/**
 * @param {Job} job
 * @returns {?number} From 0 to 1, or null for a bar that only shows activity.
 */
function progress({ state, done, total }) {
  if (state === "done") return 1;
  if (total > 0) return done / total;
  return state === "running" ? null : 0;
}
