// A BullMQ producer and worker. Prints `queued N` and `done N`; stops producing when its input ends.
const { Queue, Worker } = require('bullmq');

const connection = { host: process.env.HOST, password: process.env.REDISCLI_AUTH, connectTimeout: 500 };
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const work = async (job) => {
  await pause(20);
  console.log(`done ${job.data}`);
};
const options = { connection, concurrency: 4, lockDuration: 5000, stalledInterval: 5000, maxStalledCount: 10 };
new Worker('jobs', work, options).on('error', () => {});

const queue = new Queue('jobs', { connection }).on('error', () => {});
process.stdin.resume();
(async () => {
  for (let number = 0; !process.stdin.readableEnded; number++) {
    await queue.add('job', number).then(() => console.log(`queued ${number}`), () => {});
    await pause(50);
  }
})();
