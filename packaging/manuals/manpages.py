"""Renders the help of the binary as man pages."""

from __future__ import annotations

import re

from helptext import Command, Entry, Heading, Program

CONF = "holdfast.conf(5)"
FILES = {
    "/etc/holdfast": "Configuration of servers and Sentinels",
    "/etc/default/holdfast-proxy": "Arguments of the proxy service",
    "/var/lib/holdfast": "Data, in one directory per service",
    "PREFIX/lib/holdfast/bin": "The binary under the names of the programs that it replaces",
    "PREFIX/share/doc/holdfast": "The manual. PREFIX is /usr, or /usr/local for the tarball",
}


def pages(program: Program, date: str) -> dict[str, str]:
    """Returns the source of each page, by path."""

    def page(name: str, section: int, summary: str, body: list[str]) -> tuple[str, str]:
        title = f'.TH {name.upper()} {section} {date} "{program.version}" "Holdfast Manual"'
        lines = [title, ".nh", ".ad l", ".SH NAME", f"{escape(name)} \\- {escape(summary)}", *body]
        source = "\n".join(lines) + "\n"
        # A paragraph break is redundant next to another break.
        source = re.sub(r"(\.PP\n)+(?=\.(PP|TP|IP|SH|SS))", "", source)
        source = re.sub(r"(?m)^(\.S[HS] .*\n)\.PP\n", r"\1", source)
        return f"man{section}/{name}.{section}", source.replace(".EE\n.EX\n", "")

    names = [f"holdfast-{command.name}(1)" for command in program.commands]
    files = [line for path, text in FILES.items() for line in entry_lines(Entry(path, [text]))]
    main = [*command_lines(program.main), ".SH FILES", *files, *see_also(*names, CONF)]
    reference = [".SH DESCRIPTION", *markdown_lines(program.reference), *see_also("holdfast(1)")]
    result = [
        page("holdfast", 1, program.main.summary, main),
        page("holdfast.conf", 5, "Configuration directives of a Holdfast server", reference),
    ]
    for command in program.commands:
        body = [*command_lines(command), *see_also("holdfast(1)", CONF)]
        result.append(page(f"holdfast-{command.name}", 1, command.summary, body))
    return dict(result)


def command_lines(command: Command) -> list[str]:
    """The synopsis and description of a command."""
    usage = command.usage or [f"holdfast {command.name} SUBCOMMAND [ARGUMENT ...]"]
    # Some subcommands print the name of the Redis program that they replace.
    usage = [re.sub(r"^redis-\S+", f"holdfast {command.name}", line) for line in usage]
    lines = [".SH SYNOPSIS", "\n.br\n".join(map(escape, usage)), ".SH DESCRIPTION"]
    if not command.body:
        lines.append(escape(command.summary) + ".")
    after_entry = False
    for block in command.body:
        if isinstance(block, Entry):
            lines += entry_lines(block)
        elif isinstance(block, Heading):
            lines.append(f".SS {escape(block.text)}")
        elif block.line.startswith(" "):
            lines += [".EX", escape(block.line), ".EE"]
        else:
            lines += [".PP"] if after_entry or not block.line else []
            lines += [inline(block.line)] if block.line else []
        after_entry = isinstance(block, Entry)
    return lines


def entry_lines(entry: Entry) -> list[str]:
    """A tagged paragraph, with literal words in bold and placeholders in italics."""
    term = re.sub(r"<(.*?)>", r"\\fI\1\\fB", escape(entry.term))
    lines = [".TP", f"\\fB{term}\\fR"]
    for index, line in enumerate(entry.lines):
        lines += [".br"] if index and line.startswith("--") else []
        lines.append(inline(line))
    return lines


def markdown_lines(markdown: str) -> list[str]:
    """Converts headings, lists and tables. A table row becomes a tagged paragraph."""
    lines: list[str] = []
    columns: list[str] = []
    for line in markdown.splitlines()[1:]:
        if line.startswith("|"):
            cells = [
                cell.strip().replace("\\|", "|") for cell in re.split(r"(?<!\\)\|", line)[1:-1]
            ]
            if not columns:
                columns = cells
            elif not line.startswith("|-"):
                facts = (f"{name}: {cell}." for name, cell in zip(columns[1:-1], cells[1:-1]))
                lines += [".TP", inline(cells[0]), inline(cells[-1])]
                lines += [".br", inline(" ".join(facts))]
            continue
        columns = []
        if line.startswith("#"):
            lines.append(f".SH {escape(line.lstrip('# ').upper())}")
        elif line.startswith("- "):
            lines += [".IP \\(bu 2", inline(line[2:])]
        else:
            lines.append(inline(line.strip()) if line else ".PP")
    return lines


def see_also(*names: str) -> list[str]:
    """The last section of a page."""
    return [".SH SEE ALSO", escape(", ".join(names))]


def inline(text: str) -> str:
    """Escapes text, and converts Markdown's links, code and emphasis."""
    text = escape(re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", text))
    text = re.sub(r"(?<![\w`:])\*(\w[\w ]*)\*", r"\\fI\1\\fR", text)
    return re.sub(r"`(.*?)`", r"\\fB\1\\fR", text)


def escape(text: str) -> str:
    """Protects the characters that roff would interpret or replace."""
    text = text.replace("\\", "\\e").replace("-", "\\-").replace("'", "\\(aq").replace('"', "\\(dq")
    return "\\&" + text if text.startswith(".") else text
