// Uses a cluster with ioredis as the user `app`, which may access only the keys `app:*`.

"use strict";

const { PATIENCE, connect } = require("./program");

async function main() {
  const redis = connect({ username: "app", password: "pw" });
  // The library would retry a rejected connection forever.
  setTimeout(() => process.exit(1), PATIENCE * 1000).unref();
  let count = 0;
  for (let number = 0; number < 20; number += 1) {
    const key = `app:js:${number}`;
    await redis.set(key, key);
    count += Number((await redis.get(key)) === key);
  }
  const error = await redis.get("other").then(String, (error) => error.message);
  console.log(`${count} keys, ${error.startsWith("NOPERM") ? "denied" : error}`);
  redis.disconnect();
}

main();
