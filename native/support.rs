//! Functions that both build scripts use.

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Whether clippy runs the build script. It links nothing, and Cargo would not reuse its libraries.
pub(crate) fn is_linting() -> bool {
    println!("cargo::rerun-if-env-changed=CLIPPY_ARGS");
    env::var_os("CLIPPY_ARGS").is_some()
}

/// Whether to optimise fully, as the `dist` profile does. That takes twice as long as `-O1`.
pub(crate) fn optimises_fully() -> bool {
    variable("OPT_LEVEL") == "3"
}

/// Returns the directory of a crate in `Cargo.lock`, and the part of its version after `+`. Cargo
/// downloads the crate unless `cargo fetch` or `cargo vendor` has done so.
pub(crate) fn find_source(name: &str) -> (PathBuf, String) {
    let mut cargo = Command::new(variable("CARGO"));
    cargo.args(["metadata", "--locked", "--all-features", "--format-version=1"]);
    let json = run(cargo.args(["--filter-platform", &variable("TARGET")]));
    // Only a package has a version after its name. A JSON parser would lengthen every build.
    let package = json.split_once(&format!(r#""name":"{name}","version":""#));
    let (_, package) = package.unwrap_or_else(|| panic!("cargo metadata does not list {name}"));
    let text_after = |marker| {
        let text = package.split_once(marker).and_then(|(_, rest)| rest.split_once('"'));
        text.unwrap_or_else(|| panic!("cargo metadata has no {marker} for {name}")).0
    };
    (Path::new(text_after(r#""manifest_path":""#)).with_file_name(""), text_after("+").to_owned())
}

/// Returns a variable that Cargo sets for build scripts.
pub(crate) fn variable(name: &str) -> String {
    env::var(name).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// Returns the standard output of a command, or fails the build with it.
pub(crate) fn run(command: &mut Command) -> String {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}\n{command:?} failed: {}", output.status);
    text
}
