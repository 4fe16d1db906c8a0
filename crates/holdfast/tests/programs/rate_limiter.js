// A rate limiter, of two kinds: a counter for each window, and a log of what was let through.
//
// Neither ever lets through more than the limit. The counter lets through less only by the attempts
// that were repeated because no answer came. Time is counted in requests, so that the limits are
// reached on a machine of any speed.

"use strict";

const { attempt, connect, finish, replies, tags, throughAKill, untilDone } = require("./program");

// A window of the counter, and how many it lets through.
const WINDOW = 300;
const LIMIT = 40;
// The same of the log.
const SPAN = 25;
const LOGGED = 10;

const redis = connect();
const windows = new Map();
let requests = 0;
let refused = 0;

/** Several share these windows. */
async function* counted(places) {
  for (;;) {
    for (const tag of places) {
      requests += 1;
      const key = `${tag}:${Math.floor(requests / WINDOW)}`;
      const [[hits], repeated] = await attempt(() =>
        replies(redis.multi().incr(key).expire(key, 60)),
      );
      const window = windows.get(key) ?? { asked: 0, passed: 0, repeated: 0 };
      windows.set(key, window);
      window.asked += 1;
      window.passed += Number(hits <= LIMIT);
      window.repeated += repeated;
    }
    yield true;
  }
}

/** Alone with its keys, so that its clock orders the hits. */
async function* logged(logs) {
  for (let now = 0; ; now += 1) {
    for (const { key, times } of logs) {
      const hit = () =>
        redis
          .multi()
          .zremrangebyscore(key, "-inf", now - SPAN)
          .zcard(key)
          .zadd(key, now, now)
          .expire(key, 60);
      const [, before] = await untilDone(() => replies(hit()));
      if (before < LOGGED) {
        times.push(now);
      } else {
        await untilDone(() => redis.zrem(key, now));
        refused += 1;
      }
    }
    yield true;
  }
}

/** The most hits within any span. */
function mostWithin(times) {
  const within = times.map(
    (now, n) => times.slice(0, n + 1).filter((each) => each > now - SPAN).length,
  );
  return Math.max(...within);
}

async function main() {
  const places = await tags(redis, "limit");
  const logs = places.map((tag) => ({ key: `${tag}log`, times: [] }));
  await throughAKill([counted(places), counted(places), counted(places), logged(logs)]);

  const all = [...windows.values()];
  const sum = (name) => all.reduce((total, window) => total + window[name], 0);
  const tooFew = ({ asked, passed, repeated }) => passed < Math.min(LIMIT, asked) - repeated;
  finish({
    asked: sum("asked"),
    passed: sum("passed"),
    excess: all.filter(({ passed }) => passed > LIMIT).length,
    full: all.filter(({ passed }) => passed === LIMIT).length,
    short: all.filter(tooFew).length,
    logged: logs.reduce((total, { times }) => total + times.length, 0),
    refused,
    most: Math.max(...logs.map(({ times }) => mostWithin(times))),
  });
}

main();
