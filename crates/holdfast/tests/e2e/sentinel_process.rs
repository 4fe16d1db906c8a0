//! A Sentinel as a process: its scripts, its file descriptors and its name server.

use crate::support::sentinel_process::{script_output, start_with_script};
use rustix::process::{Pid, Signal};
use testkit::{Daemon, Program, Server, ServerOptions};

#[test]
fn a_script_of_a_daemonized_sentinel_does_not_inherit_its_arguments() {
    let primary = Server::start();
    let script = "env | grep -c '^HOLDFAST_[AD]' > inherited; exit 0";
    let options = ServerOptions::new(Program::Holdfast);
    let sentinel = start_with_script(options, &primary, script, "daemonize yes\npidfile pid");
    let pid = script_output(&sentinel, "pid").trim().parse().ok().and_then(Pid::from_raw);
    let _daemon = Daemon(pid.expect("a pid"), Signal::KILL);
    assert_eq!(script_output(&sentinel, "inherited"), "0\n");
}

#[test]
fn sigterm_ends_a_sentinel_whichever_thread_it_is_delivered_to() {
    for index in 0.. {
        let mut sentinel = ServerOptions::new(Program::Holdfast).sentinel("").start();
        let threads = std::fs::read_dir(format!("/proc/{}/task", sentinel.pid())).unwrap();
        let Some(thread) = threads.flatten().nth(index) else { return assert!(index > 1) };
        // A signal for a thread's ID is one for the process, which Linux offers that thread first.
        let id = thread.file_name().to_str().and_then(|id| Pid::from_raw(id.parse().ok()?));
        if rustix::process::kill_process(id.expect("a thread ID"), Signal::TERM).is_ok() {
            assert!(sentinel.process.wait().success());
        }
    }
}
