//! Fixtures for the tests in the modules named `sentinel_process`.

use std::fs;
use std::process::Command;
use testkit::{Server, ServerOptions, TestDir, until, wait_for_port};

/// Starts a Sentinel that monitors `primary` and runs `script`, which it knows by a relative path,
/// for the `+monitor` event.
pub(crate) fn start_with_script(
    options: ServerOptions,
    primary: &Server,
    script: &str,
    directives: &str,
) -> Server {
    let dir = TestDir::new();
    // Written by another process: a descriptor that a concurrent fork inherits from this one
    // would make the file busy.
    let text = format!("#!/bin/sh\n[ \"$1\" = +monitor ] || exit 0\n{script}\n");
    let mut write = Command::new("sh");
    write.args(["-c", "printf %s \"$1\" > \"$0\" && chmod 755 \"$0\""]);
    assert!(write.arg(dir.file("notify.sh")).arg(text).status().expect("a shell").success());
    let config = format!(
        "sentinel monitor db 127.0.0.1 {} 1\n\
         sentinel notification-script db notify.sh\n{directives}",
        primary.port
    );
    let sentinel = options.sentinel(&config).spawn_in(dir).expect("it starts");
    // The process that listens may be a descendant of the one that was started.
    wait_for_port(sentinel.port);
    sentinel
}

/// The content of a file that the script writes, once it ends with a line feed.
pub(crate) fn script_output(sentinel: &Server, name: &str) -> String {
    let read = || fs::read_to_string(sentinel.dir.file(name)).ok();
    until("the script has run", || read().filter(|text| text.ends_with('\n')))
}
