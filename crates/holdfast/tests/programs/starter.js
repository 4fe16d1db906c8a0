// How programs that subscribe or cache speak with whoever started them, and wait.
//
// They are told a port, and whether it is that of a 'single' server or of the first primary of a
// 'cluster'. They say 'working', wait for a line that tells of this server's death, say 'back' when
// their work goes on, wait for a line that tells that all servers are well, and end with a line of
// figures.

"use strict";

const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");

const PORT = Number(process.argv[2]);
const IN_CLUSTER = process.argv[3] === "cluster";
// A hash tag in each third of the slots: the first is what the first primary begins with.
const TAGS = ["{b}", "{c}", "{a}"];
// The most seconds that anything may take.
const PATIENCE = 50;

/** Whether something has become true in time. */
async function within(seconds, done) {
  const end = Date.now() + seconds * 1000;
  while (!(await done())) {
    if (Date.now() > end) return false;
    await sleep(5);
  }
  return true;
}

async function until(what, done) {
  if (!(await within(PATIENCE, done))) throw new Error(`not in time: ${what}`);
}

const lines = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();

/** Waits for a line of whoever started the program. */
async function told() {
  if ((await lines.next()).done) throw new Error("nobody tells what happens");
}

function fail(error) {
  console.error(error);
  process.exit(1);
}

/** Takes an error that the libraries deal with by themselves: any but a refusal for good. */
function pass(error) {
  if (/^(ERR|NO\w+|WRONG\w+) /.test(error.message)) fail(error);
}

/** Has a primary killed; how long it took until `back`, in milliseconds. All is well then. */
async function throughADeath(back) {
  console.log("working");
  await told();
  const killed = Date.now();
  await back();
  const took = Date.now() - killed;
  console.log("back");
  await told();
  return took;
}

/** The last thing a program does; what its libraries have open does not keep it. */
function finish(figures) {
  process.stdout.write(`figures ${JSON.stringify(figures)}\n`, () => process.exit(0));
}

module.exports = {
  IN_CLUSTER,
  PATIENCE,
  PORT,
  TAGS,
  fail,
  finish,
  pass,
  throughADeath,
  until,
  within,
};
