// Clients of ioredis for programs that send messages.

"use strict";

const { Cluster, Redis } = require("ioredis");
const { IN_CLUSTER, PORT, pass, until } = require("./starter");

/** A client of the cluster, or of the single server. It connects again by itself. */
function connect(options = {}) {
  const redis = IN_CLUSTER
    ? new Cluster([{ host: "127.0.0.1", port: PORT }], options)
    : new Redis({ port: PORT, ...options.redisOptions });
  return redis.on("error", pass);
}

/** The ports of the primaries that will not be killed, or of the single server. */
async function survivors() {
  if (!IN_CLUSTER) return [PORT];
  const redis = connect();
  await until("the cluster is known", () => redis.nodes("master").length === 3);
  const ports = redis.nodes("master").map((node) => node.options.port);
  redis.disconnect();
  return ports.filter((port) => port !== PORT);
}

let attempts = 0;

/** A client that has subscribed at the server that will be killed: the library draws one. */
async function atTheFirst(subscribe) {
  const first = new Redis(PORT);
  let redis;
  await until("the library draws the first server", async () => {
    redis?.disconnect();
    const connectionName = `subscriber-${(attempts += 1)}`;
    redis = connect({ redisOptions: { connectionName } });
    await subscribe(redis);
    return (await first.client("LIST", "TYPE", "pubsub")).includes(`${connectionName} `);
  });
  first.disconnect();
  return redis;
}

module.exports = { atTheFirst, connect, survivors };
