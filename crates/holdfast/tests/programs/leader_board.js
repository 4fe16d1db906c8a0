// Leader boards: many add to their players' scores.
//
// A score is the sum of the acknowledged increments, or more by what was repeated because no answer
// came. Ranks and the first ten are what the scores say.

"use strict";

const { attempt, connect, finish, replies, tags, throughAKill, untilDone } = require("./program");

const ADDERS = 3;
const PLAYERS = 12;

const redis = connect();
let points = 0;
let unsorted = 0;

/** A board, and by player what was acknowledged and what may have been added beside it. */
function empty(tag) {
  return { key: `${tag}board`, sums: {}, extra: {} };
}

/** Nobody else adds to these players' scores. */
async function* adder(number, boards) {
  const players = Array.from({ length: PLAYERS }, (_, n) => `player:${number}:${n}`);
  for (const { key, sums, extra } of boards) {
    await untilDone(() => redis.zadd(key, ...players.flatMap((player) => [0, player])));
    for (const player of players) sums[player] = extra[player] = 0;
  }
  for (;;) {
    for (const { key, sums, extra } of boards) {
      const player = players[Math.floor(Math.random() * PLAYERS)];
      const won = 1 + Math.floor(Math.random() * 100);
      const [[, first], repeated] = await attempt(() =>
        replies(redis.pipeline().zincrby(key, won, player).zrevrange(key, 0, 9, "WITHSCORES")),
      );
      points += won;
      sums[player] += won;
      extra[player] += won * repeated;
      const scores = first.filter((_, n) => n % 2 === 1).map(Number);
      unsorted += Number(scores.some((score, n) => score > scores[n - 1]));
    }
    yield true;
  }
}

/** How many scores are too low, too high, and how many ranks are wrong. */
async function check({ key, sums, extra }) {
  const players = Object.keys(sums);
  const scores = await untilDone(() => redis.zmscore(key, players));
  const ranking = players
    .map((player, n) => ({ player, score: Number(scores[n]) }))
    // Equal scores are in the order of names, and a reversed range turns that, too.
    .sort((a, b) => b.score - a.score || (a.player < b.player ? 1 : -1));
  const ranks = await untilDone(() =>
    replies(redis.pipeline(ranking.map(({ player }) => ["zrevrank", key, player]))),
  );
  const first = await untilDone(() => redis.zrevrange(key, 0, 9));
  return {
    low: ranking.filter(({ player, score }) => score < sums[player]).length,
    high: ranking.filter(({ player, score }) => score > sums[player] + extra[player]).length,
    wrong:
      ranks.filter((rank, n) => rank !== n).length +
      first.filter((player, n) => player !== ranking[n].player).length,
  };
}

async function main() {
  const boards = (await tags(redis, "board")).map(empty);
  await throughAKill(Array.from({ length: ADDERS }, (_, number) => adder(number, boards)));
  const found = await Promise.all(boards.map(check));
  const sum = (name) => found.reduce((total, each) => total + each[name], 0);
  finish({ points, low: sum("low"), high: sum("high"), wrong: sum("wrong"), unsorted });
}

main();
