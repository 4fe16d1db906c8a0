//! `holdfast up --sentinel`, and `holdfast check --sentinel` during the failure of a primary.

use crate::support::cluster::{Up, cli, metric, stop_check};
use rustix::net;
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use testkit::client::Client;
use testkit::{Outcome, Process, holdfast_command, ports, until, wait_until};

/// Servers, and as many Sentinels.
const COUNT: u16 = 3;
/// From a server's port to a Sentinel's.
const OFFSET: u16 = 20_000;

/// On a busy machine, a live server may be silent for a long time.
const OPTIONS: [&str; 3] = ["--sentinel", "--node-timeout", "30000"];
/// Needs quoting in a configuration file.
const PASSWORD: &str = "s3 \"cr#t";

impl Up {
    fn sentinel(&self, index: u16) -> u16 {
        self.port + OFFSET + index
    }

    /// The port of the primary, if all Sentinels name the same.
    fn primary(&self) -> Option<u16> {
        let ask = |index| {
            let mut client = Client::connect(self.sentinel(index));
            client.line("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster")
        };
        let first = ask(0);
        let agreed = (1..COUNT).all(|index| ask(index) == first);
        let port = first.trim_end_matches(']').split(' ').nth(1)?.parse().ok()?;
        agreed.then_some(port)
    }

    /// Kills a primary until another has taken over: one that restarts sooner remains the primary.
    fn replace(&self, old: u16) -> u16 {
        until("another is the primary", || {
            let new = self.primary()?;
            if new != old {
                return Some(new);
            }
            let info = cli(old, &["info", "server"]);
            let pid = info.lines().find_map(|line| line.strip_prefix("process_id:"))?;
            let pid = Pid::from_raw(pid.trim().parse().expect("a number")).expect("not zero");
            // It may be exiting already.
            let _ = kill_process(pid, Signal::KILL);
            None
        })
    }
}

/// Runs a check through Sentinels at these addresses.
fn check(addresses: &str, options: &[&str]) -> Command {
    holdfast_command(&[&["check", "--json", "--sentinel", addresses], options].concat())
}

#[test]
fn a_killed_primary_is_replaced_under_writes_and_the_group_restarts() {
    let group = Up::with(&OPTIONS);
    let old = group.port;
    assert_eq!(group.primary(), Some(old), "{}", group.process.log());
    let sentinels: Vec<String> =
        (0..COUNT).map(|index| format!("127.0.0.1:{}", group.sentinel(index))).collect();
    let line = format!("holdfast check --sentinel {}", sentinels.join(","));
    assert!(group.process.log().contains(&line), "{}", group.process.log());

    // The check discovers the other Sentinels from the one that it is given.
    let process = Process::capture(&mut check(&sentinels[0], &[]));
    wait_until("it writes", || Client::connect(old).integer("DBSIZE") > 0);
    let new = group.replace(old);
    let writes = |port| Client::connect(port).number("total_commands_processed");
    let before = writes(new);
    wait_until("the check goes on there", || writes(new) > before + 2000);
    let output = stop_check(process, Signal::INT);
    assert!(metric(&output, "longest_unavailability_s") > 0.0, "{output:?}");

    // The old primary returns as a replica. Then the whole group restarts in the same state.
    wait_until("it follows", || cli(old, &["role"]).starts_with("slave"));
    assert_eq!(Client::connect(new).line("SET kept yes"), "+OK");
    let Up { process, dir, .. } = group;
    process.signal(Signal::TERM);
    process.output();
    let group = Up::spawn(dir, old, &OPTIONS).ready();
    assert_eq!(group.primary(), Some(new), "{}", group.process.log());
    assert_eq!(Client::connect(new).line("GET kept"), "yes");
    bad_input_is_explained(&group, &sentinels[0]);
}

#[test]
fn a_group_with_a_password_fails_over_and_restarts_only_with_it() {
    let options = [&OPTIONS[..], &["-a", PASSWORD]].concat();
    let group = Up::with(&options);
    let old = group.port;
    let query = |port, words: &[&str]| cli(port, &[&["-a", PASSWORD], words].concat());
    assert!(cli(old, &["SET", "kept", "no"]).starts_with("NOAUTH"));
    assert_eq!(query(old, &["SET", "kept", "yes"]), "OK\n");
    let new = until("a failover", || {
        let new = group.primary().filter(|new| *new != old);
        new.or_else(|| {
            cli(group.sentinel(0), &["SENTINEL", "FAILOVER", "mymaster"]);
            None
        })
    });
    wait_until("the old primary replicates", || query(old, &["ROLE"]).contains("connected"));
    let mut proxy = holdfast_command(&["proxy", "--master", "mymaster", "-a", "wrong", "--port"]);
    // A server stands in for a Sentinel that has a password.
    proxy.args([&ports::reserve().to_string(), "--sentinel", &format!("127.0.0.1:{new}")]);
    let logs = testkit::TestDir::new();
    logs.spawn(proxy).wait_for_log("WRONGPASS").expect("the proxy names the cause");
    let Up { process, dir, .. } = group;
    process.signal(Signal::TERM);
    process.output();
    assert!(refused(&dir.data(), old, &[]).contains("sets a password"));
    assert!(refused(&dir.data(), old, &["--save", "", "-a", "x"]).contains("put -a before"));
    assert!(refused(&dir.data(), old, &["--save", "", "--dir", "x"]).contains("put --dir before"));
    for file in [format!("{old}/server.conf"), format!("{}/sentinel.conf", old + OFFSET)] {
        assert_eq!(fs::metadata(dir.file(&file)).expect("a file").mode() & 0o777, 0o600, "{file}");
    }
    let _group = Up::spawn(dir, old, &options).ready();
    assert_eq!(query(new, &["GET", "kept"]), "yes\n");
}

