//! Fixtures for the tests in the modules named `sentinel_process`.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use testkit::ports;
use testkit::server::{Server, TestDir, holdfast, until};

/// Starts a Sentinel through `launcher`. It monitors `primary`, and runs `script`, which it knows
/// by a relative path, for the `+monitor` event.
pub(crate) struct Launched {
    pub(crate) dir: TestDir,
    pub(crate) port: u16,
    pub(crate) process: testkit::server::Process,
}

impl Launched {
    pub(crate) fn start(
        launcher: &[&str],
        primary: &Server,
        script: &str,
        directives: &str,
    ) -> Self {
        let (dir, port) = (TestDir::new(), ports::reserve());
        let path = dir.file("notify.sh");
        // Written by another process: a descriptor that a concurrent fork inherits from this one
        // would make the file busy.
        let text = format!("#!/bin/sh\n[ \"$1\" = +monitor ] || exit 0\n{script}\n");
        let write = ["-c", "printf %s \"$1\" > \"$0\""];
        assert!(Command::new("sh").args(write).arg(&path).arg(text).status().unwrap().success());
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("a mode");
        let config = format!(
            "port {port}\nbind 127.0.0.1\ndir {}\nsentinel monitor db 127.0.0.1 {} 1\n\
             sentinel notification-script db notify.sh\n{directives}\n",
            dir.data().display(),
            primary.port
        );
        fs::write(dir.file("sentinel.conf"), config).expect("a file");
        let mut command = Command::new(launcher[0]);
        command.args(&launcher[1..]).args([holdfast(), "sentinel"]).arg(dir.file("sentinel.conf"));
        let process = dir.spawn(command);
        until("it listens", || TcpStream::connect(("127.0.0.1", port)).ok());
        Launched { dir, port, process }
    }

    /// The content of a file that the script writes, once it ends with a line feed.
    pub(crate) fn output(&self, name: &str) -> String {
        let read = || fs::read_to_string(self.dir.file(name)).ok();
        until("the script has run", || read().filter(|text| text.ends_with('\n')))
    }
}
