// Counts through Sentinels with ioredis, which connects and subscribes again by itself.

"use strict";

const { Redis } = require("ioredis");
const { SENTINELS, count, hear } = require("./counting");

const connect = () => new Redis({ sentinels: SENTINELS, name: "db" }).on("error", () => {});

const [redis, publisher, subscriber] = [connect(), connect(), connect()];
subscriber.subscribe("beats");
subscriber.on("message", hear);
count(
  () => redis.incr("ioredis"),
  () => publisher.publish("beats", "beat"),
);
