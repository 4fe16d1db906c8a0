// Uses a cluster with ioredis as the user `app`, which may access only the keys `app:*`.
// Arguments: a port and, for TLS, the files of the CA, the client's certificate and its key.

"use strict";

const { readFileSync } = require("fs");
const { PATIENCE, connect } = require("./program");

async function main() {
  const [ca, cert, key] = process.argv.slice(3).map((path) => readFileSync(path));
  const redis = connect({ username: "app", password: "pw", tls: ca && { ca, cert, key } });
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
