//! A Sentinel as a process: its scripts, its file descriptors and its name server.

use crate::support::sentinel_process::Launched;
use rustix::process::{Pid, Signal, kill_process};
use testkit::server::Server;

/// Kills a daemonized process when the test ends.
struct Daemon(Pid);

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = kill_process(self.0, Signal::KILL);
    }
}

#[test]
fn a_script_of_a_daemonized_sentinel_does_not_inherit_its_arguments() {
    let primary = Server::start();
    let script = "env | grep -c '^HOLDFAST_[AD]' > inherited; exit 0";
    let sentinel = Launched::start(&["env"], &primary, script, "daemonize yes\npidfile pid");
    let pid = sentinel.output("pid").trim().parse().ok().and_then(Pid::from_raw);
    let _daemon = Daemon(pid.expect("a pid"));
    assert_eq!(sentinel.output("inherited"), "0\n");
}
