#!/usr/bin/env python3
"""Compares the CPU time of Holdfast, Valkey and Redis on the workloads of redis-benchmarks-specification.

The three servers run at the same time on core 0, and their clients on core 1. A change in the speed of the machine
then affects all of them, so ratios repeat far better than in consecutive runs.
"""

import argparse
import json
import re
import resource
import shlex
import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple, Optional

import redis
import yaml

Words = list[str]
# These need arrays, hash templates, modules, replicas or a cluster.
NOT_APPLICABLE = "-template|himport|array-ar|-json-|replica-only|cluster$"
MAX_KEYS, MAX_BYTES = 100_001, 40_000_000
SECONDS = 0.6


class Server(NamedTuple):
    pid: int
    port: int
    client: redis.Redis


class Counters(NamedTuple):
    nanoseconds: int
    commands: int
    errors: int
    connections: int


class Unmeasured(Exception):
    """A workload could not be run."""


def option(words: Words, *names: str) -> Optional[str]:
    """The last value of an option of memtier_benchmark."""
    values = [value for word, value in zip(words, words[1:]) if word in names]
    return values[-1] if values else None


def split(arguments: str) -> Words:
    return [part for word in shlex.split(arguments) for part in (word.split("=", 1) if word[:2] == "--" else [word])]


