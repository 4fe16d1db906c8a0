// Uses the dashboard as an operator would. dashboard.rs runs the servers.
//
// Arguments: Chromium, the URL with its token, a key and a client name in the slow log, and the
// addresses of three primaries, their three replicas and a node that is not in the cluster.

"use strict";

const assert = require("assert/strict");
const { openPage, saveScreenshots, step, whileNarrow, withBrowser } = require("./harness");
const { button, confirmPlan, jobSucceeds, shows } = require("./page");

const [chromium, url, htmlKey, htmlClient, ...nodes] = process.argv.slice(2);
const [bareUrl, token] = url.split("#token=");

withBrowser(chromium, async (browser) => {
  const { page, problems } = await openPage(browser, url);
  const checks = [
    showsTheCluster,
    showsHtmlAsText,
    refreshKeepsTheUsersState,
    actionsNeedTheToken,
    showsACrash,
    failsOverManually,
    movesSlots,
    addsAndRemovesANode,
    rebalances,
    showsLosslessMode,
  ];
  for (const check of checks) {
    console.log(`# ${check.name}`);
    await check(page, browser);
  }
  assert.deepEqual(problems, []);
  await showsALostConnection(page);
});

async function showsTheCluster(page) {
  await shows(page.locator("#summary"), "6 / 6");
  await shows(page.locator("#slots"), "16,384 of 16,384 served");
  for (const index of [0, 1, 2]) {
    await shows(row(page, index), "primary", "Online");
    await shows(row(page, index + 3), "replica", "Online");
  }
  assert.equal(await page.locator(".host").getByText("Same host").count(), 3);
  await shows(page.locator("#risks"), "Remedy:");
  await page.locator(".chart", { hasText: "Memory" }).locator(".plot svg").hover();
  await shows(page.locator(".chart", { hasText: "Memory" }), /\d\d:\d\d:\d\d[\d.]+ [KM]iB used/);
  await whileNarrow(page, async () => {
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
  });

  assert.equal(page.url(), bareUrl);
  await page.reload();
  await button(page, "Move slots").waitFor();
}

async function showsHtmlAsText(page) {
  await shows(page.locator("#slowlog tr"), `SET ${htmlKey} 1`, htmlClient);
  await shows(page.locator("#clients tr"), "default", "%");
  assert.equal(await page.locator(":is(#slowlog, #clients) :is(img, b)").count(), 0);
}

async function refreshKeepsTheUsersState(page) {
  const filter = page.getByLabel("Filter nodes");
  await filter.fill("replica");
  await shows(page.locator("#matches"), "3 of 6 nodes");
  await page.locator("#nodes .scroll").focus();
  await row(page, 3).getByText(nodes[3]).evaluate((cell) => getSelection().selectAllChildren(cell));
  await page.evaluate(() => scrollTo(0, document.body.scrollHeight));
  const observe = () => page.evaluate(() => ({
    focus: document.activeElement.ariaLabel,
    selection: String(getSelection()).trim(),
    isScrolled: scrollY > 0,
  }));
  await refreshed(page);
  assert.deepEqual(await observe(), { focus: "Nodes", selection: nodes[3], isScrolled: true });
  assert.equal(await page.locator("#nodes tbody tr").count(), 3);
  await filter.fill("");
}

async function actionsNeedTheToken(_, browser) {
  const { page, problems } = await openPage(browser, bareUrl);
  await shows(page.locator("#summary"), "6 / 6");
  assert.deepEqual(await page.getByRole("button").allInnerTexts(), ["Enter token", "Measure"]);
  await button(page, "Measure").click();
  await shows(page.locator("#keys"), "Largest slots");
  assert.deepEqual(problems, []);

  const enter = async (text) => {
    await page.getByRole("textbox", { name: "Token" }).fill(text);
    await button(page, "Use token").click();
  };
  await button(page, "Enter token").click();
  await enter("wrong");
  await button(page, "Fail over").click();
  await page.locator("[name=node]").selectOption(nodes[5]);
  await button(page, "Show plan").click();
  await page.getByText("rejected the previous token").waitFor();
  await enter(token);
  await button(page, "Show plan").click();
  await shows(page.locator("#action-dialog pre"), nodes[5]);
  // The later steps find node 5 still a replica.
  await button(page, "Cancel").click();

  // Chromium logs every 4xx reply as an error, so this page also gets the rejected plan.
  await button(page, "Rebalance").click();
  await button(page, "Show plan").click();
  await shows(page.locator("#action-dialog").getByRole("alert"), "no slots to move");
  assert.equal(await button(page, "Confirm and run").count(), 0);
  await page.close();
}

