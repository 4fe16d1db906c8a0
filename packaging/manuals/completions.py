"""Renders the subcommands and options of the binary as shell completions.

Any other word, including the value of an option, is completed as a file name.
"""

from __future__ import annotations

from shlex import quote

from helptext import Option, Program

BASH = """\
# Generated from holdfast --help.
_holdfast() {
  local current=${COMP_WORDS[COMP_CWORD]} command='' subcommands='' options=''
  ((COMP_CWORD == 1)) || command=${COMP_WORDS[1]}
  case $command in
@CASES@
  esac
  COMPREPLY=()
  if [[ $current == -* ]]; then
    mapfile -t COMPREPLY < <(compgen -W "$options" -- "$current")
  elif ((COMP_CWORD <= 2)); then
    mapfile -t COMPREPLY < <(compgen -W "$subcommands" -- "$current")
  fi
}
complete -o default -F _holdfast holdfast
"""

ZSH = """\
#compdef holdfast
# Generated from holdfast --help.
local command=
local -a subcommands flags
((CURRENT == 2)) || command=$words[2]
case $command in
@CASES@
esac
if [[ $PREFIX == -* ]]; then
  _describe option flags
elif ((CURRENT <= 3 && $#subcommands)); then
  _describe subcommand subcommands
else
  _files
fi
"""

FISH = """\
# Generated from holdfast --help.
function __holdfast_command_is
    set -l words (commandline -opc)
    test "$words[2]" = "$argv[1]"
end
"""


def contexts(program: Program) -> list[tuple[str, dict[str, str], list[Option]]]:
    """The subcommands and options that can follow each first argument, which may be empty."""
    main = ("", program.main.subcommands(), program.main.options())
    rest = [(it.name, it.subcommands(), program.options(it)) for it in program.commands]
    return [main, *rest]


def bash(program: Program) -> str:
    """The script for bash-completion."""
    cases = []
    for name, subcommands, options in contexts(program):
        words, flags = " ".join(subcommands), " ".join(option.flag for option in options)
        cases.append(f"    {quote(name)}) subcommands={quote(words)} options={quote(flags)} ;;")
    return BASH.replace("@CASES@", "\n".join(cases))


def zsh(program: Program) -> str:
    """The function `_holdfast`."""

    def array(summaries: dict[str, str]) -> str:
        items = (f"{word}:{text}" if text else word for word, text in summaries.items())
        return "(" + "".join(f"\n      {quote(item)}" for item in items) + ")"

    cases = []
    for name, subcommands, options in contexts(program):
        flags = array({option.flag: option.summary for option in options})
        cases.append(
            f"  {quote(name)})\n    subcommands={array(subcommands)}\n    flags={flags} ;;"
        )
    return ZSH.replace("@CASES@", "\n".join(cases))


def fish(program: Program) -> str:
    """The script for fish."""
    lines = []
    for name, subcommands, options in contexts(program):
        start = f"complete -c holdfast -n '__holdfast_command_is {name}'"
        position = f"-n 'test (count (commandline -opc)) = {2 if name else 1}'"
        for word, summary in subcommands.items():
            lines.append(f"{start} {position} -f -a {word} -d {quote(summary)}")
        for option in options:
            kind = "-l" if option.flag.startswith("--") else "-s"
            value = " -r" if option.has_value else ""
            lines.append(
                f"{start} {kind} {option.flag.lstrip('-')}{value} -d {quote(option.summary)}"
            )
    return FISH + "\n".join(lines) + "\n"
