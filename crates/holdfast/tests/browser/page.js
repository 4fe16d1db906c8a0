// Operates the controls of the dashboard's page.

"use strict";

const assert = require("assert/strict");

/** Requests the plan of the open dialog, expects these texts in it, and confirms it. */
async function confirmPlan(page, ...texts) {
  await button(page, "Show plan").click();
  await shows(page.locator("#action-dialog pre"), ...texts);
  await button(page, "Confirm and run").click();
  await page.locator("#action-dialog").waitFor({ state: "hidden" });
}

/** Dismisses the job, so that the next one is not confused with it. */
async function jobSucceeds(page) {
  await button(page, "Dismiss").waitFor();
  assert.equal(await page.locator("#job").getByRole("status").innerText(), "Done");
  await button(page, "Dismiss").click();
}

/** Waits until a visible match of `locator` contains all of these texts. */
function shows(locator, ...texts) {
  return texts.reduce((matches, hasText) => matches.filter({ hasText }), locator).first().waitFor();
}

function button(page, name) {
  return page.getByRole("button", { name, exact: true });
}

module.exports = { button, confirmPlan, jobSucceeds, shows };
