// Polls the state and renders every section from it.

import { openActionDialog } from "./action-dialog.js";
import { Unauthorized, fetchState } from "./api.js";
import { renderCharts } from "./charts.js";
import { clientsView } from "./clients.js";
import { byId, render } from "./dom.js";
import { failoversView } from "./failovers.js";
import { plural } from "./format.js";
import { bannerView, deploymentView, entryView, toolbarView } from "./header.js";
import { hostsView } from "./hosts.js";
import { renderJob, revealJob } from "./job.js";
import { renderKeys } from "./keys.js";
import { losslessView } from "./lossless.js";
import { nodesView } from "./nodes.js";
import { risksView } from "./risks.js";
import { slotsView } from "./slots.js";
import { slowlogView } from "./slowlog.js";
import { assessHealth, summaryView } from "./summary.js";
import { askForToken, takeTokenFromUrl } from "./token.js";
import { buildTopology, filterMembers } from "./topology.js";
import { emptyState } from "./widgets.js";

/** @typedef {import("./types.js").State} State */
/** @typedef {import("./topology.js").Topology} Topology */

const POLL_INTERVAL_MS = 1000;
/** Deployments with more nodes get the compact layout. */
const COMPACT_NODES = 24;

/** @type {?{state: State, topology: Topology}} */
let latest = null;
/**
 * Why the last request for the state failed.
 * @type {?Error}
 */
let failure = null;
let requestCount = 0;

takeTokenFromUrl();
// Opening the printed URL in a tab that already shows the page changes only the fragment.
addEventListener("hashchange", takeTokenFromUrl);
for (const id of ["filter", "only-problems"]) {
  byId(id).addEventListener("input", () => latest && renderTopology(latest.topology));
}
poll();

function poll() {
  refresh().finally(() => setTimeout(poll, POLL_INTERVAL_MS));
}

async function refresh() {
  const request = ++requestCount;
  const result = await fetchState().catch((/** @type {Error} */ error) => error);
  // A later request has overtaken this one.
  if (request !== requestCount) return;
  if (result instanceof Error) {
    if (result instanceof Unauthorized && !(failure instanceof Unauthorized)) enterToken();
    failure = result;
  } else {
    failure = null;
    latest = { state: result, topology: buildTopology(result) };
  }
  render(byId("connection"), failure && bannerView(failure, latest?.state ?? null, enterToken));
  if (latest) renderPage(latest.state, latest.topology);
}

async function enterToken() {
  if (!(await askForToken())) return;
  // If this token is wrong too, the dialog opens again.
  failure = null;
  await refresh();
}

/**
 * @param {State} state
 * @param {Topology} topology
 */
function renderPage(state, topology) {
  const health = assessHealth(state, topology, failure === null);
  const open = (/** @type {import("./actions.js").Action} */ action) => {
    openActionDialog(action, state.kind, topology, () => refresh().then(revealJob));
  };
  document.title = `${health.title} · ${state.overview.title} · Holdfast`;
  document.body.classList.toggle("stale", failure !== null);
  document.body.classList.toggle("compact", state.nodes.length > COMPACT_NODES);
  document.body.classList.toggle("no-nodes", state.nodes.length === 0);
  byId("content").hidden = false;
  byId("slots").hidden = state.kind !== "cluster";
  byId("lossless").hidden = !topology.shards.some((shard) => shard.lossless);
  byId("clients").hidden = state.clients.length === 0;

  render(byId("deployment"), deploymentView(state));
  render(byId("toolbar"), toolbarView(state, failure === null, { enterToken, open }));
  render(byId("summary"), summaryView(health, topology));
  render(byId("entry"), entryView(state));
  render(byId("risks"), risksView(state));
  render(byId("failovers"), failoversView(state));
  render(byId("lossless"), losslessView(topology.shards));
  render(byId("slots"), slotsView(topology.shards, state.migrations));
  render(byId("clients"), clientsView(state.clients));
  render(byId("slowlog"), slowlogView(state));
  renderTopology(topology);
  renderJob(state.job);
  renderKeys();
  renderCharts(state);
}

/** @param {Topology} topology */
function renderTopology({ members }) {
  const matches = filterMembers(members, byId("filter").value, byId("only-problems").checked);
  const prefix = matches.length < members.length ? `${matches.length} of ` : "";
  const empty = emptyState("No node matches the filter.");
  render(byId("matches"), prefix + plural(members.length, "node"));
  render(byId("hosts"), hostsView(matches));
  render(byId("nodes"), matches.length ? nodesView(matches) : empty);
}
