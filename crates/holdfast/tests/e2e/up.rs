//! The startup checks of `holdfast up`: orphaned nodes, a different topology, ports in use.

use crate::support::cluster::Up;
use rustix::process::{Pid, Signal, kill_process};
use std::net::TcpListener;
use std::path::Path;
use testkit::client::Client;
use testkit::{Outcome, Server, TestDir, holdfast, holdfast_command, ports, wait_until};

/// Runs `up`, expects it to fail, and returns its message.
fn refused(dir: &Path, args: &[&str]) -> String {
    Outcome::of(holdfast_command(&["up", "--dir"]).arg(dir).args(args)).assert_code(1).stderr
}

/// Orphaned nodes, which are stopped when the test ends.
struct LeftOver(Vec<Pid>);

impl Drop for LeftOver {
    fn drop(&mut self) {
        for pid in &self.0 {
            // Usually they have exited already.
            let name = format!("/proc/{}/cmdline", pid.as_raw_nonzero());
            if std::fs::read(name).is_ok_and(|line| line.starts_with(holdfast().as_bytes())) {
                let _ = kill_process(*pid, Signal::KILL);
            }
        }
    }
}

#[test]
fn orphaned_nodes_are_reported() {
    let mut up = Up::start();
    let left = LeftOver((0..6).map(|index| up.pid(index)).collect());
    up.process.kill();
    let port = up.port.to_string();
    let said = refused(&up.dir.data(), &["--port", &port]);
    for pid in &left.0 {
        assert!(said.contains(&pid.as_raw_nonzero().to_string()), "{pid:?} is not in: {said}");
    }
    assert!(said.contains("still run in") && said.contains(": kill "), "{said}");
    // As the message instructs.
    for pid in &left.0 {
        let pid = *pid;
        kill_process(pid, Signal::TERM).expect("it runs");
        let path = format!("/proc/{}/exe", pid.as_raw_nonzero());
        wait_until("it ends", || std::fs::read_link(&path).is_err());
    }
    let said = refused(&up.dir.data(), &["--port", &port, "--primaries", "4"]);
    assert!(said.contains("holds a cluster of 3 primaries with 1 replicas each"), "{said}");
    let said = refused(&up.dir.data(), &["--port", &port, "--replicas", "2"]);
    assert!(said.contains(&format!("--primaries 3 --replicas 1 --port {port}")), "{said}");
    let other = (up.port + 50).to_string();
    let said = refused(&up.dir.data(), &["--port", &other]);
    assert!(said.contains(&format!("from port {port} on")), "{said}");
}

#[test]
fn a_taken_bus_port_is_tried_again() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = ports::reserve_range(10);
    let taken = TcpListener::bind(("127.0.0.1", port + 10_002)).expect("a port");
    let said = refused(dir.path(), &["--port", &port.to_string()]);
    assert!(said.contains(&format!("port {} cannot be used", port + 10_002)), "{said}");
    // Another socket holds the port only briefly.
    let mut up = Up::spawn(TestDir::new(), port, &[]);
    let line = up.process.wait_for_log("is in use; retrying").expect("a retry");
    assert!(line.contains(&(port + 10_002).to_string()), "{line}");
    ports::release(taken);
    let up = up.ready();
    assert!(up.query(0, &["cluster", "info"]).contains("cluster_state:ok"));
}

#[test]
fn existing_data_is_never_modified() {
    let server = Server::start();
    assert_eq!(server.client().line("SET kept yes"), "+OK");
    assert_eq!(server.client().line("SAVE"), "+OK");
    let saved = std::fs::read(server.into_dir().file("dump.rdb")).expect("it was saved");
    let dir = tempfile::tempdir().expect("a directory");
    let port = ports::reserve_range(10);
    let place = dir.path().join(port.to_string());
    std::fs::create_dir(&place).expect("a directory");
    std::fs::write(place.join("dump.rdb"), &saved).expect("a dump");
    let said = refused(dir.path(), &["--port", &port.to_string()]);
    assert!(said.contains("is not empty"), "{said}");
    // The nodes saved again at shutdown, so the bytes may differ.
    let server = Server::with(&["--dir", place.to_str().expect("a plain name")]);
    assert_eq!(server.client().line("GET kept"), "yes");
}

#[test]
fn all_nodes_may_be_killed_at_once() {
    let up = Up::start();
    let keys: Vec<String> = (0..20).map(|n| format!("key:{n}")).collect();
    // The first three are the primaries; each takes its own keys.
    let found = |words: &[&str]| (0..3).any(|node| up.query(node, words).trim() == "OK");
    for key in &keys {
        assert!(found(&["set", key, "kept"]), "{key}");
    }
    let pids: Vec<Pid> = (0..6).map(|node| up.pid(node)).collect();
    for pid in &pids {
        kill_process(*pid, Signal::KILL).expect("it runs");
    }
    wait_until("new processes serve all slots", || {
        let serves = |node| up.query(node, &["cluster", "info"]).contains("cluster_state:ok");
        let others = (0..6).all(|node| !pids.contains(&up.pid(node)));
        others && (0..6).all(serves)
    });
    for key in &keys {
        let kept = (0..6).any(|node| up.query(node, &["get", key]).trim() == "kept");
        assert!(kept, "{key} is gone");
    }
}

/// Starts `up` without options, and stops it after `use_it` has had its proxy port.
fn run_bare(dir: TestDir, port: u16, use_it: impl FnOnce(&Up, &mut Client)) -> TestDir {
    let mut up = Up::spawn_as_given(dir, port, &[]).ready();
    use_it(&up, &mut Client::connect(port + 500));
    up.process.signal(Signal::TERM);
    assert!(up.process.wait().success());
    up.dir
}

#[test]
fn a_new_cluster_manages_itself_and_resumes() {
    let port = ports::reserve_range(10);
    let dir = run_bare(TestDir::new(), port, |up, proxy| {
        for node in 0..6 {
            let info = up.query(node, &["info"]);
            assert!(info.contains("deployment_state:ok") && info.contains("lossless:ok"), "{info}");
        }
        proxy.ok("SET kept yes");
    });
    let said = refused(&dir.data(), &["--port", &port.to_string(), "--manual"]);
    assert!(said.contains("holds a self-managing cluster"), "{said}");
    run_bare(dir, port, |_, proxy| proxy.repeat_until("GET kept", "yes"));
}

#[test]
fn a_proxy_port_that_is_in_use_is_named() {
    let port = ports::reserve_range(10);
    let _taken = TcpListener::bind(("127.0.0.1", port + 502)).unwrap();
    let up = Up::spawn(TestDir::new(), port, &[]).ready();
    let notice = format!("No proxy ports, because port {} is in use", port + 502);
    assert!(up.process.log().contains(&notice), "{}", up.process.log());
}

#[test]
fn the_directory_of_a_manual_cluster_resumes_as_one() {
    let mut up = Up::start();
    Client::connect(up.port + 500).ok("SET kept yes");
    up.process.signal(Signal::TERM);
    assert!(up.process.wait().success());
    run_bare(up.dir, up.port, |up, proxy| {
        assert!(!up.query(0, &["info"]).contains("deployment_name"));
        proxy.repeat_until("GET kept", "yes");
    });
}
