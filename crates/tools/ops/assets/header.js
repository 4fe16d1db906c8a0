// The top of the page: the deployment's name and addresses, the action buttons and the
// connection banner.

import { ACTIONS } from "./actions.js";
import { Unauthorized } from "./api.js";
import { byId, h } from "./dom.js";
import { clock } from "./format.js";
import { currentToken } from "./token.js";
import { icon } from "./widgets.js";

/** @typedef {import("./types.js").State} State */

/** The most addresses for applications that are named. */
const SHOWN_ADDRESSES = 3;

/** @param {State} state */
export function deploymentView({ overview: { title, primary }, seed, time, error }) {
  return [
    h("strong", {}, error ? seed : title),
    primary && ` · primary ${primary}`,
    h("span", { class: "note" }, ` · updated ${clock(time)}`),
  ];
}

/** @param {State} state */
export function entryView({ overview: { entry, addresses } }) {
  const more = addresses.length - SHOWN_ADDRESSES;
  return [
    `Applications connect to ${entry}: `,
    addresses.slice(0, SHOWN_ADDRESSES).map((address) => [h("code", {}, address), " "]),
    more > 0 && `and ${more} more`,
    addresses.length === 0 && "none is reachable",
  ];
}

/**
 * @param {State} state
 * @param {boolean} isConnected
 * @param {{enterToken: () => void, open: (action: import("./actions.js").Action) => void}} handlers
 */
export function toolbarView(state, isConnected, { enterToken, open }) {
  if (!state.actions || !currentToken()) {
    const onclick = state.actions ? enterToken : () => explainReadOnly(state.seed);
    return [
      h("span", { class: "note" }, "Read-only"),
      h("button", { onclick }, state.actions ? "Enter token" : "Enable actions"),
    ];
  }
  const isBusy = state.job?.state === "running";
  const disabled = isBusy || !isConnected || Boolean(state.error);
  const title = isBusy && "Another job is running";
  return ACTIONS.filter((action) => state.kind === "cluster" || !action.needsCluster).map(
    (action) => h("button", { disabled, title, onclick: () => open(action) }, action.title));
}

/**
 * @param {Error} error Why the last request for the state failed.
 * @param {?State} state The last state that was received.
 * @param {() => void} enterToken
 */
export function bannerView(error, state, enterToken) {
  const age = state && ` The data below is from ${clock(state.time)}.`;
  const content = error instanceof Unauthorized
    ? [
      h("p", {}, h("strong", {}, "This dashboard needs a token."), age),
      h("button", { onclick: enterToken }, "Enter token"),
    ]
    : h("p", {}, h("strong", {}, "Connection lost. "), error.message, age, " Retrying…");
  return h("div", { class: "banner" }, icon("critical"), content);
}

/** @param {string} seed */
function explainReadOnly(seed) {
  byId("read-only-command").textContent = `holdfast dashboard ${seed} --actions`;
  byId("read-only-dialog").showModal();
}
