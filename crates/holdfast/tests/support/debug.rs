//! Fixtures for the tests in the modules named `debug`.

pub(crate) const OPEN: [&str; 4] = ["--save", "", "--enable-debug-command", "yes"];
