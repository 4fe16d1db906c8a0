"""Parses the output of `holdfast --help` and of each subcommand.

The subcommands print clap's two formats, or the formats of the Redis programs that they replace.
"""

from __future__ import annotations

import re
import subprocess
from dataclasses import dataclass, field
from itertools import takewhile

FLAG = r"--?\w[\w-]*"
# "  -a, --pass <password>  Password", or several options that share a description.
OPTION = re.compile(rf" {{2,6}}((?:{FLAG}(?:[ =]\[?<[^>]*>\]?)?(?:\.\.\.)?(?:, ?)?)+)(?: +(.*))?")
# "  [FILE]  Server pool configuration"
ARGUMENT = re.compile(r"  ([\[<]\S+)(?: +(.*))?")
# "  server     Run a server", or create-cluster's "tail <id>   -- Run tail".
SUBCOMMAND = re.compile(r"  ([a-z][\w-]*)(?: {2,}(.*))?|([a-z][\w-]*(?: \S+)?) +-- (.*)")
# The description of an entry continues on lines with at least this indentation.
CONTINUATION = " " * 8


@dataclass
class Entry:
    """An option, argument or subcommand, and the lines of its description."""

    term: str
    lines: list[str]

    @property
    def summary(self) -> str:
        """The start of the description, short enough for a completion menu."""
        text = " ".join(takewhile(lambda line: not line.startswith("--"), self.lines))
        return re.split(r"[.:;] | \[| \(| - ", text)[0].rstrip(".")


@dataclass
class Heading:
    """The title of a group of entries."""

    text: str


@dataclass
class Text:
    """A line of prose or, if it is indented, of an example. An empty line ends a paragraph."""

    line: str


@dataclass
class Option:
    """A flag, and whether a value follows it."""

    flag: str
    summary: str
    has_value: bool


@dataclass
class Command:
    """The help of `holdfast` or of a subcommand."""

    name: str
    summary: str
    usage: list[str] = field(default_factory=list)
    body: list[Entry | Heading | Text] = field(default_factory=list)

    def entries(self) -> list[Entry]:
        """The options, arguments and subcommands."""
        return [block for block in self.body if isinstance(block, Entry)]

    def subcommands(self) -> dict[str, str]:
        """The summary of each subcommand, by name."""
        entries = (entry for entry in self.entries() if entry.term[0].isalpha())
        return {entry.term.split()[0]: entry.summary for entry in entries}

    def options(self) -> list[Option]:
        """Every flag, including those listed under a subcommand."""
        found: dict[str, Option] = {}
        for entry in self.entries():
            terms = [(entry.term, entry.summary)]
            if entry.term[0].isalpha():
                terms = [(line, "") for line in entry.lines if line.startswith("--")]
            for term, summary in terms:
                for match in re.finditer(rf"(?<![\w<|-])({FLAG})", term):
                    # In "-a, --pass <password>", the value belongs to both flags.
                    has_value = re.match(rf"(, {FLAG})? <", term[match.end() :]) is not None
                    found.setdefault(match[1], Option(match[1], summary, has_value))
        return list(found.values())


@dataclass
class Program:
    """Everything that the binary prints about itself."""

    version: str
    main: Command
    commands: list[Command]
    # The Markdown of `holdfast server --list-directives`.
    reference: str

    def options(self, command: Command) -> list[Option]:
        """The flags of a command, and the supported directives if it accepts them as flags."""
        options = command.options()
        if any("--directive" in line for line in command.usage):
            supported = self.reference.split("\n## Unsupported")[0]
            for row in re.findall(r"^\| (`.*?) \|", supported, re.MULTILINE):
                options += [Option(f"--{name}", "", True) for name in re.findall("`(.*?)`", row)]
        return options


def read(binary: str) -> Program:
    """Runs the binary to collect its help."""

    def output(*arguments: str) -> str:
        # `holdfast cluster --help` fails, as redis-cli does, so the status is not checked.
        command = [binary, *arguments]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout

    text = output("--help")
    main = parse("holdfast", text.splitlines()[0].removeprefix("Holdfast: "), text)
    main.body.pop(0)
    names = {name: summary for name, summary in main.subcommands().items() if name != "help"}
    commands = [parse(name, summary, output(name, "--help")) for name, summary in names.items()]
    return Program(
        output("--version").strip(), main, commands, output("server", "--list-directives")
    )


def parse(name: str, summary: str, text: str) -> Command:
    """Splits a help text into its usage lines and the blocks of its body."""
    if not text.strip():
        raise SystemExit(f"holdfast {name} --help printed nothing")
    command = Command(name, summary)
    body = command.body
    in_usage = False
    for line in map(str.rstrip, text.splitlines()):
        in_usage = line.startswith("Usage: ") or (in_usage and line.startswith(" "))
        last = body[-1] if body else None
        if in_usage:
            command.usage.append(line.removeprefix("Usage:").strip())
        elif isinstance(last, Entry) and (not line or line.startswith(CONTINUATION)):
            last.lines += [line.strip()] if line else []
        elif entry := parse_entry(line):
            if isinstance(last, Entry) and last.term.endswith(","):
                last.term, last.lines = f"{last.term} {entry.term}", entry.lines
                continue
            if isinstance(last, Text) and last.line and not last.line.endswith("."):
                body[-1] = Heading(last.line.rstrip(":"))
            body.append(entry)
        else:
            body.append(Text(line))
    return command


def parse_entry(line: str) -> Entry | None:
    """Returns the entry that starts on this line, if any."""
    for pattern in (OPTION, ARGUMENT, SUBCOMMAND):
        if match := pattern.fullmatch(line):
            term, *lines = (group for group in match.groups() if group)
            return Entry(term.strip(), lines)
    return None
