// A store of sessions: hashes that expire.
//
// What is read is what was acknowledged last; sessions keep their time to live, and those whose
// time is over are gone.

"use strict";

const { isDeepStrictEqual } = require("node:util");
const { PATIENCE, connect, finish, replies, tags, throughAKill, untilDone } = require("./program");

const USERS = 3;
const SESSIONS = 9;
const TTL = 600;
const SHORT_MS = 1500;

const redis = connect();
// What was acknowledged, by key.
const stored = new Map();
let written = 0;
let wrong = 0;

async function differs(key) {
  return !isDeepStrictEqual(await untilDone(() => redis.hgetall(key)), stored.get(key));
}

/** Nobody else writes to these sessions. */
async function* user(number, places) {
  const keys = Array.from({ length: SESSIONS }, (_, n) => `${places[n % 3]}:${number}:${n}`);
  for (let n = 0; ; n += 1) {
    const key = keys[n % SESSIONS];
    const field = `field:${Math.floor(Math.random() * 8)}`;
    const session = stored.get(key) ?? {};
    const drop = field in session && n % 4 === 0;
    const changes = { [field]: `value:${n}`, seen: `${n}` };
    const change = drop ? ["hdel", key, field] : ["hset", key, changes];
    await untilDone(() => replies(redis.multi([change, ["expire", key, TTL]])));
    if (drop) delete session[field];
    else Object.assign(session, changes);
    stored.set(key, session);
    written += 1;
    // Of the first primary at the time of the kill, as a rule written to its predecessor.
    const known = keys.filter((each) => stored.has(each));
    wrong += Number(await differs(known[Math.floor(Math.random() * known.length)]));
    yield true;
  }
}

async function main() {
  const places = await tags(redis, "session");
  const brief = places.map((tag) => `${tag}brief`);
  for (const key of brief) {
    await untilDone(() =>
      replies(redis.multi().hset(key, { field: "value" }).pexpire(key, SHORT_MS)),
    );
  }
  const end = Date.now() + SHORT_MS + PATIENCE * 1000;
  await throughAKill(Array.from({ length: USERS }, (_, number) => user(number, places)));

  const keys = [...stored.keys()];
  const lost = (await Promise.all(keys.map(differs))).filter(Boolean).length;
  const ttls = await Promise.all(keys.map((key) => untilDone(() => redis.ttl(key))));
  const left = async () => {
    const found = await Promise.all(brief.map((key) => untilDone(() => redis.exists(key))));
    return found.filter(Boolean).length;
  };
  // They go when their time is over, on whichever node.
  let overdue = await left();
  while (overdue > 0 && Date.now() < end) overdue = await left();
  const endless = ttls.filter((ttl) => ttl <= TTL - 2 * PATIENCE || ttl > TTL).length;
  finish({ written, wrong, lost, endless, overdue });
}

main();
