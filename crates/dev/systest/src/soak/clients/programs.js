// ioredis, node-redis and BullMQ with default settings. programs.rs describes the output.

const { setTimeout: sleep } = require("node:timers/promises");

// The braces keep BullMQ's keys in one slot.
const QUEUE = "{jobs}";
const connection = { host: "127.0.0.1" };

/** @param {Error} error */
const reportError = (error) => console.log(`error ${error.message}`);

/**
 * @param {string} event
 * @param {number} pause
 * @param {(number: number) => Promise<number>} request
 */
async function repeat(event, pause, request) {
  for (let number = 1; ; number++) {
    try {
      console.log(`${event} ${await request(number)}`);
    } catch (error) {
      reportError(error);
      await sleep(100);
    }
    await sleep(pause);
  }
}

const programs = {
  ioredis() {
    const client = new (require("ioredis"))().on("error", reportError);
    return repeat("counted", 5, () => client.incr("ioredis"));
  },
  async "node-redis"() {
    const client = await require("redis").createClient().on("error", reportError).connect();
    return repeat("counted", 5, () => client.incr("node-redis"));
  },
  bullmq() {
    const queue = new (require("bullmq").Queue)(QUEUE, { connection }).on("error", reportError);
    return repeat("sent", 50, (job) => queue.add("work", job).then(() => job));
  },
  "bullmq-worker"() {
    const work = async (job) => console.log(`done ${job.data}`);
    new (require("bullmq").Worker)(QUEUE, work, { connection }).on("error", reportError);
  },
};

programs[process.argv[2]]();
