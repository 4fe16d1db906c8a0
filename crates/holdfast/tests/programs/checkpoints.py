"""A LangGraph conversation whose checkpoints are in Holdfast. It runs through failovers with the
library's default settings, and then checks that its history has every step exactly once."""

import json
import operator
import select
import sys
from typing import Annotated, TypedDict

from langgraph.checkpoint.redis import RedisSaver
from langgraph.graph import END, START, StateGraph

# A conversation ends after this many turns, so that its history stays short.
TURNS = 20


class State(TypedDict):
    numbers: Annotated[list, operator.add]


def count(state):
    return {"numbers": [len(state["numbers"])]}


def is_asked_to_stop():
    return bool(select.select([sys.stdin], [], [], 0)[0])


def thread(number):
    return {"configurable": {"thread_id": f"thread-{number}"}}


builder = StateGraph(State)
builder.add_node("count", count)
builder.add_edge(START, "count")
builder.add_edge("count", END)

with RedisSaver.from_conn_string(f"redis://127.0.0.1:{sys.argv[1]}") as saver:
    saver.setup()
    graph = builder.compile(checkpointer=saver)
    threads = wrong = 0
    while threads == 0 or not is_asked_to_stop():
        for turn in range(TURNS):
            state = graph.invoke({"numbers": []}, thread(threads))
            wrong += state["numbers"] != list(range(turn + 1))
        threads += 1
        if threads == 1:
            print("working", flush=True)
    # Each turn has a checkpoint of its input, and one before and after its step.
    histories = [list(saver.list(thread(number))) for number in range(threads)]
    incomplete = sum(len(history) != 3 * TURNS for history in histories)
    figures = {"turns": threads * TURNS, "wrong": wrong, "incomplete": incomplete}
    print("figures", json.dumps(figures), flush=True)
