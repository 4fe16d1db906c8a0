//! The program as it is installed.

use std::fs;
use testkit::holdfast;

/// A crash report needs the names of functions.
#[test]
fn the_binary_has_a_symbol_table() {
    let program = fs::read(holdfast()).expect("it was built");
    let name = b"6driver5crash6handle";
    assert!(program.windows(name.len()).any(|part| part == name), "no symbol table");
}
