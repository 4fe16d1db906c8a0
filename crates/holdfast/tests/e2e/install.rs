//! `holdfast install`: the program names and files that Redis tutorials expect.

use std::fs;
use std::process::Command;
use testkit::{Outcome, Process, TestDir, holdfast_command, tree};

#[test]
fn the_virtual_ip_needs_a_current_majority() {
    let (dir, package) = (TestDir::new(), tree::root().join("crates/holdfast"));
    let mut command = Command::new("sh");
    command.arg(package.join("tests/e2e/virtual_ip.sh"));
    command.arg(package.join("src/share/holdfast-vip")).current_dir(dir.data());
    let output = Process::capture(&mut command).output();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn install_creates_the_links_and_files() {
    let dir = TestDir::new();
    let prefix = dir.path("prefix");
    // Twice: it also works over an earlier installation, and keeps edited files.
    for _ in 0..2 {
        Outcome::of(holdfast_command(&["install", "--prefix"]).arg(&prefix)).assert_code(0);
        fs::write(prefix.join("share/sentinel.conf"), "# mine\n").expect("a file");
    }
    assert_eq!(fs::read(prefix.join("share/sentinel.conf")).expect("a file"), b"# mine\n");
    let call = |name: &str, argument: &str| {
        let outcome = Outcome::of(Command::new(prefix.join("bin").join(name)).arg(argument));
        (outcome.code, outcome.text())
    };

    for name in ["redis-cli", "redis-benchmark", "redis-check-aof", "redis-check-rdb"] {
        let (code, said) = call(name, "--version");
        assert_eq!(code, Some(0), "{said}");
    }
    for tool in ["server", "sentinel", "cli", "benchmark", "check-aof", "check-rdb"] {
        let [valkey, redis] =
            ["valkey", "redis"].map(|vendor| call(&format!("{vendor}-{tool}"), "-v"));
        assert_eq!(valkey, redis);
    }
    // What is a part of ours is a name like any other there.
    let (code, said) = call("redis-check-rdb", "server");
    assert_eq!(code, Some(1));
    assert!(
        said.starts_with("[offset 0] Checking RDB file server\nserver: No such file"),
        "{said}"
    );
    for (name, argument, start) in [
        ("redis-server", "--version", "Redis server v=7.4"),
        ("redis-sentinel", "--version", "Redis server v=7.4"),
        ("create-cluster", "--help", "Usage: create-cluster [start|create"),
        ("nutcracker", "--version", "This is nutcracker-0.5"),
    ] {
        let (code, said) = call(name, argument);
        assert!(code == Some(0) && said.starts_with(start), "{said}");
    }
    let vip = Command::new(prefix.join("share/holdfast-vip")).output().expect("it runs");
    assert_eq!(vip.status.code(), Some(2));
    assert!(vip.stderr.starts_with(b"holdfast-vip: usage: holdfast-vip check"));
    let text = fs::read_to_string(prefix.join("share/redis.conf")).expect("a file");
    for line in ["daemonize no", "# cluster-enabled yes", "port 6379"] {
        assert!(text.lines().any(|other| other == line), "{line}");
    }
    // After sed changes the port, no data file has the same name.
    for name in ["dbfilename", "appendfilename", "appenddirname", "pidfile"] {
        let line = text.lines().find(|line| line.starts_with(name)).expect("a line");
        assert!(line.contains("6379"), "{line}");
    }
    let mut command = Command::new(prefix.join("bin/redis-server"));
    command.arg(prefix.join("share/redis.conf")).args(["--port", "0", "--dir"]).arg(dir.data());
    let output = command.args(["--pidfile", ""]).output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("Configured to not listen anywhere"), "{output:?}");
}
