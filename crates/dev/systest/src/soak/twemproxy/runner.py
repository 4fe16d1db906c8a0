"""Runs twemproxy's tests for Redis as nose would, which no Python since 3.10 can run.

Called in their directory, with a part of the names that are wanted. Prints a line for each test:
`passed`, or `failed`, its name, and why, with tabs between them.
"""

import contextlib
import importlib
import inspect
import pathlib
import sys
import types
import warnings


def tests_of(module):
    """Its own, in the order of the file: some take what the one before has left."""
    for name, test in vars(module).items():
        if name.startswith("test_") and inspect.getmodule(test) is module:
            yield name, test


def outcome(test):
    try:
        test()
    except Exception as error:
        why = f"{type(error).__name__}: {error}"
        # It may quote a request of megabytes, of any bytes.
        why = why if len(why) < 300 else f"{why[:40]} ... {why[-80:]}"
        return "failed", why.encode("unicode_escape").decode()
    return "passed", ""


def run(file, only, report):
    module = importlib.import_module(f"test_redis.{file.stem}")
    tests = [(name, test) for name, test in tests_of(module) if only in name]
    if not tests:
        return
    module.setup()
    for name, test in tests:
        word, why = outcome(test)
        print(word, name, why, sep="\t", file=report, flush=True)
    # It finds a proxy that has died.
    module.teardown()


def main():
    warnings.simplefilter("ignore", DeprecationWarning)
    sys.modules["nose.tools"] = types.SimpleNamespace(nottest=lambda test: test)
    report = sys.stdout
    with open("log/printed", "w") as printed, contextlib.redirect_stdout(printed):
        for file in sorted(pathlib.Path("test_redis").glob("test_*.py")):
            run(file, sys.argv[1], report)


main()