#[test]
fn the_password_is_not_on_the_command_line_of_any_server() {
    for (mode, last) in [(&[][..], 5), (&OPTIONS, OFFSET)] {
        let up = Up::with(&[mode, &["-a", PASSWORD]].concat());
        for index in [0, last] {
            let path = format!("/proc/{}/cmdline", up.pid(index).as_raw_nonzero());
            let line = fs::read_to_string(path).expect("it runs");
            assert!(line.contains("node.log") && !line.contains("s3"), "{line}");
        }
    }
}

/// An address that refuses connections for as long as the socket is held.
fn deaf_address() -> (OwnedFd, String) {
    let socket = net::socket(net::AddressFamily::INET, net::SocketType::STREAM, None);
    let socket = socket.expect("a socket");
    net::bind(&socket, &SocketAddr::from(([127, 0, 0, 1], 0))).expect("a port");
    let address = SocketAddr::try_from(net::getsockname(&socket).expect("an address"));
    (socket, address.expect("of the internet").to_string())
}

/// Errors that occur before a check starts.
fn bad_input_is_explained(group: &Up, sentinel: &str) {
    let server = format!("127.0.0.1:{}", group.port);
    let (_held, nobody) = deaf_address();
    let refused = |addresses: &str, options: &[&str], parts: &[&str]| {
        let said = Outcome::of(&mut check(addresses, options)).assert_code(1).stderr;
        for part in parts {
            assert!(said.contains(part), "no '{part}' in: {said}");
        }
    };
    refused(&nobody, &[], &["cannot query any Sentinel", &nobody, "up --sentinel"]);
    refused(&server, &[], &["cannot query any Sentinel", &server, "by default 26379"]);
    refused("nowhere:port", &[], &["'nowhere:port'", "HOST:PORT"]);
    refused(sentinel, &["--master", "other"], &["unknown primary 'other'", "mymaster"]);
    let mut client = Client::connect(group.sentinel(0));
    let monitor = format!("SENTINEL MONITOR other 127.0.0.1 {} 2", group.port);
    assert_eq!(client.line(&monitor), "+OK");
    refused(sentinel, &[], &["--master", "mymaster, other"]);

    let mut primary = Client::connect(group.primary().expect("they agree"));
    assert_eq!(primary.line("CONFIG SET requirepass secret"), "+OK");
    let mine = ["--master", "mymaster"];
    refused(sentinel, &mine, &["NOAUTH", "--pass"]);
    refused(sentinel, &[&mine[..], &["--pass", "x"]].concat(), &["WRONGPASS", "--pass"]);
    let right = [&mine[..], &["--pass", "secret", "--duration", "1"]].concat();
    let several = format!("{nobody},{sentinel}");
    Outcome::of(&mut check(&several, &right)).assert_code(0);
}

/// Runs `up`, expects it to fail, and returns its message.
fn refused(dir: &Path, port: u16, more: &[&str]) -> String {
    let mut command = holdfast_command(&["up", "--sentinel", "--port", &port.to_string(), "--dir"]);
    Outcome::of(command.arg(dir).args(more)).assert_code(1).stderr
}

#[test]
fn conflicts_are_reported_before_anything_starts() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = ports::reserve_range(10);
    let taken = port + OFFSET + 1;
    let held = TcpListener::bind(("127.0.0.1", taken)).expect("a port");
    let said = refused(dir.path(), port, &[]);
    assert!(said.contains(&format!("port {taken} cannot be used by a Sentinel")), "{said}");
    ports::release(held);
    // A replica would discard this data for its primary's.
    let replica = dir.path().join((port + 1).to_string());
    fs::create_dir_all(&replica).expect("a directory");
    fs::write(replica.join("dump.rdb"), "data").expect("a file");
    let said = refused(dir.path(), port, &[]);
    assert!(said.contains("dump.rdb") && said.contains("another --dir"), "{said}");
    assert_eq!(fs::read(replica.join("dump.rdb")).expect("it is there"), b"data");
    // As a group leaves it.
    fs::write(replica.join("server.conf"), "").expect("a file");
    let said = refused(dir.path(), port + 5, &[]);
    assert!(said.contains("holds a primary with replicas"), "{said}");
}
