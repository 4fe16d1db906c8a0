// Counts through Sentinels with node-redis, which connects and subscribes again by itself.

"use strict";

const { createSentinel } = require("redis");
const { SENTINELS, count, hear } = require("./counting");

const connect = () =>
  createSentinel({ name: "db", sentinelRootNodes: SENTINELS })
    .on("error", () => {})
    .connect();

async function main() {
  const [sentinel, publisher] = [await connect(), await connect()];
  await sentinel.subscribe("beats", hear);
  count(
    () => sentinel.incr("node-redis"),
    () => publisher.publish("beats", "beat"),
  );
}

main();