async function showsACrash(page) {
  await step("kill node 0");
  await shows(row(page, 0), "Unreachable");
  await shows(row(page, 3), "primary", "Online");
  await shows(page.locator("#summary"), "Degraded", "1 node unreachable");
  await shows(failover(page, 0, 3), /Cause\s*crash/, /Votes\s*2 \(quorum 2\)/, /Downtime\s*\d/);
  await page.locator(".markers .rule").first().waitFor({ state: "attached" });
  await saveScreenshots(page, "crash");

  await step("restart node 0");
  await shows(row(page, 0), "replica", "Online");
}

async function failsOverManually(page) {
  await button(page, "Fail over").click();
  await page.locator("[name=node]").selectOption(nodes[4]);
  await confirmPlan(page, nodes[4]);
  await jobSucceeds(page);
  await shows(row(page, 4), "primary", "Online");
  await shows(row(page, 1), "replica", "Online");
  await shows(failover(page, 1, 4), /Cause\s*manual/, /Discarded\s*0 B/);
}

async function movesSlots(page) {
  const drawnSlots = () => page.locator(".slot-map path").evaluateAll((paths) => {
    return paths.map((path) => path.getAttribute("d"));
  });
  const before = await drawnSlots();
  await step("pause node 2");
  await button(page, "Move slots").click();
  await page.locator("[name=from]").selectOption(nodes[2]);
  await page.locator("[name=to]").selectOption(nodes[3]);
  await page.getByLabel("Number of slots").fill("5461");
  await button(page, "Show plan").click();
  await shows(page.locator("#action-dialog pre"), "its shard is dissolved");
  await button(page, "Cancel").click();
  await button(page, "Move slots").click();
  await page.locator("[name=from]").selectOption(nodes[2]);
  await page.locator("[name=to]").selectOption(nodes[3]);
  await page.getByLabel("Number of slots").fill("200");
  // The dialog and its values outlast a refresh.
  await refreshed(page);
  await confirmPlan(page, "200", nodes[2], nodes[3]);

  await shows(page.locator("#job"), "Running");
  await shows(page.locator(".migration"), `${nodes[2]} → ${nodes[3]}`);
  assert.ok(await page.getByRole("progressbar").evaluate((bar) => bar.position < 1));
  assert.ok(await button(page, "Rebalance").isDisabled());
  await saveScreenshots(page, "reshard");
  await step("unpause node 2");

  await shows(page.locator("#job"), "200 of 200");
  await jobSucceeds(page);
  await shows(legend(page, 2), "5,261 slots");
  await shows(legend(page, 3), "5,661 slots");
  await page.locator(".migration").waitFor({ state: "detached" });
  assert.notDeepEqual(await drawnSlots(), before);
  await step("check the slots");
}

async function addsAndRemovesANode(page) {
  await button(page, "Add node").click();
  await page.getByRole("textbox", { name: "Address" }).fill(nodes[6]);
  await page.locator("[name=replica_of]").selectOption(nodes[2]);
  await confirmPlan(page, nodes[6]);
  await jobSucceeds(page);
  await shows(page.locator("#nodes tbody"), nodes[2], nodes[6]);
  await step("wait for node 6");

  await button(page, "Remove node").click();
  await page.locator("[name=node]").selectOption(nodes[6]);
  await confirmPlan(page, nodes[6]);
  await jobSucceeds(page);
  await row(page, 6).waitFor({ state: "detached" });
}

async function rebalances(page) {
  await button(page, "Rebalance").click();
  await confirmPlan(page, nodes[3], nodes[2]);
  await jobSucceeds(page);
  for (const index of [2, 3, 4]) await shows(legend(page, index), /5,46[12] slots/);
}

async function showsLosslessMode(page) {
  const shard = page.locator("#lossless tbody", { has: page.getByText(nodes[5], { exact: true }) });
  assert.ok(await page.locator("#lossless").isHidden());
  await step("enable lossless mode");
  await shows(page.locator("#lossless"), "on in 3 of 3 shards");
  await shows(shard, "OK", nodes[2]);
  await step("kill node 5");
  await shows(shard, "Degraded");
  await shard.locator(".status.warning", { hasText: nodes[5] }).waitFor();
  await shard.locator(".reason").waitFor();
  await saveScreenshots(page, "lossless");
}

async function showsALostConnection(page) {
  await step("kill the dashboard");
  await shows(page.locator("#connection"), "Connection lost");
  await shows(page.locator(".health"), "Unknown");
  assert.ok(await button(page, "Fail over").isDisabled());
}

/** Waits until the page has rendered a later state. */
async function refreshed(page) {
  const header = page.locator("#deployment");
  await header.filter({ hasNotText: await header.textContent() }).waitFor();
}

function row(page, index) {
  return page.locator("#nodes tr", { has: page.getByText(nodes[index], { exact: true }) });
}

function legend(page, index) {
  return page.locator(".legend li", { hasText: `${nodes[index]} ` });
}

function failover(page, from, to) {
  return page.locator("#failovers li", { hasText: `${nodes[from]} → ${nodes[to]}` });
}
