"""Runs the scripts that installed packages bring on two servers, and tells where these differ.

    scripts.py PORT OTHER_PORT DIRECTORY...

Both servers are emptied: first comes the one that is right, Redis's own. Scripts are found in files
of Lua, and in strings of Python, JavaScript, Ruby and compiled extensions. Each is called many
times, with keys of the types that it asks for and arguments that it can make sense of. What it
replies must be the same, and what it leaves behind.
"""

import ast
import collections
import json
import math
import pathlib
import random
import re
import sys

import redis

# Calls of each script.
CALLS = 80
# How far apart times may be that the two servers tell, in milliseconds.
APART = 5000
# How long a script may take, in seconds.
PATIENCE = 5
# What is left of a key that ends about now.
SHORT_MS = {-2, *range(500)}
# The ID that a server has given to an entry of a stream.
ENTRY_ID = re.compile(rb"(\d{13})-\d+")
# Lua's own errors have other words here (docs/from-redis/compatibility.md): the line and the verb must agree.
ATTEMPT = re.compile(r"(user_script:\d+: attempt to \w+) .*?(?= script: )")
CALLS_REDIS = re.compile(r"\bredis\.p?call\b")
CALL = re.compile(r"""\b(?:redis\.p?call|rcall)\s*\(\s*["'](\w+)["']\s*,\s*([\w.\[\]]+)""")

# What commands make of a key.
TYPES = {
    "hash": "hdel hexists hget hgetall hincrby hkeys hlen hmget hmset hset hsetnx",
    "list": "blpop brpop lindex linsert llen lmove lpop lpush lrange lrem lset ltrim rpop rpoplpush "
    "rpush",
    "set": "sadd scard sismember smembers smove spop srem sscan",
    "stream": "xadd xdel xlen xrange xtrim",
    "string": "decr decrby get getset incr incrby incrbyfloat psetex set setex setnx",
    "zset": "zadd zcard zcount zincrby zpopmax zpopmin zrange zrangebyscore zrank zrem "
    "zremrangebyrank zremrangebyscore zrevrange zrevrangebyscore zscore",
}
# What comments call keys, and of which type these are; the first that fits.
NAMED_KEYS = {
    r"stream|events": "stream",
    r"job ?id key|job key|meta(?!-)": "hash",
    r"counter|meta-|\bid\b|rate limiter key|drained|event": "string",
    r"priorit|marker|repeat|delayed|completed|failed|index|set key": "zset",
    r"wait|active|paused|logs": "list",
    r"stalled": "set",
    r"job": "hash",
}
TYPE_OF = {command: kind for kind, commands in TYPES.items() for command in commands.split()}


def strings_of(path):
    """Strings in a file that may be scripts."""
    data = path.read_bytes()
    if path.suffix == ".lua":
        yield data.decode(errors="replace")
        return
    if b"redis.call" not in data and b"redis.pcall" not in data and b"rcall(" not in data:
        return
    if path.suffix == ".so":
        yield from (run.decode() for run in re.findall(rb"[\t\n\x20-\x7e]{20,}", data))
        return
    text = data.decode(errors="replace")
    if path.suffix == ".py":
        for node in ast.walk(ast.parse(text)):
            if isinstance(node, ast.Constant) and isinstance(node.value, (str, bytes)):
                value = node.value
                yield value if isinstance(value, str) else value.decode(errors="replace")
    elif path.suffix == ".rb":
        yield from (found[2] for found in re.finditer(r"<<[~-](\w+)\n(.*?)\n\s*\1\b", text, re.S))
    else:
        for quote in "`\"'":
            for found in re.finditer(r"%s((?:[^%s\\]|\\.)*)%s" % (quote, quote, quote), text, re.S):
                # Lines that go on, and what else is escaped.
                yield re.sub(r"\\(.)", unescape, found[1], flags=re.S)


def unescape(found):
    return {"\n": "", "n": "\n", "t": "\t"}.get(found[1], found[1])


def find(right, directories):
    """The scripts in these directories by name: what the right server can compile."""
    scripts = {}
    suffixes = {".lua", ".py", ".js", ".cjs", ".rb", ".so"}
    for root in map(pathlib.Path, directories):
        files = [path for path in root.rglob("*") if path.suffix in suffixes and path.is_file()]
        for path in sorted(files):
            for number, text in enumerate(strings_of(path)):
                # Some files are only parts: their package puts them together elsewhere.
                if "@include" in text or "includes" in path.parts:
                    continue
                if path.suffix != ".lua" and not CALLS_REDIS.search(text):
                    continue
                # Every server goes through all keys in an order of its own.
                if re.search(r"""["']scan["']""", text, re.I):
                    continue
                # How much the stack holds is each server's own, too.
                if path.name == "maxstack.lua":
                    continue
                # Some packages have the same in two forms.
                code = re.sub(r"--\[\[.*?\]\]|--[^\n]*|\s+", "", text, flags=re.S)
                if code not in scripts and compiles(right, text):
                    name = "%s, %d" % (path.relative_to(root.parent), number)
                    scripts[code] = (name, text)
    return list(scripts.values())


