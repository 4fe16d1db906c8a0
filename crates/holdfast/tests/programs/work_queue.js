// A work queue: jobs are pushed at either end, a worker moves them to a list of what it is doing,
// and takes them off it when they are done.
//
// Every acknowledged job is done at least once, and none stays with the worker. Somebody also
// waits, all the time, at a list in which nothing comes until the primary has been replaced.

"use strict";

const { setTimeout: sleep } = require("node:timers/promises");
const {
  PATIENCE,
  attempt,
  connect,
  finish,
  replies,
  tags,
  throughAKill,
  untilDone,
} = require("./program");

// How many jobs come at a time.
const BATCH = 3;

const redis = connect();
const pushed = new Set();
const done = new Set();

function queue(tag) {
  return { tag, jobs: `${tag}jobs`, doing: `${tag}doing`, open: 0 };
}

/** Jobs come when there are none left, so that the worker often waits. */
async function* producer(queue) {
  for (let n = 0; ; n += BATCH) {
    while (queue.open > 0) {
      await sleep(1);
      yield false;
    }
    queue.open = BATCH;
    const batch = Array.from({ length: BATCH }, (_, i) => `${queue.tag}:${n + i}`);
    const pushes = batch.map((job, i) => [i % 2 ? "rpush" : "lpush", queue.jobs, job]);
    await untilDone(() => replies(redis.pipeline(pushes)));
    for (const job of batch) pushed.add(job);
    yield true;
  }
}

function carryOut(queue, job) {
  // It comes again if there was no answer when it was pushed.
  if (!done.has(job)) queue.open -= 1;
  done.add(job);
}

async function* worker(queue) {
  // Whoever waits holds up what comes after it on the same connection.
  const own = connect();
  const take = () => own.blmove(queue.jobs, queue.doing, "LEFT", "RIGHT", 1);
  for (;;) {
    const [job, repeated] = await attempt(take);
    let taken = job === null ? [] : [job];
    // A move that was not answered may have brought a job, too.
    if (repeated > 0) taken = await untilDone(() => redis.lrange(queue.doing, 0, -1));
    for (const each of taken) {
      carryOut(queue, each);
      await untilDone(() => redis.lrem(queue.doing, 1, each));
    }
    yield taken.length > 0;
  }
}

/** Returns when a client of this name waits for an element. */
async function untilItWaits(name) {
  const waits = new RegExp(` name=${name} .* flags=\\w*b`);
  const end = Date.now() + PATIENCE * 1000;
  while (Date.now() < end) {
    const lists = await Promise.all(redis.nodes("master").map((node) => node.client("LIST")));
    if (lists.some((list) => waits.test(list))) return;
  }
  throw new Error("nobody waits");
}

async function main() {
  const queues = (await tags(redis, "queue")).map(queue);
  const quiet = `${queues[0].tag}quiet`;
  const patient = connect({ connectionName: "patient" });
  let got = null;
  const waiting = untilDone(() => patient.blpop(quiet, PATIENCE)).then((reply) => (got = reply));
  await untilItWaits("patient");
  await throughAKill([...queues.map(producer), ...queues.map(worker)]);

  const asleep = got === null;
  await untilDone(() => redis.rpush(quiet, "at last"));
  await waiting;
  let left = 0;
  for (const queue of queues) {
    const jobs = await untilDone(() => redis.lrange(queue.jobs, 0, -1));
    for (const job of jobs) carryOut(queue, job);
    left += await untilDone(() => redis.llen(queue.doing));
  }
  finish({
    pushed: pushed.size,
    lost: [...pushed].filter((job) => !done.has(job)).length,
    left,
    woken: Number(asleep && got?.[1] === "at last"),
  });
}

main();