def scaled(preload: Words, clients: list[Words]) -> tuple[Words, list[Words]]:
    """Limits the dataset, and loads it once instead of once per connection."""
    if not preload:
        return preload, clients
    if option(preload, "--test-time"):
        return preload + ["--test-time", "1"], clients
    command = option(preload, "--command") or "SET __key__ __data__"
    size = command.count("__data__") * int(option(preload, "--data-size", "-d") or 32) + 25 * len(command.split())
    limit = max(1000, min(MAX_KEYS, MAX_BYTES // size))
    keys = int(option(preload, "--key-maximum") or limit)
    if keys > limit:
        keys, fewer = limit, ["--key-maximum", str(limit)]
        preload, clients = preload + fewer, [words + fewer for words in clients]
    connections = int(option(preload, "-c", "--clients") or 50) * int(option(preload, "-t", "--threads") or 4)
    each = option(preload, "-n", "--requests") or "10000"
    total = connections * (keys if each == "allkeys" else int(each))
    most = (keys if keys > limit / 3 else limit) * max(1, preload.count("--command"))
    return preload + ["-c", "1", "-t", "1", "-n", str(min(total, most)), "--pipeline", "50"], clients


def spawn(stack: ExitStack, core: int, words: Words) -> subprocess.Popen[bytes]:
    quiet = subprocess.DEVNULL
    process = stack.enter_context(subprocess.Popen(["taskset", "-c", str(core), *words], stdout=quiet, stderr=quiet))
    stack.callback(process.kill)
    return process


def memtier(stack: ExitStack, server: Server, words: Words) -> subprocess.Popen[bytes]:
    return spawn(stack, 1, ["memtier_benchmark", "-s", "127.0.0.1", "-p", str(server.port), *words])


def start(stack: ExitStack, program: Words, port: int, dataset: dict[str, Any], preload: Words) -> Server:
    words = [*program, "--port", str(port), "--dir", stack.enter_context(tempfile.TemporaryDirectory())]
    for name, value in dataset["configuration-parameters"].items():
        words += [f"--{name}", *shlex.split(("yes" if value else "no") if isinstance(value, bool) else str(value))]
    process, client = spawn(stack, 0, words), redis.Redis("127.0.0.1", port, socket_timeout=30)
    client.response_callbacks.clear()
    while not is_up(client):
        if process.poll() is not None:
            raise Unmeasured(f"{program[0]} did not start")
        time.sleep(0.01)
    server = Server(process.pid, port, client)
    lines = dataset.get("init_commands") or []
    commands = [it if isinstance(it, list) else shlex.split(it) for it in ([lines] if isinstance(lines, str) else lines)]
    commands += [["EVAL", dataset["init_lua"], "0"]] if "init_lua" in dataset else []
    is_first = "MKSTREAM" in str(commands)
    for command in commands if is_first else []:
        client.execute_command(*command)
    if preload and memtier(stack, server, preload).wait(60) != 0:
        raise Unmeasured("the preload failed")
    for command in [] if is_first else commands:
        client.execute_command(*command)
    return server


def is_up(client: redis.Redis) -> bool:
    try:
        return bool(client.ping())
    except redis.ConnectionError:
        return False


def counters(server: Server) -> Counters:
    fields = dict(re.findall(r"(\w+):(\d+)", server.client.execute_command("INFO", "stats").decode()))
    threads = Path(f"/proc/{server.pid}/task").glob("*/schedstat")
    cpu = sum(int(thread.read_text().split()[0]) for thread in threads)
    names = "total_commands_processed", "total_error_replies", "total_connections_received"
    return Counters(cpu, *(int(fields[name]) for name in names))


def warm_up(servers: list[Server]) -> None:
    """Waits until all clients are connected and sending."""
    idle = last = list(map(counters, servers))
    for _ in range(60):
        time.sleep(0.1)
        previous, last = last, list(map(counters, servers))
        if all(c.commands > a.commands + 70 and c.connections == b.connections for a, b, c in zip(idle, previous, last)):
            return


def client_configs(workload: dict[str, Any]) -> list[dict[str, str]]:
    return list(workload.get("clientconfigs") or [workload["clientconfig"]])


def measure(programs: list[Words], port: int, workload: dict[str, Any]) -> float:
    """The first program's CPU time per command, divided by the best of the others that has no more errors."""
    dataset = workload["dbconfig"]
    clients = [split(it["arguments"]) for it in client_configs(workload)]
    preload, clients = scaled(split(dataset.get("preload_tool", {}).get("arguments", "")), clients)
    with ExitStack() as stack:
        servers = [start(stack, program, port + index, dataset, preload) for index, program in enumerate(programs)]
        before = list(map(counters, servers))
        running = [memtier(stack, server, words) for server in servers for words in clients]
        if all(option(words, "--test-time") for words in clients):
            warm_up(servers)
            before = list(map(counters, servers))
        # Rate limits send bursts once a second.
        seconds = 5 if any(option(words, "--rate-limiting") for words in clients) else SECONDS
        # Slow commands take several periods. The counts include one INFO for each.
        for period in range(1, 20):
            end = time.monotonic() + seconds
            while time.monotonic() < end and all(client.poll() is None for client in running):
                time.sleep(0.03)
            deltas = [Counters(*(b - a for a, b in zip(first, counters(it)))) for first, it in zip(before, servers)]
            if is_enough := all(it.commands - period >= 10 for it in deltas):
                break
        if any(client.poll() for client in running) or not is_enough:
            raise Unmeasured("memtier_benchmark failed, or ran too few commands")
    (cpu, errors), *peers = [(it.nanoseconds / (it.commands - period), it.errors / it.commands) for it in deltas]
    comparable = [other for other, failed in peers if abs(failed - errors) < 0.01]
    if not comparable:
        raise Unmeasured("the servers return different errors")
    return cpu / min(comparable)


def chart(ratios: list[float]) -> str:
    width, base, unit = 800 / len(ratios), 290, 200
    parts = ["<rect width='100%' height='100%' fill='white'/>"]
    title = f"CPU time per command in {len(ratios)} workloads, divided by that of the better of Valkey and Redis"
    parts.append(f"<text x='40' y='22' font-weight='bold'>{title}</text>")
    for is_lost, color in ((False, "#2563eb"), (True, "#c2410c")):
        bars = [(index, ratio) for index, ratio in enumerate(sorted(ratios)) if (ratio > 1) == is_lost]
        path = "".join(f"M{40 + (index + 0.5) * width:.1f} {base}v{-ratio * unit:.0f}" for index, ratio in bars)
        parts.append(f"<path d='{path}' stroke='{color}' stroke-width='{width + 0.2:.1f}'/>")
    for mark in (0, 0.25, 0.5, 0.75, 1):
        y = base - mark * unit
        parts.append(f"<path d='M40 {y}h800' stroke='#888' stroke-dasharray='4'/><text x='6' y='{y + 4}'>{mark}</text>")
    head = "<svg xmlns='http://www.w3.org/2000/svg' width='850' height='300' font-family='sans-serif' font-size='13'>"
    return "\n".join([head, *parts, "</svg>\n"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("specification", type=Path, help="a clone of redis-benchmarks-specification")
    for name in ("holdfast", "valkey", "redis"):
        parser.add_argument(name, help="the server's executable")
    parser.add_argument("--only", default="", help="a regular expression for the workloads' names")
    parser.add_argument("--rounds", type=int, default=1, help="the result is the median of this many")
    parser.add_argument("--port", type=int, default=21100, help="the first of three free ports")
    parser.add_argument("--results", type=Path, default=Path("workloads.json"), help="updated with each ratio")
    parser.add_argument("--chart", type=Path, help="an SVG file for all results")
    options = parser.parse_args()
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    programs = [[options.holdfast, "server"], [options.valkey], [options.redis]]
    results: dict[str, float] = json.loads(options.results.read_text()) if options.results.exists() else {}
    for path in sorted(options.specification.rglob("memtier_benchmark-*.yml")):
        name = path.stem.removeprefix("memtier_benchmark-")
        if not re.search(options.only, name) or re.search(NOT_APPLICABLE, name):
            continue
        workload = yaml.safe_load(path.read_text())
        try:
            if "dataset" in workload["dbconfig"]:
                raise Unmeasured("its dataset is a download")
            if any(it["tool"] != "memtier_benchmark" for it in client_configs(workload)):
                raise Unmeasured("it needs another load generator")
            results[name] = statistics.median(measure(programs, options.port, workload) for _ in range(options.rounds))
            options.results.write_text(json.dumps(results, indent=1))
            print(f"{results[name]:5.2f}  {name}", flush=True)
        except (Unmeasured, ValueError, redis.RedisError, subprocess.TimeoutExpired) as error:
            print(f"    -  {name}: {error}", flush=True)
    print(f"{statistics.geometric_mean(results.values()):5.2f}  the geometric mean of {len(results)} workloads")
    if options.chart:
        options.chart.write_text(chart(list(results.values())))


if __name__ == "__main__":
    main()