def compiles(server, text):
    try:
        server.execute_command("SCRIPT LOAD", text)
        return True
    except redis.ResponseError:
        return False


def msgpack(value):
    """A value as scripts unpack it."""
    if value is None:
        return b"\xc0"
    if isinstance(value, bool):
        return b"\xc3" if value else b"\xc2"
    if isinstance(value, int):
        return b"\xd3" + value.to_bytes(8, "big", signed=True)
    if isinstance(value, str):
        return b"\xd9" + bytes([len(value)]) + value.encode()
    if isinstance(value, list):
        return bytes([0x90 + len(value)]) + b"".join(map(msgpack, value))
    pairs = (msgpack(name) + msgpack(each) for name, each in value.items())
    return bytes([0x80 + len(value)]) + b"".join(pairs)


class Script:
    """A script, and what calls of it need."""

    def __init__(self, name, text, now_ms):
        self.name, self.text, self.now_ms = name, text, now_ms
        self.chance = random.Random(name)
        count = lambda table: max(map(int, re.findall(table + r"\[(\d+)\]", text)), default=0)
        self.keys, self.args = count("KEYS"), count("ARGV")
        if "unpack(ARGV" in text or "#ARGV" in text or "ipairs(ARGV" in text:
            self.args = max(self.args, 3)
        if "#KEYS" in text or "ipairs(KEYS" in text:
            self.keys = max(self.keys, 2)
            self.args = max(self.args, 2 * self.keys + 2)
        # What its comments say of them.
        said = re.findall(r"^[ \t-]*((?:KEYS|ARGV)\[\d+\])[ \t]+([^=\n]+)$", text, re.M)
        self.said = {what: words.lower() for what, words in said}
        # Names that a script gives to keys and arguments.
        named = r"local\s+(\w+)\s*=\s*(?:tonumber\()?((?:KEYS|ARGV)\[\d+\])\)?\s*(?:[*;].*)?$"
        self.names = dict(re.findall(named, text, re.M))
        self.types = {}
        for command, key in CALL.findall(text):
            kind = TYPE_OF.get(command.lower())
            self.types.setdefault(self.names.get(key, key), kind)
        for what, words in self.said.items():
            kinds = (kind for name, kind in NAMED_KEYS.items() if re.search(name, words))
            self.types[what] = next(kinds, self.types.get(what))
        literals = re.findall(r"""["']([\w:*-]{1,20})["']""", text)
        self.words = sorted({word for word in literals if word.lower() not in TYPE_OF})

    def fill(self, servers):
        """Gives the servers keys of the right types, and jobs that are named by numbers."""
        for server in servers:
            server.flushall()
            pipe = server.pipeline()
            for number in range(1, self.keys + 1):
                kind = self.types.get("KEYS[%d]" % number)
                fill_key(pipe, "key:%d" % number, kind, self.now_ms)
            for job in range(1, 4):
                fields = {"data": "{}", "opts": "{}", "timestamp": self.now_ms, "priority": job}
                pipe.hset("job:%d" % job, mapping={**fields, "delay": 0, "attemptsMade": 0})
            pipe.execute()

    def call(self):
        """What one call says."""
        keys = ["key:%d" % number for number in range(1, self.keys + 1)]
        if self.chance.random() < 0.1:
            # One that is not there, or of another type.
            keys = [self.chance.choice([*keys, "none"]) for _ in keys]
        args = [self.argument(number) for number in range(1, self.args + 1)]
        return ["EVAL", self.text, len(keys), *keys, *args]

    def argument(self, number):
        """An argument that the script may expect in this place."""
        written, choose = "ARGV[%d]" % number, self.chance.choice
        named = [name for name, value in self.names.items() if value == written]
        spellings = "|".join([re.escape(written), r"ARGV\[i[^]]*\]", *named])
        if re.search(r"cmsgpack\.unpack\(\s*(%s)" % spellings, self.text):
            return msgpack(self.packed())
        if re.search(r"cjson\.decode\(\s*(%s)" % spellings, self.text):
            return json.dumps(self.packed())
        small, names = ["0", "1", "2", "3", "10"], ["1", "2", "3"]
        times = ["0", "1000", "60000", str(self.now_ms), str(self.now_ms + 1000)]
        # Large numbers only where they are times: some scripts count up to what they are given.
        said = self.said.get(written, " ".join(named).lower())
        for words, fitting in (
            (r"optional|custom", ["", "", "1"]),
            (r"prefix", ["job:"]),
            (r"time|now|duration|delay|ttl|interval|expir", times),
            (r"number|count|limit|max|amount|priorit", small),
            (r"\bid|id\b", names),
            (r"data|opts|json", ["{}"]),
        ):
            if re.search(words, said):
                return choose(fitting)
        if re.search(r"tonumber\(\s*(%s)" % spellings, self.text):
            return choose(small)
        return choose(choose([small, names, ["job:", "60000"], self.words or ["word"]]))

    def packed(self):
        """Options as job queues give them, by name or by place."""
        choose = self.chance.choice
        options = {"attempts": 3, "delay": choose([0, 1000]), "lockDuration": 30000, "token": "t"}
        options.update(keepJobs={"count": choose([-1, 0, 2])}, priority=choose([0, 1, 2]))
        in_order = ["job:", choose(["", "4"]), "name", self.now_ms, None, None, None, None, None]
        return choose([options, options, in_order])


