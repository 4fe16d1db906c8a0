// The dialog of an action: collects its parameters, shows the plan, and runs it on confirmation.

import { Unauthorized, planAction, runPlan } from "./api.js";
import { byId, h, render } from "./dom.js";
import { askForToken } from "./token.js";

/**
 * @typedef {object} Session
 * @property {import("./actions.js").Action} action
 * @property {import("./dom.js").Content} fields Built once, so that options never shift.
 * @property {() => void} onStarted
 * @property {?import("./types.js").Plan} plan
 * @property {?string} error
 * @property {boolean} isWaiting
 */

const dialog = byId("action-dialog");

/** @type {?Session} */
let current = null;

// Closing would suggest that a confirmed action has been cancelled.
dialog.addEventListener("cancel", (/** @type {Event} */ event) => {
  if (current?.plan && current.isWaiting) event.preventDefault();
});

/**
 * @param {import("./actions.js").Action} action
 * @param {import("./actions.js").Kind} kind
 * @param {import("./topology.js").Topology} topology
 * @param {() => void} onStarted Called once the job has started.
 */
export function openActionDialog(action, kind, topology, onStarted) {
  const fields = [h("p", {}, action.description(kind)), action.fields(topology)];
  current = { action, fields, onStarted, plan: null, error: null, isWaiting: false };
  dialog.replaceChildren();
  update(current, {});
  dialog.showModal();
}

/**
 * @param {Session} session
 * @param {Partial<Session>} changes
 */
function update(session, changes) {
  Object.assign(session, changes);
  // A reply can arrive after the user has opened another action.
  if (session === current) render(dialog, dialogView(session));
}

/** @param {Session} session */
function dialogView(session) {
  const { action, fields, plan, error, isWaiting } = session;
  const onsubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    if (!session.isWaiting) submit(session, new FormData(dialog.querySelector("form")));
  };
  const back = () => {
    update(session, { plan: null, error: null });
    dialog.querySelector("input, select").focus();
  };
  const disabled = plan !== null && isWaiting;
  const confirm = (/** @type {MouseEvent} */ event) => {
    // The second click of a double click on "Show plan" must not confirm the plan.
    if (event.detail > 1) event.preventDefault();
  };
  const submitProps = { class: "primary", "aria-disabled": String(isWaiting), onclick: confirm };
  return h("form", { onsubmit },
    h("h2", { id: "action-title" }, plan?.title ?? action.title),
    h("div", { class: "fields", hidden: plan !== null }, fields),
    plan && h("div", { key: "plan", class: "fields" },
      h("p", {}, "Review the plan. Nothing changes until you confirm it."),
      h("pre", { class: "output", tabindex: 0 }, plan.lines.join("\n"))),
    error && h("p", { class: "error", role: "alert" }, error),
    h("footer", {},
      plan && h("button", { key: "back", type: "button", disabled, onclick: back }, "Back"),
      h("button", { type: "button", disabled, onclick: () => dialog.close() }, "Cancel"),
      h("button", { key: "submit", ...submitProps }, submitLabel(session))));
}

/** @param {Session} session */
function submitLabel({ plan, isWaiting }) {
  if (plan) return isWaiting ? "Starting…" : "Confirm and run";
  return isWaiting ? "Planning…" : "Show plan";
}

/**
 * @param {Session} session
 * @param {FormData} form
 */
async function submit(session, form) {
  update(session, { isWaiting: true, error: null });
  try {
    if (session.plan) {
      await runPlan(session.plan.id);
      if (session === current) dialog.close();
      session.onStarted();
    } else {
      update(session, { plan: await planAction(session.action.request(form)) });
      // With the focus on the button, a repeated Enter would confirm the plan unread.
      if (session === current) dialog.querySelector("pre").focus();
    }
  } catch (error) {
    const hasNewToken = error instanceof Unauthorized && (await askForToken());
    // A plan can be confirmed only once, so a rejected one must be requested again.
    if (!hasNewToken) update(session, { plan: null, error: /** @type {Error} */ (error).message });
  }
  update(session, { isWaiting: false });
}
