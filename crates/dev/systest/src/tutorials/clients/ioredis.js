// What clients.rs says, with ioredis. It subscribes again by itself.

"use strict";

const { Cluster, Redis } = require("ioredis");
const { mode, play, ports, untilDone } = require("./rounds");

const places = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const redis =
  mode === "sentinel" ? new Redis({ sentinels: places, name: "mymaster" }) : new Cluster(places);
// It connects again by itself.
redis.on("error", () => {});

play(redis, async (redis, channel) => {
  await untilDone(() => redis.subscribe(channel));
  console.log("subscribed");
});
