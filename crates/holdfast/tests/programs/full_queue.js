// Adds BullMQ jobs until the server's memory is full, and then lets a worker do all of them.
// Prints how many were added and done. The argument is the server's port.

"use strict";

const { Queue, Worker } = require("bullmq");

const connection = { host: "127.0.0.1", port: Number(process.argv[2]) };
const PAYLOAD = "x".repeat(50_000);

async function fill() {
  const queue = new Queue("full", { connection });
  for (let added = 0; ; added += 1) {
    try {
      await queue.add("job", { PAYLOAD }, { removeOnComplete: true });
    } catch (error) {
      if (!error.message.includes("OOM")) throw error;
      return added;
    }
  }
}

async function main() {
  const added = await fill();
  const { promise, resolve, reject } = Promise.withResolvers();
  let done = 0;
  const worker = new Worker("full", async () => {}, { connection, concurrency: 4 });
  // The search for stalled jobs at the start precedes the first pop, and may still get OOM.
  worker.on("error", (error) => {
    if (done > 0) reject(error);
  });
  worker.on("completed", () => {
    done += 1;
    if (done === added) resolve();
  });
  await promise;
  console.log(JSON.stringify({ added, done }));
  process.exit(0);
}

main();
