// Requests to the dashboard's API.

import { currentToken, discardToken } from "./token.js";

/** The first request waits until the nodes have been read. */
const STATE_TIMEOUT_MS = 10000;
/** Planning reads every node, and waits for unreachable ones. */
const ACTION_TIMEOUT_MS = 60000;

/** The token is missing or wrong. */
export class Unauthorized extends Error {}

/** @returns {Promise<import("./types.js").State>} */
export function fetchState() {
  return request("api/state", STATE_TIMEOUT_MS);
}

/**
 * @param {object} action
 * @returns {Promise<import("./types.js").Plan>}
 */
export function planAction(action) {
  return request("api/plan", ACTION_TIMEOUT_MS, action);
}

/** @returns {Promise<import("./types.js").Rankings>} */
export function measureKeys() {
  return request("api/keys", ACTION_TIMEOUT_MS, {});
}

/** @param {number} id */
export function runPlan(id) {
  return request("api/run", ACTION_TIMEOUT_MS, { id });
}

/**
 * @param {string} path
 * @param {number} timeoutMs
 * @param {object} [body]
 */
async function request(path, timeoutMs, body) {
  const token = currentToken();
  const headers = new Headers();
  if (token) headers.set("Authorization", `Bearer ${token}`);
  if (body) headers.set("Content-Type", "application/json");
  const response = await fetch(path, {
    method: body ? "POST" : "GET",
    headers,
    body: JSON.stringify(body),
    cache: "no-store",
    signal: AbortSignal.timeout(timeoutMs),
  }).catch(() => {
    throw new Error("The dashboard process does not respond.");
  });
  if (response.ok) return response.json();
  if (response.status === 401) {
    discardToken(token);
    throw new Unauthorized("The token is missing or wrong.");
  }
  const reply = await response.json().catch(() => null);
  throw new Error(reply?.error ?? `The dashboard replied with HTTP status ${response.status}.`);
}
