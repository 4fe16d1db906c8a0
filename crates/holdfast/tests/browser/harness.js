// Starts Chromium, watches pages for errors, and exchanges steps with dashboard.rs.

"use strict";

const { mkdirSync } = require("fs");
const { join } = require("path");
const { createInterface } = require("readline");
const { chromium } = require("playwright-core");

// Only ends a test that hangs. It is below testkit's timeout, so that this side reports the cause.
const TIMEOUT_MS = 45000;
const WIDE = { width: 1360, height: 900 };
const NARROW = { width: 390, height: 844 };

const input = createInterface({ input: process.stdin });
const replies = input[Symbol.asyncIterator]();

/** Runs `test` with a browser. A failure prints the text of the open pages. */
async function withBrowser(executablePath, test) {
  const args = ["--disable-gpu", "--disable-quic"];
  const browser = await chromium.launch({ executablePath, args });
  try {
    await test(browser);
  } catch (error) {
    process.exitCode = 1;
    console.error(error);
    for (const page of browser.contexts().flatMap((context) => context.pages())) {
      console.error(`--- the page shows:\n${await page.innerText("body")}`);
    }
  } finally {
    input.close();
    await browser.close();
  }
}

/**
 * Opens a URL with empty storage. `problems` collects console errors, exceptions, violations of
 * the content security policy, alerts, and requests to other origins.
 */
async function openPage(browser, url) {
  const page = await browser.newPage({ viewport: WIDE });
  const problems = [];
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on("console", (message) => {
    if (["error", "warning"].includes(message.type())) problems.push(message.text());
  });
  page.on("pageerror", (error) => problems.push(error.stack));
  page.on("dialog", (dialog) => {
    problems.push(`alert: ${dialog.message()}`);
    dialog.dismiss();
  });
  page.on("request", (request) => {
    if (new URL(request.url()).origin !== new URL(url).origin) problems.push(request.url());
  });
  await page.addInitScript(() => {
    addEventListener("securitypolicyviolation", ({ violatedDirective, blockedURI }) => {
      console.error(`CSP: ${violatedDirective} blocked ${blockedURI}`);
    });
  });
  await page.goto(url);
  return { page, problems };
}

/** Asks dashboard.rs to perform a step, and waits until it has. */
async function step(name) {
  console.log(name);
  if ((await replies.next()).done) throw new Error(`the test ended before '${name}'`);
}

/** Calls `inspect` with the page at the width of a phone. */
async function whileNarrow(page, inspect) {
  await page.setViewportSize(NARROW);
  await chartsFit(page);
  await inspect();
  await page.setViewportSize(WIDE);
  await chartsFit(page);
}

function chartsFit(page) {
  return page.waitForFunction(() => {
    const plot = document.querySelector(".plot");
    return plot.firstChild.clientWidth === plot.clientWidth;
  });
}

/** Saves screenshots if DASHBOARD_SCREENSHOTS names a directory. */
async function saveScreenshots(page, name) {
  const directory = process.env.DASHBOARD_SCREENSHOTS;
  if (!directory) return;
  mkdirSync(directory, { recursive: true });
  const save = (variant) => {
    return page.screenshot({ path: join(directory, `${name}-${variant}.png`), fullPage: true });
  };
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    await save(colorScheme);
  }
  await whileNarrow(page, () => save("narrow"));
}

module.exports = { openPage, saveScreenshots, step, whileNarrow, withBrowser };
