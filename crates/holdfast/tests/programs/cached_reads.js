// A reader with node-redis's client-side cache, beside a writer.
//
// What is read after an invalidation must have come is what was written last, and most reads ask no
// server: also after a primary has died, and the connection to it with its invalidations.

"use strict";

const { createClient, createCluster } = require("redis");
const { IN_CLUSTER, PORT, TAGS, finish, pass, throughADeath, until } = require("./starter");

// Of each tag.
const KEYS = 5;
// Rounds before the kill, and after all is well.
const ROUNDS = 300;
// Reads of a round: the first one may ask the server.
const READS = 5;

let written = 0;
let stale = 0;
let lost = 0;

async function connect(options = {}) {
  const url = `redis://127.0.0.1:${PORT}`;
  const redis = IN_CLUSTER
    ? createCluster({ rootNodes: [{ url }], RESP: 3, ...options })
    : createClient({ url, RESP: 3, ...options });
  // It connects again by itself.
  redis.on("error", pass);
  await redis.connect();
  return redis;
}

/** Asks until there is an answer. */
async function untilDone(ask) {
  let reply;
  await until("an answer", async () => {
    try {
      reply = await ask();
      return true;
    } catch (error) {
      pass(error);
      return false;
    }
  });
  return reply;
}

/** Writes to a key, and reads it several times. */
async function round(reader, writer, number) {
  const tag = TAGS[number % TAGS.length];
  const key = `${tag}key:${Math.floor(number / TAGS.length) % KEYS}`;
  const value = `${(written += 1)}`;
  await untilDone(() => writer.set(key, value));
  // The invalidation went out before the write was acknowledged. So it has come before the answer
  // to anything that the reader asks the same server for now.
  await untilDone(() => reader.incr(`${tag}mark`));
  for (let count = 0; count < READS; count += 1) {
    if ((await untilDone(() => reader.get(key))) === value) continue;
    // A server that died may have forgotten it, and that is not the cache's fault.
    if ((await untilDone(() => writer.get(key))) === value) stale += 1;
    else lost += 1;
  }
}

/** How many GETs the servers have executed. */
async function gets(redis) {
  const clients = IN_CLUSTER
    ? await Promise.all(redis.masters.map((node) => redis.nodeClient(node)))
    : [redis];
  const texts = await Promise.all(clients.map((client) => client.info("commandstats")));
  const counts = texts.map((text) => Number(/cmdstat_get:calls=(\d+)/.exec(text)?.[1] ?? 0));
  return counts.reduce((sum, count) => sum + count, 0);
}

/** Rounds while all is well; how many GETs the servers saw. */
async function calmly(reader, writer) {
  const [before, lostBefore] = [await gets(writer), lost];
  for (let number = 0; number < ROUNDS; number += 1) await round(reader, writer, number);
  if (lost > lostBefore) throw new Error("a server forgets what it has acknowledged");
  return (await gets(writer)) - before;
}

async function main() {
  const clientSideCache = { ttl: 0, maxEntries: 0, evictPolicy: "LRU" };
  const [reader, writer] = [await connect({ clientSideCache }), await connect()];
  const first = await calmly(reader, writer);
  const back_ms = await throughADeath(async () => {
    for (let number = 0; number < TAGS.length * KEYS; number += 1) {
      await round(reader, writer, number);
    }
  });
  const second = await calmly(reader, writer);
  const reads = ROUNDS * READS;
  // In so many parts of the run the cache was not worth having.
  const unused = [first, second].filter((gets) => gets > reads / 2).length;
  finish({ reads: 2 * reads, gets: first + second, back_ms, stale, unused });
}

main();
