// Watches a replica set through its failures. dashboard.rs runs the servers.
//
// Arguments: Chromium, the URL with its token, the addresses of the three servers with the primary
// first, and then those of their proxy ports.

"use strict";

const assert = require("assert/strict");
const { openPage, saveScreenshots, step, withBrowser } = require("./harness");
const { button, confirmPlan, jobSucceeds, shows } = require("./page");

const [chromium, url, ...addresses] = process.argv.slice(2);
const [servers, proxies] = [addresses.slice(0, 3), addresses.slice(3)];

withBrowser(chromium, async (browser) => {
  const { page, problems } = await openPage(browser, url);
  const checks = [
    showsTheDeployment,
    showsKeysAsText,
    showsAStall,
    failsOverManually,
    reportsAnotherWinner,
    showsAnOutage,
  ];
  for (const check of checks) {
    console.log(`# ${check.name}`);
    await check(page);
  }
  assert.deepEqual(problems, []);
});

async function showsTheDeployment(page) {
  // The dashboard's seed is the proxy port of a replica.
  await shows(page.locator("#deployment"), "Replica set '", `primary ${servers[0]}`);
  await shows(page.locator("#entry"), "any proxy port", ...proxies);
  await shows(page.locator("#summary"), "3 / 3", "in 1 shard");
  await shows(row(page, servers[0]), "primary", "Online");
  assert.doesNotMatch(await page.locator("#nodes th .shard").innerText(), /127\.0/);
  await saveScreenshots(page, "replica-set");
}

async function showsKeysAsText(page) {
  await button(page, "Measure").click();
  await shows(page.locator("#keys"), "用户:42");
}

async function showsAStall(page) {
  const mostPrimaries = await page.evaluateHandle(() => {
    const seen = { count: 0 };
    const observe = () => {
      const rows = [...document.querySelectorAll("#nodes tbody tr")];
      const online = rows.filter((row) => /primary\s*Online/.test(row.textContent));
      seen.count = Math.max(seen.count, online.length);
    };
    new MutationObserver(observe).observe(document.body, { subtree: true, childList: true });
    return seen;
  });
  await step("stall the primary");
  await shows(row(page, servers[0]), "Unreachable");
  await page.locator("#deployment", { hasText: "primary", hasNotText: servers[0] }).waitFor();
  await page.locator("#entry", { hasNotText: proxies[0] }).waitFor();
  await shows(page.locator("#failovers li"), /Cause\s*timeout/, /Downtime\s*\d/);
  assert.deepEqual(await mostPrimaries.jsonValue(), { count: 1 });
  await step("resume all");
  await shows(row(page, servers[0]), "replica", "Online");
}

async function failsOverManually(page) {
  await button(page, "Fail over").click();
  await page.locator("[name=node]").selectOption(servers[0]);
  await confirmPlan(page, "FAILOVER TO");
  await jobSucceeds(page);
  await shows(page.locator("#deployment"), `primary ${servers[0]}`);
  await shows(page.locator("#failovers li"), /Cause\s*manual/, /Downtime\s*\d/);
  await step("settle");
  await shows(row(page, servers[1]), "replica", "Online");
  await shows(row(page, servers[2]), "replica", "Online");
}

async function reportsAnotherWinner(page) {
  await button(page, "Fail over").click();
  await page.locator("[name=node]").selectOption(servers[1]);
  await button(page, "Show plan").click();
  await shows(page.locator("#action-dialog pre"), "FAILOVER TO");
  await step("stall server 1");
  await button(page, "Confirm and run").click();
  await button(page, "Dismiss").waitFor();
  // The failover is abandoned, or one of the other two servers is elected.
  const report = await page.locator("#job").textContent();
  await page.locator("#deployment", { hasText: "primary", hasNotText: servers[1] }).waitFor();
  const isReplaced = (await page.locator("#deployment").innerText()).includes(servers[2]);
  assert.equal(report.includes(`${servers[2]} is the primary`), isReplaced);
  await step("resume all");
}

async function showsAnOutage(page) {
  await step("kill all");
  await shows(page.locator("#summary"), "0 / 3");
  await shows(page.locator("#entry"), "none is reachable");
  await shows(page.locator("#risks"), "restart it with its directory");
  assert.doesNotMatch(await page.locator("#risks").innerText(), /empty server/);
}

function row(page, address) {
  return page.locator("#nodes tr", { has: page.getByText(address, { exact: true }) });
}
