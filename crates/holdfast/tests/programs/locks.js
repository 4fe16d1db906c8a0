// Contenders for two accounts, by the locks of `redlock`.
//
// While a lock is valid nobody else gets it, and every contender has its turns. Some take both
// accounts at once, and some keep their lock for longer than they asked at first. What a cluster
// has acknowledged may die with a primary, as the library says: around the kill it promises
// nothing.

"use strict";

const { setTimeout: sleep } = require("node:timers/promises");
const Redlock = require("redlock");
const { connect } = require("./by_ioredis");
const { IN_CLUSTER, TAGS, fail, finish } = require("./starter");
const { calmSince, now, workThroughADeath } = require("./workers");

const ROUNDS = 30;
const CONTENDERS = 8;
// How long a lock is valid, in milliseconds.
const TTL_MS = 2000;
// In the slot of the server that dies.
const ACCOUNTS = ["one", "other"].map((name) => `${TAGS[0]}${name}`);

// Until when each account is held, and since which phase.
const held = new Map();
const figures = { taken: 0, expired: 0, shared: 0 };

/** Notes that somebody may use these accounts until then. */
function hold(accounts, lock) {
  for (const account of accounts) held.set(account, { until: lock.expiration, since: now() });
}

function enter(accounts, lock) {
  const holds = accounts.map((account) => held.get(account) ?? { until: 0 });
  const promised = ({ since }) => !IN_CLUSTER || calmSince(since);
  figures.shared += holds.filter((hold) => hold.until > Date.now() && promised(hold)).length;
  figures.taken += 1;
  hold(accounts, lock);
}

async function* contend(number) {
  // It would try for ever to extend a lock that is gone, too.
  const redlock = new Redlock([connect()], { retryCount: 10, retryDelay: 5, retryJitter: 20 });
  const accounts = number % 4 === 0 ? ACCOUNTS : [ACCOUNTS[number % 2]];
  for (let round = 0; ; round += 1) {
    const then = now();
    let lock = await redlock.lockWithOptions(accounts, TTL_MS, { retryCount: -1 });
    enter(accounts, lock);
    await sleep(1);
    try {
      if (round % 3 === 0) {
        lock = await lock.extend(2 * TTL_MS);
        hold(accounts, lock);
        await sleep(1);
      }
      for (const account of accounts) held.delete(account);
      await lock.unlock();
    } catch (error) {
      // A lock that is no longer valid can be neither kept nor given back. While all servers are
      // well, somebody else has it.
      if (!(error instanceof Redlock.LockError)) throw error;
      figures[calmSince(then) ? "shared" : "expired"] += 1;
    }
    yield;
  }
}

async function main() {
  const contenders = Array.from({ length: CONTENDERS }, (_, number) => contend(number));
  const back_ms = await workThroughADeath(contenders, ROUNDS);
  finish({ back_ms, ...figures });
}

main().catch(fail);
