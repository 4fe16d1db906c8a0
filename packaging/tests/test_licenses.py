"""Checks that packaging/licenses.py rejects a library without a licence text."""

import tempfile
import unittest
from pathlib import Path

from licenses import Crate, MissingLicense, crate_notices, dependencies

TEXT = "Permission is hereby granted. " * 20


def notices(name: str, files: dict[str, str], native: bool = False) -> str:
    with tempfile.TemporaryDirectory() as directory:
        for path, text in files.items():
            Path(directory, path).parent.mkdir(exist_ok=True)
            Path(directory, path).write_text(text)
        return crate_notices([Crate(name, "1.0.0", "MIT", Path(directory), native)])


class Licenses(unittest.TestCase):
    def test_texts_at_any_depth_are_included(self) -> None:
        text = notices("a", {"LICENSE": TEXT, "vendor/NOTICE": "A notice", "lib.rs": "Code"})
        self.assertIn(TEXT, text)
        self.assertIn("A notice", text)
        self.assertNotIn("Code", text)

    def test_a_crate_needs_a_text(self) -> None:
        for files in [{"lib.rs": TEXT}, {"LICENSE": "MIT OR Apache-2.0"}]:
            with self.assertRaisesRegex(MissingLicense, "a 1.0.0 has no licence text"):
                notices("a", files)

    def test_bundled_code_needs_its_own_text(self) -> None:
        with self.assertRaisesRegex(MissingLicense, "for jemalloc"):
            notices("tikv-jemalloc-sys", {"LICENSE": TEXT}, native=True)
        with self.assertRaisesRegex(MissingLicense, "compiles C"):
            notices("new-sys", {"LICENSE": TEXT}, native=True)

    def test_the_graph_has_native_code_and_no_test_dependencies(self) -> None:
        native = {crate.name: crate.compiles_native_code for crate in dependencies()}
        self.assertTrue(native["aws-lc-sys"] and native["luau0-src"] and not native["rustls"])
        self.assertTrue(native["tikv-jemalloc-sys"])
        self.assertFalse({"holdfast", "proptest", "redis"} & native.keys())
