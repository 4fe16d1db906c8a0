// What programs that send messages have in common: publishers that number what they send, receivers
// that keep account of it, and a run through the death of a primary.
//
// PUBLISH promises at most once: around the kill messages may be missed. But none may be missed
// before it, or after all servers are well again, and none comes twice; with one exception. What
// was on its way when a server died may come again: libraries repeat a PUBLISH that was not
// answered, and nodes of a cluster hear of a message one after the other, so that who goes from one
// node to another may hear it at both.

"use strict";

const { setTimeout: sleep } = require("node:timers/promises");
const { PATIENCE, throughADeath, until, within } = require("./starter");

// Messages of each publisher before the kill, and after all is well.
const MESSAGES = 300;
// How long a publisher rests between two of them, in milliseconds.
const PACE_MS = 2;

/** Sends numbers, one after the other. */
class Publisher {
  constructor(send) {
    this.send = send;
    // The first number that is not yet on its way.
    this.next = 0;
    this.refused = new Set();
    this.over = false;
  }

  async run() {
    while (!this.over) {
      const number = this.next;
      this.next += 1;
      await this.send(number).catch(() => this.refused.add(number));
      await sleep(PACE_MS);
    }
  }
}

/** Must get what these publishers send, and nothing else; in order, if one way leads to it. */
class Receiver {
  constructor(publishers, { ordered = true } = {}) {
    this.got = new Map(publishers.map((publisher) => [publisher, new Set()]));
    this.last = new Map(publishers.map((publisher) => [publisher, -1]));
    this.ordered = ordered;
    this.repeats = [];
    this.disordered = 0;
    this.strange = 0;
  }

  take(publisher, number) {
    const got = this.got.get(publisher);
    if (!got) {
      this.strange += 1;
      return;
    }
    const last = this.last.get(publisher);
    if (got.has(number)) this.repeats.push([publisher, number]);
    else if (this.ordered && number < last) this.disordered += 1;
    got.add(number);
    this.last.set(publisher, Math.max(last, number));
  }

  /** How many numbers of a range it has not got, but for those that do not matter. */
  lacks(publisher, from, to, without = new Set()) {
    const got = this.got.get(publisher);
    let count = 0;
    for (let number = from; number < to; number += 1) {
      count += Number(!got.has(number) && !without.has(number));
    }
    return count;
  }
}

/** Publishers and their receivers, from the first message to the last. */
class Traffic {
  constructor(publishers, receivers) {
    this.publishers = publishers;
    this.receivers = receivers;
  }

  /** Where all publishers are. */
  marks() {
    return new Map(this.publishers.map((publisher) => [publisher, publisher.next]));
  }

  /** The sum of a figure over everybody who is heard by somebody. */
  sum(figure) {
    const ways = this.receivers.flatMap((receiver) =>
      [...receiver.got.keys()].map((publisher) => figure(receiver, publisher)),
    );
    return ways.reduce((sum, count) => sum + count, 0);
  }

  /** Lets each publisher send its share; how many messages did not come, and where they end. */
  async share(from) {
    await until("messages are sent", () =>
      this.publishers.every((publisher) => publisher.next >= from.get(publisher) + MESSAGES),
    );
    const to = this.marks();
    const lost = () =>
      this.sum((receiver, each) => receiver.lacks(each, from.get(each), to.get(each)));
    await within(PATIENCE, () => lost() === 0);
    return [lost(), to];
  }

  /** Waits until all receivers get messages that are sent from now on. */
  async heard() {
    const now = this.marks();
    const deaf = (receiver, publisher) => Number(receiver.last.get(publisher) < now.get(publisher));
    await until("messages come again", () => this.sum(deaf) === 0);
  }

  /** Goes on until a primary has died and all is well again. `check` is asked before and after. */
  async throughADeath(check = async () => {}) {
    const running = this.publishers.map((publisher) => publisher.run());
    const start = new Map(this.publishers.map((publisher) => [publisher, 0]));
    const [lostBefore, working] = await this.share(start);
    await check();
    const repeats = () => this.receivers.flatMap((receiver) => receiver.repeats);
    const twiceBefore = repeats().length;
    let killed;
    const back_ms = await throughADeath(() => {
      killed = this.marks();
      return this.heard();
    });
    await this.heard();
    const well = this.marks();
    const [lostAfter] = await this.share(well);
    await check();
    for (const publisher of this.publishers) publisher.over = true;
    await Promise.all(running);
    // What was refused is not missed.
    const missed = (receiver, publisher) =>
      receiver.lacks(publisher, working.get(publisher), well.get(publisher), publisher.refused);
    const sentBefore = ([publisher, number]) => number < killed.get(publisher);
    const again = repeats().slice(twiceBefore).filter(sentBefore).length;
    const all = (figure) => this.receivers.reduce((sum, receiver) => sum + receiver[figure], 0);
    return {
      got: this.sum((receiver, publisher) => receiver.got.get(publisher).size),
      back_ms,
      missed: this.sum(missed),
      lost: lostBefore + lostAfter,
      again,
      twice: repeats().length - again,
      disordered: all("disordered"),
      strange: all("strange"),
    };
  }
}

module.exports = { Publisher, Receiver, Traffic };
