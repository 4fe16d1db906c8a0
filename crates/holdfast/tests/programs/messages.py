"""What is behind subscribers.py: publishers that number what they send, receivers that keep account
of it, and a run through the death of a primary. What may be missed stands in messages.js.
"""

import threading
import time

from redis import Redis
from redis.exceptions import ConnectionError, TimeoutError
from starter import PATIENCE, through_a_death, until, within

# Messages of each publisher before the kill, and after all is well.
MESSAGES = 300
# How long a publisher rests between two of them, in seconds.
PACE = 0.002
# What may happen while a server is away. Any other error is a failure.
PASSING = (ConnectionError, TimeoutError)


class Publisher(threading.Thread):
    """Sends numbers by one server, none of them again, whatever became of it."""

    def __init__(self, port, channel):
        super().__init__(daemon=True)
        self.redis = Redis(port=port, socket_timeout=5)
        self.channel = channel
        # The first number that is not yet on its way.
        self.next = 0
        self.refused = set()
        self.over = False

    def run(self):
        while not self.over:
            number = self.next
            self.next += 1
            try:
                self.redis.publish(self.channel, number)
            except PASSING:
                self.refused.add(number)
            time.sleep(PACE)


class Receiver:
    """Keeps account of what comes from each channel, in a thread of the library."""

    def __init__(self, pubsub, channels):
        self.got = {channel: set() for channel in channels}
        self.last = {channel: -1 for channel in channels}
        self.twice = self.disordered = 0
        self.pubsub = pubsub

    def listen(self):
        self.pubsub.run_in_thread(0.1, daemon=True, exception_handler=self.go_on)

    @staticmethod
    def go_on(error, _pubsub, _thread):
        """The library connects and subscribes again when it is asked for the next message."""
        if not isinstance(error, PASSING):
            raise error
        time.sleep(0.01)

    def take(self, message):
        channel, number = message["channel"].decode(), int(message["data"])
        self.twice += number in self.got[channel]
        self.disordered += number < self.last[channel]
        self.got[channel].add(number)
        self.last[channel] = max(self.last[channel], number)


class Traffic:
    """Publishers and their receivers, from the first message to the last."""

    def __init__(self, publishers, receivers):
        self.publishers, self.receivers = publishers, receivers

    def marks(self):
        return {publisher: publisher.next for publisher in self.publishers}

    def lacks(self, start, end):
        """How many numbers from one mark to the other did not come."""
        return sum(
            number not in receiver.got[publisher.channel]
            for receiver in self.receivers
            for publisher in self.publishers
            for number in range(start[publisher], end[publisher])
        )

    def share(self, start):
        """Lets each publisher send its share; how many messages did not come, and the end."""
        goal = lambda: all(each.next >= start[each] + MESSAGES for each in self.publishers)
        until("messages are sent", goal)
        end = self.marks()
        within(PATIENCE, lambda: self.lacks(start, end) == 0)
        return self.lacks(start, end), end

    def heard(self):
        """Waits until all receivers get messages that are sent from now on."""
        now = self.marks()
        until(
            "messages come again",
            lambda: all(
                receiver.last[publisher.channel] >= now[publisher]
                for receiver in self.receivers
                for publisher in self.publishers
            ),
        )

    def through_a_death(self):
        """Goes on until a primary has died and all is well again."""
        for publisher in self.publishers:
            publisher.start()
        lost_before, working = self.share({publisher: 0 for publisher in self.publishers})
        back_ms = through_a_death(self.heard)
        self.heard()
        well = self.marks()
        lost_after, _ = self.share(well)
        for publisher in self.publishers:
            publisher.over = True
            publisher.join(PATIENCE)
        # What was refused is not missed.
        refused = sum(
            working[publisher] <= number < well[publisher]
            and number not in receiver.got[publisher.channel]
            for receiver in self.receivers
            for publisher in self.publishers
            for number in publisher.refused
        )
        return {
            "got": sum(len(got) for each in self.receivers for got in each.got.values()),
            "back_ms": back_ms,
            "missed": self.lacks(working, well) - refused,
            "lost": lost_before + lost_after,
            "twice": sum(receiver.twice for receiver in self.receivers),
            "disordered": sum(receiver.disordered for receiver in self.receivers),
        }
