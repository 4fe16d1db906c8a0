// Keeps the access token for this tab, and asks the user for it.

import { byId } from "./dom.js";

const KEY = "holdfast-token";

/** @type {?string} */
let token = null;
let wasRejected = false;

try {
  token = sessionStorage.getItem(KEY);
} catch {
  // The browser blocks storage: the token lasts until the page is reloaded.
}

export function currentToken() {
  return token;
}

/** Moves a token out of the URL, where bookmarks and screen sharing would expose it. */
export function takeTokenFromUrl() {
  const value = new URLSearchParams(location.hash.slice(1)).get("token");
  if (value === null) return;
  history.replaceState(null, "", location.pathname + location.search);
  // `fetch` throws on other characters in a header.
  if (/^[!-~]+$/.test(value)) store(value);
}

/**
 * Forgets a token that the dashboard rejected, unless it has been replaced meanwhile.
 * @param {?string} rejected
 */
export function discardToken(rejected) {
  if (rejected === null || rejected !== token) return;
  store(null);
  wasRejected = true;
}

/**
 * Opens the token dialog.
 * @returns {Promise<boolean>} Whether the user entered a token.
 */
export function askForToken() {
  const dialog = byId("token-dialog");
  const form = dialog.querySelector("form");
  if (!dialog.open) {
    byId("token-rejected").hidden = !wasRejected;
    form.elements.cancel.onclick = () => dialog.close();
    form.onsubmit = () => store(form.elements.token.value.trim().replace(/^.*#token=/, ""));
    form.reset();
    dialog.showModal();
  }
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => resolve(token !== null), { once: true });
  });
}

/** @param {?string} value */
function store(value) {
  token = value || null;
  wasRejected = false;
  try {
    if (token === null) sessionStorage.removeItem(KEY);
    else sessionStorage.setItem(KEY, token);
  } catch {
    // As above.
  }
}
