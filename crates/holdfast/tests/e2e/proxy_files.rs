//! The files of a proxy: its configuration file, its log and its pid file.

use rustix::process::{Pid, Signal};
use std::fs;
use std::os::unix::process::CommandExt;
use std::process::Command;
use testkit::{
    Daemon, Outcome, Server, TestDir, holdfast, holdfast_command, ports, until, wait_until,
};

const PASSED_OVER: &str = "Pool \"cache\" is for memcached, and not served";

/// Writes `pools.yml`: a pool for Redis that listens there, and one for memcached.
fn write_pools(dir: &TestDir, listen: &str) {
    let servers = format!("  servers:\n   - {}:1\n", dir.path("server.sock").display());
    let cache = format!("cache:\n  listen: {}\n{servers}", dir.path("cache.sock").display());
    let text = format!("alpha:\n  listen: {listen}\n  redis: true\n{servers}{cache}");
    fs::write(dir.path("pools.yml"), text).expect("a file");
}

/// Holdfast invoked as `nutcracker`, with its stats on `port` and its files in `dir`.
fn nutcracker(dir: &TestDir, port: u16) -> Command {
    write_pools(dir, &dir.path("alpha.sock").to_string_lossy());
    let mut command = Command::new(holdfast());
    command.arg0("sbin/nutcracker").current_dir(dir.path("."));
    command.args("-c pools.yml -o log -p pid -a 127.0.0.1 -s".split(' ')).arg(port.to_string());
    command
}

fn logged(dir: &TestDir, text: &str) {
    until(text, || fs::read_to_string(dir.path("log")).ok().filter(|log| log.contains(text)));
}

#[test]
fn pools_for_memcached_are_named_whenever_the_file_is_read() {
    let proxy = Server::run(TestDir::new(), |dir, port| {
        write_pools(dir, &format!("127.0.0.1:{port}"));
        holdfast_command(&["proxy", &dir.path("pools.yml").to_string_lossy()])
    });
    let said = |proxy: &Server| proxy.dir.log().matches(PASSED_OVER).count();
    let before = said(&proxy);
    assert_ne!(before, 0);
    proxy.process.signal(Signal::HUP);
    wait_until("it is said again", || said(&proxy) > before);
    let Outcome { code, stderr: said, .. } =
        Outcome::of(nutcracker(&TestDir::new(), ports::reserve()).arg("-t"));
    assert!(code == Some(0) && said.contains(PASSED_OVER), "{said}");
}

#[test]
fn a_port_option_with_a_config_file_is_rejected() {
    let said = Outcome::of(&mut holdfast_command(&["proxy", "pools.yml", "--port", "1"])).stderr;
    assert!(said.contains("cannot be used with"), "{said}");
}

#[test]
fn signals_of_nutcracker_leave_a_line_in_the_log() {
    let proxy = Server::run(TestDir::new(), nutcracker);
    logged(&proxy.dir, "Ready to accept connections");
    logged(&proxy.dir, PASSED_OVER);
    for (signal, text) in [
        (Signal::USR1, "SIGUSR1"),
        (Signal::USR2, "SIGUSR2"),
        (Signal::TTOU, "SIGTTOU: log level is now 4"),
        (Signal::TTIN, "SIGTTIN: log level is now 5"),
        (Signal::HUP, "SIGHUP"),
        (Signal::SEGV, "crashed by signal: 11"),
    ] {
        fs::remove_file(proxy.dir.path("log")).expect("a log");
        proxy.process.signal(signal);
        logged(&proxy.dir, text);
    }
}

#[test]
fn the_pid_file_is_that_of_the_proxy_that_serves() {
    let dir = TestDir::new();
    let port = until("a port is free", || {
        let port = ports::reserve();
        let Outcome { code, stderr: said, .. } = Outcome::of(nutcracker(&dir, port).arg("-d"));
        assert!(code == Some(0) || said.contains("in use"), "{said}");
        (code == Some(0)).then_some(port)
    });
    let read = || fs::read_to_string(dir.path("pid")).ok()?.trim().parse::<i32>().ok();
    let pid = read().expect("a pid file as soon as the command has ended");
    let daemon = Daemon(Pid::from_raw(pid).expect("a process"), Signal::TERM);
    let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).expect("it runs");
    assert!(line.starts_with("sbin/nutcracker\0-c\0"), "{line:?}");
    let Outcome { code, stderr: said, .. } = Outcome::of(nutcracker(&dir, port).arg("-d"));
    assert!(code == Some(1) && said.contains("in use"), "{said}");
    assert_eq!(read(), Some(pid));
    drop(daemon);
    wait_until("the pid file is removed", || read().is_none());
}
