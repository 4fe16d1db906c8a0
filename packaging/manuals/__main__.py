"""Generates man pages and shell completions from the help of a binary.

Usage: python3 packaging/manuals BINARY SHARE_DIRECTORY
"""

import gzip
import os
import sys
import time
from pathlib import Path

import completions
import helptext
import manpages


def main(binary: str, share: Path) -> None:
    """Writes the files at their paths below a `share` directory."""
    program = helptext.read(binary)
    now = time.gmtime(int(os.environ.get("SOURCE_DATE_EPOCH", time.time())))
    files = {
        "bash-completion/completions/holdfast": completions.bash(program).encode(),
        "zsh/site-functions/_holdfast": completions.zsh(program).encode(),
        "fish/vendor_completions.d/holdfast.fish": completions.fish(program).encode(),
    }
    for path, source in manpages.pages(program, time.strftime("%Y-%m-%d", now)).items():
        files[f"man/{path}.gz"] = gzip.compress(source.encode(), mtime=0)
    for path, content in files.items():
        (share / path).parent.mkdir(parents=True, exist_ok=True)
        (share / path).write_bytes(content)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(sys.argv[1], Path(sys.argv[2]))
