// What the programs in JavaScript beside it have in common: a client, a way to repeat what was not
// acknowledged, and workers that go on through the death of a primary.
//
// A program says 'working' on a line when every worker has done its rounds, waits for a line that
// tells of the kill, lets them do as many again, and ends with a line of figures.

"use strict";

const { EventEmitter, once } = require("node:events");
const { setTimeout: sleep } = require("node:timers/promises");
const { Cluster, ReplyError } = require("ioredis");

// Rounds of each worker before the kill, and after it.
const ROUNDS = 100;
// The most seconds that anything may take.
const PATIENCE = 55;
// What a server may say while a primary is replaced. Any other refusal is a failure.
const PASSING = /^(CLUSTERDOWN|EXECABORT|LOADING|TRYAGAIN) /;

const clients = [];
// Connections that were lost, and what came of it: attempts that were left without an answer, and
// errors that the library did not deal with by itself.
let lost = 0;
let unanswered = 0;
let errors = 0;

/** A client of the cluster that the program was told of. */
function connect(redisOptions = {}) {
  const startup = [{ host: "127.0.0.1", port: Number(process.argv[2]) }];
  const redis = new Cluster(startup, { redisOptions });
  // The library repeats by itself what a lost connection left without an answer, and tells nobody.
  redis.on("+node", (node) => node.once("ready", () => node.once("end", () => (lost += 1))));
  // It connects again by itself.
  redis.on("error", () => {});
  clients.push(redis);
  return redis;
}

/** Asks until there is an answer: that, and how many attempts before may have been carried out. */
async function attempt(ask) {
  const end = Date.now() + PATIENCE * 1000;
  const before = lost;
  for (let failed = 0; ; failed += 1) {
    try {
      const reply = await ask();
      const repeated = lost - before + failed;
      unanswered += repeated;
      return [reply, repeated];
    } catch (error) {
      const passes = !(error instanceof ReplyError) || PASSING.test(error.message);
      if (!passes || Date.now() > end) throw error;
      errors += 1;
      await sleep(20);
    }
  }
}

/** Asks until there is an answer. */
async function untilDone(ask) {
  const [reply] = await attempt(ask);
  return reply;
}

/** The replies of a pipeline or a transaction, if each command has one. */
async function replies(batch) {
  return (await batch.exec()).map(([error, reply]) => {
    if (error) throw error;
    return reply;
  });
}

/** A hash tag in each third of the slots: the first is what the first primary begins with. */
async function tags(redis, name) {
  const found = [null, null, null];
  for (let n = 0; found.includes(null); n += 1) {
    const tag = `{${name}${n}}`;
    const slot = await redis.cluster("KEYSLOT", tag);
    found[Math.min(Math.floor(slot / 5461), 2)] ??= tag;
  }
  return found;
}

async function untilTold() {
  for await (const _ of process.stdin) return;
  throw new Error("nobody tells of a kill");
}

/**
 * Lets workers work until a primary has been killed and replaced. They are generators; what they
 * yield says whether the round counts.
 */
async function throughAKill(workers) {
  const rounds = workers.map(() => 0);
  const progress = new EventEmitter();
  let over = false;
  const done = workers.map(async (worker, index) => {
    for await (const counts of worker) {
      rounds[index] += Number(counts);
      progress.emit("round");
      if (over) return;
    }
  });
  const untilWorked = async () => {
    const goals = rounds.map((count) => count + ROUNDS);
    const late = setTimeout(() => {
      throw new Error(`rounds: ${rounds} of ${goals}`);
    }, PATIENCE * 1000);
    while (rounds.some((count, index) => count < goals[index])) await once(progress, "round");
    clearTimeout(late);
  };
  await untilWorked();
  console.log("working");
  await untilTold();
  await untilWorked();
  over = true;
  await Promise.all(done);
}

/** The last thing a program does. */
function finish(figures) {
  console.log("figures", JSON.stringify({ ...figures, unanswered, errors }));
  clients.forEach((redis) => redis.disconnect());
}

module.exports = { PATIENCE, attempt, connect, finish, replies, tags, throughAKill, untilDone };
