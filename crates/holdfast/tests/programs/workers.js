// Workers that do rounds through the death of a server.

"use strict";

const { fail, throughADeath, until } = require("./starter");

// All servers are well in the first phase, and in the last; between them one dies.
let phase = 0;

const now = () => phase;
/** Whether all servers have been well since then. */
const calmSince = (then) => then === phase && phase !== 1;

/**
 * Lets workers go on until a server has died and all is well again; how long the death kept them,
 * in milliseconds. They are generators that yield after each round, and must do so many of them
 * before the kill, and as many when all is well.
 */
async function workThroughADeath(workers, rounds, justBefore = async () => {}) {
  const done = workers.map(() => 0);
  let over = false;
  const running = workers.map(async (worker, index) => {
    for await (const _ of worker) {
      done[index] += 1;
      if (over) return;
    }
  });
  running.forEach((each) => each.catch(fail));
  const goOn = async (count) => {
    const goals = done.map((sum) => sum + count);
    await until(`${count} rounds of each worker`, () => done.every((sum, n) => sum >= goals[n]));
  };
  await goOn(rounds);
  await justBefore();
  phase = 1;
  // The first round may have begun before.
  const back_ms = await throughADeath(() => goOn(2));
  phase = 2;
  await goOn(rounds);
  over = true;
  await Promise.all(running);
  return back_ms;
}

module.exports = { calmSince, now, workThroughADeath };
