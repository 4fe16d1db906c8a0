// A chat by Socket.IO: three servers that share their rooms through its Redis adapter, and clients
// at each of them.
//
// A broadcast reaches every client exactly once, one to a room only who is in it, and
// fetchSockets() finds the clients of all servers. 'plain' takes the usual adapter, 'sharded' the
// one that uses channels of shards, 'streams' the one that reads a stream. The clients of Redis are
// those of ioredis: with node-redis the adapter counts the servers at primaries only, and after a
// failover some have subscribed at a replica.

"use strict";

const { once } = require("node:events");
const http = require("node:http");
const { createAdapter, createShardedAdapter } = require("@socket.io/redis-adapter");
const streams = require("@socket.io/redis-streams-adapter");
const { Server } = require("socket.io");
const { io } = require("socket.io-client");
const { atTheFirst, connect } = require("./by_ioredis");
const { Publisher, Receiver, Traffic } = require("./messages");
const { TAGS, fail, finish, pass, until } = require("./starter");

const ADAPTER = process.argv[4];
const SERVERS = 3;
// Of each server; every second one is in the room.
const CLIENTS = 4;
const ROOM = "even";

// The adapter does not wait for what it publishes: what fails while a primary is replaced comes up
// here, and the messages are counted as missed.
process.on("unhandledRejection", pass);

/** An adapter whose messages come by the server that will be killed. */
async function adapt() {
  if (ADAPTER === "streams") {
    return streams.createAdapter(connect(), { streamName: `${TAGS[0]}chat` });
  }
  if (ADAPTER === "sharded") {
    const subscriber = connect({ shardedSubscribers: true });
    return createShardedAdapter(connect(), subscriber, { channelPrefix: `${TAGS[0]}chat` });
  }
  const subscriber = await atTheFirst((redis) => redis.subscribe("any"));
  return createAdapter(connect(), subscriber);
}

/** A server of the chat, with connections to Redis of its own. */
async function serve() {
  const adapter = await adapt();
  const web = http.createServer();
  const server = new Server(web, { adapter });
  server.on("connection", (socket) => {
    if (socket.handshake.auth.room) socket.join(socket.handshake.auth.room);
    socket.emit("welcome");
  });
  web.listen(0, "127.0.0.1");
  await once(web, "listening");
  return server;
}

/** A client at a server, and the account of what it gets. */
async function join(server, number, [toAll, toRoom]) {
  const room = number % 2 === 0 ? ROOM : undefined;
  const publishers = [...toAll, ...toRoom];
  // In a cluster each message may take another way.
  const receiver = new Receiver(room ? publishers : toAll, { ordered: false });
  const socket = io(`http://127.0.0.1:${server.httpServer.address().port}`, {
    auth: { room },
    transports: ["websocket"],
  });
  socket.on("news", (publisher, message) => receiver.take(publishers[publisher], message));
  await once(socket, "welcome");
  return receiver;
}

/** Whether every server finds all clients, and those in the room. It fails when one is silent. */
async function countsAll(servers) {
  const counts = servers.flatMap((server) => [
    server.fetchSockets(),
    server.in(ROOM).fetchSockets(),
  ]);
  const found = (await Promise.all(counts)).map((sockets) => sockets.length);
  const all = SERVERS * CLIENTS;
  return found.every((count, index) => count === (index % 2 === 0 ? all : all / 2));
}

async function main() {
  const servers = [];
  for (let number = 0; number < SERVERS; number += 1) servers.push(await serve());
  const toAll = servers.map(
    (server, index) => new Publisher(async (number) => server.emit("news", index, number)),
  );
  const toRoom = servers.map(
    (server, index) =>
      new Publisher(async (number) => server.to(ROOM).emit("news", SERVERS + index, number)),
  );
  const joined = servers.flatMap((server) =>
    Array.from({ length: CLIENTS }, (_, number) => join(server, number, [toAll, toRoom])),
  );
  const receivers = await Promise.all(joined);
  const traffic = new Traffic([...toAll, ...toRoom], receivers);
  // Servers know one another a moment after they have begun, or have been given another primary.
  const find = () =>
    until("all servers find all clients", () => countsAll(servers).catch(() => false));
  await find();
  finish(await traffic.throughADeath(find));
}

main().catch(fail);
