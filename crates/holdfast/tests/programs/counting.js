// What programs that count through Sentinels have in common, whatever their library: a counter that
// is raised without end, a message in every beat, and a line of figures as often.
//
// They are told the ports of the Sentinels, and run until they are killed.

"use strict";

const { setTimeout: sleep } = require("node:timers/promises");

const SENTINELS = process.argv.slice(2).map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const BEAT_MS = 20;

const figures = { writes: 0, counter: 0, lost: 0, longest_ms: 0, heard: 0 };

/** Does something for ever; who fails tries again a little later. */
async function repeat(pause_ms, action) {
  for (;;) {
    await action().catch(() => sleep(10));
    await sleep(pause_ms);
  }
}

/** `raise` answers with the counter, `publish` sends a message to those who count in `hear`. */
function count(raise, publish) {
  let last = Date.now();
  repeat(1, async () => {
    const counter = await raise();
    // A counter that has not risen lacks what was acknowledged before.
    figures.lost += Math.max(figures.counter - counter + 1, 0);
    figures.longest_ms = Math.max(figures.longest_ms, Date.now() - last);
    figures.counter = counter;
    figures.writes += 1;
    last = Date.now();
  });
  repeat(BEAT_MS, publish);
  setInterval(() => console.log(JSON.stringify(figures)), BEAT_MS);
}

function hear() {
  figures.heard += 1;
}

module.exports = { SENTINELS, count, hear };
