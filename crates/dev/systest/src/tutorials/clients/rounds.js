// What clients.rs says, for any library in JavaScript whose commands are promises.

"use strict";

const { setTimeout: sleep } = require("node:timers/promises");

const [role, mode, key, ...ports] = process.argv.slice(2);
const channel = `${key}news`;

async function untilDone(ask) {
  for (;;) {
    try {
      return await ask();
    } catch (error) {
      console.log("error", error.name, String(error.message).split("\n")[0]);
      await sleep(50);
    }
  }
}

async function push(redis) {
  await untilDone(() => redis.setex(`${key}session`, 600, "who"));
  for (let number = 1; ; number += 1) {
    await untilDone(() => redis.lpush(`${key}jobs`, number));
    console.log("pushed", number);
    await untilDone(() => redis.publish(channel, number));
    const left = await untilDone(() => redis.pttl(`${key}session`));
    console.log("ends", Date.now() + left);
    await sleep(20);
  }
}

async function pop(redis) {
  for (;;) {
    const job = await untilDone(() => redis.brpop(`${key}jobs`, 2));
    if (job !== null) console.log("popped", job[1]);
  }
}

/** `subscribe` subscribes to a channel, for as long as the library does so by itself. */
function play(redis, subscribe) {
  if (role === "push") return push(redis);
  if (role === "pop") return pop(redis);
  redis.on("message", (_, number) => console.log("heard", number));
  return subscribe(redis, channel);
}

module.exports = { mode, play, ports, untilDone };
