//! A Sentinel as a process: its scripts, its file descriptors and its name server.

use crate::support::sentinel::monitor;
use crate::support::sentinel_process::{script_output, start_with_script};
use std::fs;
use std::process::Command;
use testkit::client::Client;
use testkit::{
    Program, Server, ServerOptions, TestDir, holdfast, ports, wait_for_port, wait_until,
};

/// Runs a program for which `pidfd_open` does not exist, as before Linux 5.3.
const WITHOUT_PIDFD: &str = r#"
import ctypes, os, struct, sys
step = lambda *words: struct.pack("HBBI", *words)
code = step(0x20, 0, 0, 0) + step(0x15, 0, 1, 434) + step(0x06, 0, 0, 0x50026)
code = ctypes.create_string_buffer(code + step(0x06, 0, 0, 0x7fff0000))
program = struct.pack("HxxxxxxQ", len(code) // 8, ctypes.addressof(code))
libc = ctypes.CDLL(None)
assert libc.prctl(38, 1, 0, 0, 0) == 0 and libc.prctl(22, 2, program, 0, 0) == 0
os.execv(sys.argv[1], sys.argv[1:])
"#;

fn wrapped(wrapper: &[&str]) -> ServerOptions {
    ServerOptions::new(Program::Holdfast).wrapper(wrapper)
}

#[test]
fn a_script_that_runs_too_long_is_killed_without_pidfd_open() {
    let primary = Server::start();
    let options = wrapped(&["/usr/bin/python3", "-c", WITHOUT_PIDFD]);
    let sentinel = start_with_script(options, &primary, "echo $$ > script; exec sleep 100", "");
    let script = format!("/proc/{}", script_output(&sentinel, "script").trim());
    assert_eq!(Client::connect(sentinel.port).line("SENTINEL DEBUG script-max-runtime 1"), "+OK");
    wait_until("the script is killed", || !fs::exists(&script).expect("/proc"));
}

#[test]
fn a_sentinel_with_pid_1_reaps_orphans() {
    let primary = Server::start();
    let options = wrapped(&["unshare", "--map-root-user", "--pid", "--kill-child"]);
    let sentinel = start_with_script(options, &primary, "(echo started > orphan) & exit 0", "");
    assert_eq!(Client::connect(sentinel.port).info("process_id"), "1");
    script_output(&sentinel, "orphan");
    let children = |pid: &str| -> Vec<String> {
        let parent = format!("PPid:\t{pid}\n");
        let all = fs::read_dir("/proc").expect("/proc").flatten();
        let status = |entry: &fs::DirEntry| fs::read_to_string(entry.path().join("status"));
        let own = all.filter(|entry| status(entry).is_ok_and(|status| status.contains(&parent)));
        own.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
    };
    let pid = children(&sentinel.process.id().to_string()).remove(0);
    wait_until("no zombie is left", || children(&pid).is_empty());
}

#[test]
fn the_proxy_port_serves_half_closed_clients_with_4096_descriptors() {
    let primary = Server::start();
    // In a user namespace even root cannot raise the hard limit.
    let limited = wrapped(&["unshare", "--map-root-user"]).ulimit("-n 4096");
    let port = ports::reserve();
    let sentinel =
        start_with_script(limited, &primary, "", &format!("sentinel proxy-port db {port}"));
    wait_for_port(port);
    for (port, requests, replies) in [
        (port, "SET key value\r\nGET key\r\n", r"+OK\r\n$5\r\nvalue\r\n"),
        (sentinel.port, "SENTINEL SET db quorum 2\r\nPING\r\n", r"+OK\r\n+PONG\r\n"),
    ] {
        assert_eq!(Client::connect(port).exchange(requests.as_bytes()), replies);
    }
}

#[test]
fn sentinels_and_pools_connect_when_the_first_name_server_is_silent() {
    let dir = TestDir::new();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/peers/slow_dns.py");
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--net", "--mount", "--pid", "--kill-child"]);
    command.args(["/usr/bin/python3", script, holdfast()]).current_dir(dir.data());
    let status = dir.spawn(command).wait();
    assert!(status.success(), "{}", dir.log());
}

/// A primary with a password and no `masterauth`, its replica, and a Sentinel that knows both.
fn pair_with_sentinel(program: Program, primary_options: &[&str]) -> [Server; 3] {
    let options = ["--save", "", "--requirepass", "secret"];
    let primary = program.start_with(&[&options, primary_options].concat());
    let port = primary.port.to_string();
    let upstream = ["--masterauth", "secret", "--replicaof", "127.0.0.1", &port];
    let replica = program.start_with(&[&options[..], &upstream].concat());
    wait_until("it is linked", || login(&replica).info("master_link_status") == "up");
    let more = "sentinel auth-pass db secret\nsentinel down-after-milliseconds db 600000";
    let sentinel = monitor(&primary, 1, more).start();
    assert_eq!(sentinel.client().line("SENTINEL DEBUG tilt-trigger 60000"), "+OK");
    wait_until("the replica is known", || {
        sentinel.client().line("SENTINEL REPLICAS db").contains("link-status ok")
    });
    [primary, replica, sentinel]
}

fn login(server: &Server) -> Client {
    let mut client = server.client();
    assert_eq!(client.line("AUTH secret"), "+OK");
    client
}

/// Requests a failover, again if a busy machine makes it time out, and waits for it.
fn fail_over(sentinel: &Server, replica: &Server) {
    wait_until("the replica is the primary", || {
        let mut client = sentinel.client();
        let shown = client.line("SENTINEL MASTER db");
        let is_done = shown.contains(&format!(" port {} ", replica.port));
        if !is_done && !shown.contains("failover_in_progress") {
            client.line("SENTINEL FAILOVER db");
        }
        is_done
    });
    assert_eq!(login(replica).line("GET key"), "value");
}

#[test]
fn a_manual_failover_does_not_wait_for_a_write_pause() {
    for program in [Program::Holdfast, Program::Redis] {
        let [primary, replica, sentinel] = pair_with_sentinel(program, &["--masterauth", "secret"]);
        let mut admin = login(&primary);
        admin.line("SET key value");
        assert_eq!(admin.line("CLIENT PAUSE 600000 WRITE"), "+OK");
        wait_until("a hello message is blocked", || {
            let list = admin.line("CLIENT LIST");
            let is_blocked = |line: &str| line.contains("-cmd ") && line.contains("flags=b");
            list.lines().any(is_blocked)
        });
        fail_over(&sentinel, &replica);
    }
}

#[test]
fn a_manual_failover_works_without_masterauth_on_the_primary() {
    for program in [Program::Holdfast, Program::Redis] {
        let [primary, replica, sentinel] = pair_with_sentinel(program, &[]);
        login(&primary).line("SET key value");
        fail_over(&sentinel, &replica);
        assert!(sentinel.dir.log().contains("Check 'masterauth'"), "{program:?}");
    }
}
