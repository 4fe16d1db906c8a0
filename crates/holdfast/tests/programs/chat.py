"""A chat by Django Channels, whose Redis layer knows no clusters: servers that share a room.

What is said in the room comes to everybody in it, once. Only around the death of the server may
something be missed: the layer promises at most once.
"""

import asyncio
import collections
import itertools
import logging
import threading
import time

from channels_redis.core import RedisChannelLayer
from redis.exceptions import RedisError
from starter import PORT, finish, within
from workers import calm_since, now, work_through_a_death

ROUNDS = 40
SERVERS = 3
# Of each server.
CLIENTS = 4
SPEAKERS = 3
# How long somebody waits until all have heard him, in seconds.
LIMIT = 3

# Who has heard each message, and in which phases each of them.
heard = collections.defaultdict(lambda: collections.defaultdict(list))
guard = threading.Lock()
figures = {"said": 0, "got": 0, "refused": 0, "missed": 0, "lost": 0, "again": 0, "twice": 0}


class Server:
    """A server of the chat, with a thread for its clients."""

    def __init__(self):
        self.layer = RedisChannelLayer(hosts=[("127.0.0.1", PORT)], capacity=1000)
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        for _ in range(CLIENTS):
            channel = self.do(self.join())
            asyncio.run_coroutine_threadsafe(self.listen(channel), self.loop)

    def do(self, task):
        """Waits until its thread has done something."""
        return asyncio.run_coroutine_threadsafe(task, self.loop).result(LIMIT)

    async def join(self):
        channel = await self.layer.new_channel()
        await self.layer.group_add("room", channel)
        return channel

    async def listen(self, channel):
        while True:
            try:
                message = await self.layer.receive(channel)
                with guard:
                    heard[message["text"]][channel].append(now())
            except (RedisError, OSError):
                await asyncio.sleep(0.02)


def count(figure, number=1):
    with guard:
        figures[figure] += number


def speak(server, speaker):
    """Says one thing after the other, each when all have heard the last."""
    everybody = SERVERS * CLIENTS
    for number in itertools.count():
        phase, text = now(), "%d:%d" % (speaker, number)
        try:
            server.do(server.layer.group_send("room", {"type": "say", "text": text}))
        except (RedisError, OSError, TimeoutError):
            if calm_since(phase):
                raise
            count("refused")
            time.sleep(0.02)
            continue
        count("said")
        within(LIMIT, lambda: len(heard[text]) >= everybody)
        calm = calm_since(phase)
        count("lost" if calm else "missed", everybody - len(heard[text]))
        yield


def main():
    # What the layer does beside the calls tells its errors there.
    logging.disable()
    servers = [Server() for _ in range(SERVERS)]
    speakers = [speak(servers[number % SERVERS], number) for number in range(SPEAKERS)]
    back_ms = work_through_a_death(speakers, ROUNDS)
    for phases in itertools.chain.from_iterable(each.values() for each in heard.values()):
        figures["got"] += 1
        # What a client was about to take when the server died is put back for him.
        calmly = set(phases) in ({0}, {2})
        figures["twice" if calmly else "again"] += len(phases) - 1
    finish(back_ms=back_ms, **figures)


main()
