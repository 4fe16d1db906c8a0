#!/usr/bin/env python3
"""Prints the licence texts of the libraries in the holdfast binary, or fails if one is missing.

The list comes from Cargo's dependency graph for this host, or for CARGO_BUILD_TARGET. It includes
build dependencies, because some of them supply source code that is linked.
"""

from __future__ import annotations

import html
import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parent.parent
LICENSE_PATH = re.compile(r"licen[cs]e|copying|copyright|notice", re.IGNORECASE)
# A shorter file only names a licence.
MIN_TEXT_LENGTH = 500
# A crate that depends on one of these compiles C or C++ code.
COMPILER_DRIVERS = {"cc", "cmake"}
# For each such crate, the library that it bundles and the file with that library's licence. The
# crate's own licence says nothing about that code, so a new crate needs an entry.
BUNDLED: dict[str, tuple[str, str] | None] = {
    "aws-lc-sys": ("AWS-LC", "aws-lc/LICENSE"),
    "cmake": None,
    "luau0-src": ("Luau", "LICENSE"),
    "mlua-sys": None,
    "tikv-jemalloc-sys": ("jemalloc", "jemalloc/COPYING"),
}
# Crates that are published without their repository's licence file, and a crate that has it.
SAME_REPOSITORY = {"mlua-sys": "mlua"}
# Crates that are published without a licence file, and may be used under Apache-2.0. That text names
# no author, so the copy in the crate thiserror serves for them.
APACHE_CRATES = {"age", "age-core", "fluent-langneg", "intl_pluralrules", "io_tee"}


class MissingLicense(Exception):
    """A library cannot be distributed, because its licence text was not found."""


@dataclass
class Crate:
    name: str
    version: str
    license: str
    directory: Path
    compiles_native_code: bool = False


def main() -> None:
    try:
        text = crate_notices(dependencies()) + standard_library_notices()
    except (MissingLicense, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"packaging/licenses.py: {error}")
    sys.stdout.buffer.write(text.encode())


def run(command: str) -> str:
    return subprocess.check_output(command.split(), cwd=REPOSITORY, encoding="utf-8")


def dependencies() -> list[Crate]:
    """Returns the third-party crates that the binary is built from."""
    host = os.environ.get("CARGO_BUILD_TARGET") or run("rustc --print host-tuple").strip()
    command = f"cargo metadata --locked --all-features --format-version 1 --filter-platform {host}"
    metadata = json.loads(run(command))
    packages = {(package["name"], package["version"]): package for package in metadata["packages"]}
    # Unlike `cargo metadata`, `cargo tree` leaves out the features that only tests enable.
    # The feature adds the crate whose source native/jemalloc.rs compiles.
    tree = run(
        "cargo tree --locked -p holdfast -e normal,build,no-proc-macro --prefix depth"
        " --features driver/jemalloc-source"
    )
    crates: dict[tuple[str, str], Crate] = {}
    ancestors: list[Crate] = []
    for depth, name, version in re.findall(r"^(\d+)(\S+) v(\S+)", tree, re.MULTILINE):
        package = packages[name, version]
        directory = Path(package["manifest_path"]).parent
        crate = Crate(name, version, package["license"] or "see the text", directory)
        if package["id"] not in metadata["workspace_members"]:
            crate = crates.setdefault((name, version), crate)
        ancestors[int(depth) :] = [crate]
        if name in COMPILER_DRIVERS:
            ancestors[-2].compiles_native_code = True
    return [crates[key] for key in sorted(crates)]


def crate_notices(crates: list[Crate]) -> str:
    """Returns the list of crates, and then each distinct text with the files that contain it."""
    index = "Holdfast is built from these libraries and the Rust standard library.\n\n"
    sources: dict[str, list[str]] = {}
    directories = {crate.name: crate.directory for crate in crates}
    for crate in crates:
        texts = license_texts(crate.directory)
        if not texts and SAME_REPOSITORY.get(crate.name) in directories:
            texts = license_texts(directories[SAME_REPOSITORY[crate.name]])
        if not texts and crate.name in APACHE_CRATES and "Apache-2.0" in crate.license:
            texts = {"LICENSE-APACHE": license_texts(directories["thiserror"])["LICENSE-APACHE"]}
        title = f"{crate.name} {crate.version}"
        if all(len(text) < MIN_TEXT_LENGTH for text in texts.values()):
            raise MissingLicense(f"{title} has no licence text in {crate.directory}")
        if crate.compiles_native_code and crate.name not in BUNDLED:
            raise MissingLicense(f"{title} compiles C or C++ code: add its licence to BUNDLED")
        index += f"{title}: {crate.license}\n"
        if bundled := BUNDLED.get(crate.name):
            library, path = bundled
            if len(texts.get(path, "")) < MIN_TEXT_LENGTH:
                raise MissingLicense(f"{title} has no licence text for {library} in {path}")
            index += f"  contains {library}: see {path}\n"
        for path, text in texts.items():
            sources.setdefault(text, []).append(f"{title}: {path}")
    return index + "".join(section("\n".join(files), text) for text, files in sources.items())


def license_texts(directory: Path) -> dict[str, str]:
    """Returns the licence files at any depth of a directory, by relative path."""
    paths = sorted(str(path.relative_to(directory)) for path in directory.rglob("*"))
    return {
        path: (directory / path).read_text(encoding="utf-8", errors="replace").strip("\n")
        for path in paths
        if LICENSE_PATH.search(path) and (directory / path).is_file()
    }


def standard_library_notices() -> str:
    """Returns the toolchain's notices for the standard library, and the licences that they name."""
    directory = Path(run("rustc --print sysroot").strip()) / "share/doc/rust"
    page = directory / "COPYRIGHT-library.html"
    if not page.is_file():
        raise MissingLicense(f"{page} does not exist: use a toolchain that rustup installed")
    text = html.unescape(re.sub(r"<[^>]*>", "", page.read_text(encoding="utf-8")))
    text = re.sub(r"\n\s*\n", "\n\n", text).strip()
    notices = section("Rust standard library", text)
    for path in sorted((directory / "licenses").iterdir()):
        if path.stem in text:
            title = f"Rust standard library: {path.name}"
            notices += section(title, path.read_text(encoding="utf-8").strip("\n"))
    return notices


def section(title: str, text: str) -> str:
    rule = "=" * 79
    return f"\n{rule}\n{title}\n{rule}\n\n{text}\n"


if __name__ == "__main__":
    main()
