// Visitors of a site with a rate limit: by `rate-limiter-flexible`, or by Express with
// `express-rate-limit` and `rate-limit-redis`.
//
// In a window just as many pass as may. Only when a server dies it may be fewer: a request that was
// not answered is asked again, and counts twice. Who was refused passes at the time he was told.

"use strict";

const { once } = require("node:events");
const { setTimeout: sleep } = require("node:timers/promises");
const { connect } = require("./by_ioredis");
const { IN_CLUSTER, PORT, TAGS, fail, finish, pass } = require("./starter");
const { calmSince, now, workThroughADeath } = require("./workers");

const ROUNDS = 30;
const VISITORS = 6;
// How often each of them comes in a window, and how many of them may pass.
const VISITS = 5;
const LIMIT = 20;
// Longer than the program runs; and short enough to see the end of it.
const LONG_S = 600;
const SHORT_S = 1;

/** By `rate-limiter-flexible`. A visit tells when to come again, or that it passed. */
function flexible() {
  const { RateLimiterRedis } = require("rate-limiter-flexible");
  const storeClient = connect();
  return async (duration) => {
    const keyPrefix = `limit:${duration}`;
    const limiter = new RateLimiterRedis({ storeClient, keyPrefix, points: LIMIT, duration });
    return async (key) => {
      try {
        await limiter.consume(key);
        return 0;
      } catch (refusal) {
        if (refusal instanceof Error) throw refusal;
        return refusal.msBeforeNext;
      }
    };
  };
}

/** A client of node-redis, as the documentation of `rate-limit-redis` has it. */
async function store(prefix) {
  const { createClient, createCluster } = require("redis");
  const { RedisStore } = require("rate-limit-redis");
  const url = `redis://127.0.0.1:${PORT}`;
  const redis = IN_CLUSTER ? createCluster({ rootNodes: [{ url }] }) : createClient({ url });
  // It connects again by itself.
  await redis.on("error", pass).connect();
  if (!IN_CLUSTER) {
    return new RedisStore({ prefix, sendCommand: (...words) => redis.sendCommand(words) });
  }
  const sendCommandCluster = ({ key, isReadOnly, command }) =>
    redis.sendCommand(key, isReadOnly, command);
  return new RedisStore({ prefix, sendCommandCluster });
}

/** A site of Express, with a limit for each name that visitors give. */
async function site(duration) {
  const express = require("express");
  const { rateLimit } = require("express-rate-limit");
  const limiter = rateLimit({
    windowMs: duration * 1000,
    limit: LIMIT,
    standardHeaders: "draft-6",
    keyGenerator: (request) => request.get("visitor"),
    store: await store(`limit:${duration}:`),
  });
  const app = express();
  app.use(limiter);
  app.get("/", (_, response) => response.send("welcome"));
  app.use((error, _request, response, _next) => response.status(500).send(String(error)));
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${server.address().port}/`;
  return async (visitor) => {
    const response = await fetch(url, { headers: { visitor } });
    const text = await response.text();
    if (response.status === 500) throw new Error(text);
    return response.status === 200 ? 0 : Number(response.headers.get("retry-after")) * 1000;
  };
}

const figures = { asked: 0, passed: 0, failed: 0, excess: 0, short: 0, late: 0 };
const windows = new Map();

/** Comes until there is an answer; when to come again. */
async function come(visit, key) {
  for (;;) {
    const then = now();
    try {
      const wait = await visit(key);
      figures.asked += 1;
      figures.passed += Number(wait === 0);
      return wait;
    } catch (error) {
      if (calmSince(then)) throw error;
      figures.failed += 1;
      await sleep(5);
    }
  }
}

/** Several share these windows. */
async function* share(visit) {
  for (let round = 0; ; round += 1) {
    const key = `${TAGS[round % TAGS.length]}:${round}`;
    const window = windows.get(key) ?? { asked: 0, passed: 0, calm: true, began: now() };
    windows.set(key, window);
    for (let count = 0; count < VISITS; count += 1) {
      const wait = await come(visit, key);
      window.calm &&= calmSince(window.began);
      window.asked += 1;
      window.passed += Number(wait === 0);
    }
    yield;
  }
}

/** Comes until he is refused, and then at the time he was told. */
async function* comeAgain(visit, number) {
  const key = `${TAGS[number % TAGS.length]}again`;
  for (;;) {
    const wait = await come(visit, key);
    if (wait > 0) {
      await sleep(wait + 1);
      figures.late += Number((await come(visit, key)) > 0);
    }
    yield;
  }
}

async function main() {
  const limit = process.argv[4] === "express" ? site : flexible();
  const [long, short] = [await limit(LONG_S), await limit(SHORT_S)];
  const visitors = Array.from({ length: VISITORS }, () => share(long));
  const patient = TAGS.map((_, number) => comeAgain(short, number));
  const back_ms = await workThroughADeath([...visitors, ...patient], ROUNDS);
  for (const { asked, passed, calm } of windows.values()) {
    figures.excess += Number(passed > LIMIT);
    figures.short += Number(calm && passed < Math.min(asked, LIMIT));
  }
  finish({ back_ms, ...figures });
}

main().catch(fail);
