// Jobs of Bull, BullMQ or Bee-Queue: some fail at first, some are to be done later, and some before
// others.
//
// Every acknowledged job is done, and has the right result. It is done twice only when a server
// died meanwhile. In a cluster all keys of Bull and BullMQ have a prefix with a hash tag, as their
// documentation says; Bee-Queue knows no clusters.

"use strict";

const { setTimeout: sleep } = require("node:timers/promises");
const { connect } = require("./by_ioredis");
const { PATIENCE, PORT, TAGS, fail, finish, pass, until, within } = require("./starter");
const { calmSince, now, workThroughADeath } = require("./workers");

const ROUNDS = 20;
const CLIENTS = 12;
// How many jobs are done at a time.
const CONCURRENCY = 8;
const DELAY_MS = 200;
// Jobs that wait when the server dies, and how long each takes.
const WAITING = 100;
const LONG_MS = 50;
// How soon a job is taken up again whose worker is silent.
const STALLED_MS = 2000;
// Jobs that wait together, of several priorities.
const RANKED = 30;

/** A queue of Bull. */
class Bull {
  constructor(name) {
    const Queue = require("bull");
    // What Bull asks of connections that wait; its others must not speak to a server that loads.
    const waiting = { maxRetriesPerRequest: null, enableReadyCheck: false };
    this.queue = new Queue(name, {
      prefix: `${TAGS[0]}bull`,
      createClient: (type) => connect({ redisOptions: type === "client" ? {} : waiting }),
      settings: { lockDuration: STALLED_MS, stalledInterval: STALLED_MS },
    });
    this.queue.on("error", pass);
    this.results = new Map();
  }

  async add(id, { fails = 0, delay, priority }) {
    const options = { attempts: fails + 1, backoff: 50, delay, priority, jobId: id };
    await this.queue.add({ id }, options);
  }

  work(concurrency, handler) {
    this.queue.process(concurrency, (job) => handler(job.data.id)).catch(fail);
  }

  /** Whether a job is done; its result is kept with it. */
  async isDone(id) {
    const job = await this.queue.getJob(id);
    const done = Boolean(await job?.isCompleted());
    if (done) this.results.set(id, job.returnvalue);
    return done;
  }
}

/** A queue of BullMQ, and who reads the stream of its events. */
class BullMQ {
  constructor(name) {
    const { Queue, QueueEvents, Worker } = require("bullmq");
    const options = (more) => ({
      prefix: `${TAGS[0]}bull`,
      connection: connect({ redisOptions: { maxRetriesPerRequest: null } }),
      ...more,
    });
    this.queue = new Queue(name, options()).on("error", pass);
    this.worker = (handler, more) => new Worker(name, handler, options(more)).on("error", pass);
    this.results = new Map();
    // From the first event on: jobs may be done before it has begun to read.
    const events = new QueueEvents(name, options({ lastEventId: "0" })).on("error", pass);
    events.on("completed", ({ jobId, returnvalue }) => {
      const id = jobId.replace("job-", "");
      // A job may be carried out again after a death, but it is completed once.
      figures.twice += Number(this.results.has(id));
      this.results.set(id, returnvalue);
    });
  }

  async add(id, { fails = 0, delay, priority }) {
    // It keeps plain numbers for the IDs that it gives itself.
    const options = { attempts: fails + 1, backoff: 50, delay, priority, jobId: `job-${id}` };
    await this.queue.add("square", { id }, options);
  }

  work(concurrency, handler) {
    const options = { concurrency, lockDuration: STALLED_MS, stalledInterval: STALLED_MS };
    this.worker((job) => handler(job.data.id), options);
  }

  /** Whether a job is done, and the stream has told its result: unlike a message, it must. */
  async isDone(id) {
    return this.results.has(id) && (await this.queue.getJobState(`job-${id}`)) === "completed";
  }
}

/** A queue of Bee-Queue. */
class Bee {
  constructor(name) {
    const Queue = require("bee-queue");
    const redis = { host: "127.0.0.1", port: PORT };
    this.queue = new Queue(name, {
      redis,
      stallInterval: STALLED_MS,
      activateDelayedJobs: true,
      delayedDebounce: 10,
      // Otherwise it believes what it was told last of a job, and messages may be missed.
      storeJobs: false,
      // How soon it looks for jobs whose time was missed while the server was away.
      nearTermWindow: STALLED_MS,
    });
    this.queue.on("error", (error) => this.mend(error).catch(fail));
    this.results = new Map();
    this.queue.on("job succeeded", (id, result) => this.results.set(id, result));
    // It leaves this to one of all workers.
    this.queue.checkStalledJobs(STALLED_MS / 2).catch(fail);
    const more = { isWorker: false, getEvents: false, activateDelayedJobs: false };
    this.again = () => new Queue(name, { redis, ...more });
  }

