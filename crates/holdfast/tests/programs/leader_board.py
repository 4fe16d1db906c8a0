"""Leader boards: many add to their players' scores.

A score is the sum of the acknowledged increments, or more by what was repeated because no answer
came. Ranks and the first ten are what the scores say.
"""

import collections
import random
import sys

from program import Client, figures, tags, through_a_kill

PORT = int(sys.argv[1])
BOARDS = [tag + "board" for tag in tags("board")]
THREADS, PLAYERS = 3, 12

sums, extra = collections.Counter(), collections.Counter()
unsorted = 0


def adder(number):
    """Nobody else adds to these players' scores."""
    players = ["player:%d:%d" % (number, n) for n in range(PLAYERS)]

    def body(client):
        global unsorted
        dice = random.Random(number)
        for board in BOARDS:
            client.call("zadd", board, dict.fromkeys(players, 0))
        while True:
            for board in BOARDS:
                player, points = dice.choice(players), dice.randint(1, 100)
                client.call("zincrby", board, points, player)
                sums[board, player] += points
                extra[board, player] += points * client.unanswered
                first = [score for _, score in client.call("zrevrange", board, 0, 9, True)]
                unsorted += first != sorted(first, reverse=True)
            yield True

    return body


def check(client, board):
    """How many scores are too low, too high, and how many ranks are wrong."""
    players = [player for of, player in sums if of == board]
    low = high = wrong = 0
    scores = {}
    for player in players:
        scores[player] = client.call("zscore", board, player)
        low += scores[player] < sums[board, player]
        high += scores[player] > sums[board, player] + extra[board, player]
    ranked = [player for player, _ in client.call("zrevrange", board, 0, -1, True)]
    # Equal scores are in the order of names, and a reversed range turns that, too.
    joined = dict.fromkeys(ranked, 0.0) | scores
    right = sorted(joined, key=lambda player: (joined[player], player), reverse=True)
    wrong += ranked != right or len(ranked) != THREADS * PLAYERS
    wrong += client.call("zrevrange", board, 0, 9) != right[:10]
    wrong += sum(client.call("zrevrank", board, each) != n for n, each in enumerate(right))
    return low, high, wrong


def main():
    client = Client(PORT, socket_timeout=5)
    through_a_kill(PORT, [adder(number) for number in range(THREADS)])
    low, high, wrong = (sum(each) for each in zip(*(check(client, board) for board in BOARDS)))
    figures(points=sum(sums.values()), low=low, high=high, wrong=wrong, unsorted=unsorted)


main()