def fill_key(pipe, key, kind, now_ms):
    """Members are numbers, so that all servers keep sets in the same order."""
    if kind == "hash":
        pipe.hset(key, mapping={"1": "1", "2": "2", "3": "3"})
    elif kind == "list":
        pipe.rpush(key, "1", "2", "3")
    elif kind == "set":
        pipe.sadd(key, "1", "2", "3")
    elif kind == "zset":
        pipe.zadd(key, {"1": 1, "2": 2, "3": now_ms})
    elif kind == "stream":
        for entry in "123":
            pipe.xadd(key, {"event": entry}, id=entry)
    elif kind == "string":
        pipe.set(key, "1", px=60000)


class Refusal(str):
    """The text of an error."""


def reply(server, words):
    try:
        return server.execute_command(*words)
    except redis.ResponseError as error:
        return Refusal(ATTEMPT.sub(r"\1", str(error)))
    except redis.TimeoutError:
        sys.exit("there is no end to %s" % words)


def content(server):
    """All keys, with their types, values and milliseconds to live."""
    found = {}
    for key in sorted(server.keys()):
        left_ms, kind = server.pttl(key), server.type(key).decode()
        value = {
            "none": lambda: None,
            "hash": lambda: sorted(server.hgetall(key).items()),
            "list": lambda: server.lrange(key, 0, -1),
            "set": lambda: sorted(server.smembers(key)),
            "stream": lambda: server.xrange(key),
            "string": lambda: server.get(key),
            # Scores may be times.
            "zset": lambda: sorted(server.zrange(key, 0, -1, withscores=True)),
        }[kind]()
        found[key] = [kind, value, left_ms]
    return found


def contents(servers):
    """The same of all servers, without keys that end about now: no two servers agree on these, so
    that they are deleted."""
    found = [content(server) for server in servers]
    short = {key for each in found for key, (_, _, left_ms) in each.items() if left_ms in SHORT_MS}
    for server, each in zip(servers, found):
        for key in short:
            server.delete(key)
            each.pop(key, None)
    return found


def number(value):
    """Its value, if it is a number or says one; of an entry's ID, the time."""
    if isinstance(value, bytes) and (found := ENTRY_ID.fullmatch(value)):
        return float(found[1])
    try:
        return float(value)
    except (TypeError, ValueError):
        return math.nan


def difference(one, other):
    """Where two replies say something else, but for the time; None if nowhere."""
    if isinstance(one, dict) and isinstance(other, dict) and one.keys() == other.keys():
        return first(difference(one[key], other[key]) for key in one)
    if isinstance(one, (list, tuple)) and type(one) is type(other) and len(one) == len(other):
        return first(map(difference, one, other))
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() - other.keys(), other.keys() - one.keys()
    # Only times are so large.
    close = min(number(one), number(other)) >= 500 and abs(number(one) - number(other)) <= APART
    return None if one == other or close else (one, other)


def first(found):
    return next((each for each in found if each is not None), None)


class Tried:
    """What calls of a script have shown."""

    def __init__(self, script, servers):
        self.good, self.errors, self.found = 0, collections.Counter(), None
        for count in range(CALLS):
            if count % 10 == 0:
                script.fill(servers)
            words = script.call()
            replies = [reply(server, words) for server in servers]
            if isinstance(replies[0], Refusal):
                self.errors[replies[0]] += 1
            else:
                self.good += 1
            found = difference(*replies) or difference(*contents(servers))
            if found:
                self.found = (words[2:], *found)
                return


def main():
    ports, directories = sys.argv[1:3], sys.argv[3:]
    servers = [redis.Redis(port=int(port), socket_timeout=PATIENCE) for port in ports]
    seconds, _ = servers[0].time()
    figures = {"scripts": 0, "idle": 0, "different": 0}
    for name, text in find(servers[0], directories):
        tried = Tried(Script(name, text, seconds * 1000), servers)
        figures["scripts"] += 1
        figures["idle"] += tried.good == 0
        figures["different"] += tried.found is not None
        print("%-60s %3d of %d calls succeed" % (name, tried.good, CALLS))
        if tried.good < CALLS / 4 and tried.errors:
            print("  mostly", *tried.errors.most_common(1))
        if tried.found:
            print("  differs after", *tried.found, sep="\n  ")
    print("figures", json.dumps(figures, separators=(",", ":")))
    sys.exit(figures["different"] > 0 or figures["scripts"] == 0)


main()
