//! Other users of the host cannot read the files that have data.

use crate::support::backup::at;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use testkit::files;
use testkit::{Outcome, Program, ServerOptions, TestDir, holdfast};

/// Runs the following words with a umask that removes no permission.
const NO_UMASK: [&str; 4] = ["sh", "-c", "umask 0; exec \"$@\"", "sh"];

#[test]
fn a_server_and_the_tools_deny_their_files_to_others() {
    let options = ServerOptions::new(Program::Holdfast).no_sync_delay();
    let server = options.args(&["--appendonly", "yes"]).wrapper(&NO_UMASK).start();
    server.client().lines(&["SET key secret", "SAVE"]);
    let dir = TestDir::new();
    fs::create_dir(dir.file("existing")).expect("a directory");
    let (address, port) = (at(server.port), server.port.to_string());
    for words in
        [&["backup", "create", &address, "existing"][..], &["cli", "-p", &port, "--rdb", "a"]]
    {
        let mut command = Command::new(NO_UMASK[0]);
        command.args(&NO_UMASK[1..]).arg(holdfast()).args(words).current_dir(dir.data());
        Outcome::of(&mut command).assert_code(0);
    }
    let server_dir = server.into_dir();
    let mut all = [files(&dir.data()), files(&server_dir.file("appendonlydir"))].concat();
    all.extend(["dump.rdb", "appendonlydir"].map(|name| server_dir.file(name)));
    assert!(all.len() >= 8, "{all:?}");
    for file in all {
        assert_eq!(fs::metadata(&file).expect("a file").mode() & 0o007, 0, "{file:?}");
    }
}
