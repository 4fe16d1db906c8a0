// What clients.rs says, with thunk-redis, which knows clusters only. It connects again by itself,
// and forgets what it had subscribed to: the program subscribes whenever a connection is lost or
// made.

"use strict";

const { setTimeout: sleep } = require("node:timers/promises");
const { createClient } = require("thunk-redis");
const { play, ports, untilDone } = require("./rounds");

// By default it tries a dead node for 27 seconds before it asks another who has the slot.
const redis = createClient(ports.map(Number), { maxAttempts: 1, usePromise: true });
redis.on("error", () => {});

// It never settles a command without a key whose connection was lost.
const publish = redis.publish.bind(redis);
redis.publish = (...words) => {
  const late = sleep(2000).then(() => Promise.reject(new Error("no answer to PUBLISH")));
  return Promise.race([publish(...words), late]);
};

play(redis, (redis, channel) => {
  const subscribe = async () => {
    await untilDone(() => redis.subscribe(channel));
    console.log("subscribed");
  };
  redis.on("connection", subscribe).on("reconnecting", subscribe);
});
