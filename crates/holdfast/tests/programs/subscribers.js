// Subscribers by ioredis: to channels, to a pattern, and to channels of shards.
//
// When the server of a subscription dies, the library subscribes again by itself. One subscriber of
// each kind is at the server that will be killed.

"use strict";

const { Redis } = require("ioredis");
const { atTheFirst, connect, survivors } = require("./by_ioredis");
const { Publisher, Receiver, Traffic } = require("./messages");
const { TAGS, finish, pass } = require("./starter");

/** Publishers at the primaries that live on, heard by their channels and by a pattern. */
async function ofChannels() {
  const publishers = (await survivors()).map((port, index) => {
    // One way for all its messages, so that they arrive in order.
    const redis = new Redis(port).on("error", pass);
    return new Publisher((number) => redis.publish(`news:${index}`, number));
  });
  const channels = publishers.map((_, index) => `news:${index}`);
  const [byName, byPattern, anywhere] = [0, 1, 2].map(() => new Receiver(publishers));
  const take = (receiver) => (channel, number) =>
    receiver.take(publishers[channel.split(":")[1]], Number(number));
  const named = await atTheFirst((redis) => redis.subscribe(...channels));
  named.on("message", take(byName));
  const pattern = await atTheFirst((redis) => redis.psubscribe("news:*"));
  pattern.on("pmessage", (_, channel, number) => take(byPattern)(channel, number));
  const other = connect();
  await other.subscribe(...channels);
  other.on("message", take(anywhere));
  return [publishers, [byName, byPattern, anywhere]];
}

/** A publisher for a channel in each third of the slots, all heard by one client. */
async function ofShards() {
  const redis = connect();
  const channels = TAGS.map((tag) => `${tag}shard`);
  const publishers = channels.map(
    (channel) => new Publisher((number) => redis.spublish(channel, number)),
  );
  const receiver = new Receiver(publishers);
  const subscriber = connect({ shardedSubscribers: true });
  subscriber.on("smessage", (channel, number) =>
    receiver.take(publishers[channels.indexOf(channel)], Number(number)),
  );
  for (const channel of channels) await subscriber.ssubscribe(channel);
  return [publishers, [receiver]];
}

async function main() {
  const [[publishers, receivers], [shards, ofThem]] = [await ofChannels(), await ofShards()];
  const traffic = new Traffic([...publishers, ...shards], [...receivers, ...ofThem]);
  finish(await traffic.throughADeath());
}

main();