  /** A server that was started again does not know its scripts; a new queue loads them. */
  async mend(error) {
    if (!/^NOSCRIPT /.test(error.message)) return pass(error);
    const queue = this.again();
    queue.on("error", pass);
    await queue.ready();
    await queue.close();
  }

  async add(id, { fails, delay }) {
    const job = this.queue.createJob({ id }).setId(id).retries(fails).backoff("fixed", 50);
    if (delay) job.delayUntil(Date.now() + delay);
    try {
      await job.save();
    } catch (error) {
      await this.mend(error);
      throw error;
    }
  }

  work(concurrency, handler) {
    this.queue.process(concurrency, (job) => handler(job.data.id));
  }

  /** Whether a job is done; its result came in a message, if at all. */
  async isDone(id) {
    return (await this.queue.getJob(id))?.status === "succeeded";
  }
}

const jobs = new Map();
const figures = { done: 0, retried: 0, again: 0, lost: 0, twice: 0, wrong: 0, early: 0 };

/** Every third job fails the first two times, and every third is to be done later. */
function order(id, takes_ms) {
  const kind = id % 3;
  const job = { fails: kind === 1 ? 2 : 0, delay: kind === 2 ? DELAY_MS : undefined, takes_ms };
  const done = new Promise((resolve) => (job.settle = resolve));
  return Object.assign(job, { due: Date.now() + (job.delay ?? 0), phases: [], done });
}

/** Does a job. */
async function carryOut(id) {
  const job = jobs.get(Number(id));
  figures.early += Number(Date.now() < job.due);
  job.phases.push(now());
  await sleep(job.takes_ms);
  if (job.phases.length <= job.fails) throw new Error("not this time");
  job.settle();
  return id * id;
}

/** Asks for a job until it is acknowledged. */
async function ask(queue, takes_ms = 1) {
  const id = jobs.size + 1;
  const job = order(id, takes_ms);
  jobs.set(id, job);
  await until("a job is taken", async () => {
    const then = now();
    try {
      await queue.add(`${id}`, job);
      return true;
    } catch (error) {
      if (calmSince(then)) throw error;
      return false;
    }
  });
  return job;
}

/** Has one job after the other done. */
async function* askForMore(queue) {
  for (;;) {
    const job = await ask(queue);
    await job.done;
    yield;
  }
}

/** Jobs of several priorities that wait for the first worker: how many come too late. */
async function disordered(queue) {
  const ranks = Array.from({ length: RANKED }, (_, id) => 1 + ((id * 7) % 5));
  for (const [id, priority] of ranks.entries()) await queue.add(`${id}`, { priority });
  const order = [];
  queue.work(1, async (id) => order.push(ranks[id]));
  await until("all ranks are done", () => order.length === RANKED);
  return order.filter((rank, place) => rank < order[place - 1]).length;
}

async function main() {
  const Queue = { bull: Bull, bullmq: BullMQ, bee: Bee }[process.argv[4]];
  const queue = new Queue("jobs");
  queue.work(CONCURRENCY, carryOut);
  const before = Queue === Bee ? 0 : await disordered(new Queue("before"));
  const clients = Array.from({ length: CLIENTS }, () => askForMore(queue));
  const back_ms = await workThroughADeath(clients, ROUNDS, () =>
    Promise.all(Array.from({ length: WAITING }, () => ask(queue, LONG_MS))),
  );
  const after = Queue === Bee ? 0 : await disordered(new Queue("after"));

  const undone = new Set(jobs.keys());
  await within(PATIENCE, async () => {
    for (const id of undone) if (await queue.isDone(`${id}`)) undone.delete(id);
    return undone.size === 0;
  });
  for (const [id, { fails, phases }] of jobs) {
    figures[undone.has(id) ? "lost" : "done"] += 1;
    figures.retried += Number(fails > 0);
    figures.wrong += Number((queue.results.get(`${id}`) ?? id * id) !== id * id);
    const more = phases.length > fails + 1;
    const calmly = phases.every((phase) => phase === phases[0] && phase !== 1);
    figures.again += Number(more && !calmly);
    figures.twice += Number(more && calmly);
  }
  finish({ back_ms, ...figures, disordered: before + after });
}

main().catch(fail);
