//! `holdfast proxy --deployment`.

use super::exactly_once::{ALL_FAULTS, CLUSTER, Fault, run_through_failovers, start};
use rustix::process::Signal;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use testkit::deployment::{Deployment, connect, expect, peers, query, tool};
use testkit::{Certificates, Outcome, Process, TestDir, holdfast_command, ports, wait_until};

pub(super) struct Proxy {
    pub(super) port: u16,
    metrics_port: u16,
    pub(super) process: Process,
    dir: TestDir,
}

impl Proxy {
    /// `command` is `holdfast proxy` with its own options.
    pub(super) fn start(mut command: Command, peers: &str) -> Self {
        let (port, metrics_port, dir) = (ports::reserve(), ports::reserve(), TestDir::new());
        command.args(["--deployment", peers, "--port", &port.to_string()]);
        command.args(["--metrics-port", &metrics_port.to_string()]);
        Proxy { port, metrics_port, process: dir.spawn(command), dir }
    }

    /// Waits until the response for a path of the metrics port has this text.
    #[track_caller]
    pub(super) fn expect_page(&self, path: &str, text: &str) {
        let get = || {
            let (mut stream, mut page) =
                (TcpStream::connect(("127.0.0.1", self.metrics_port))?, String::new());
            write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
            stream.read_to_string(&mut page).map(|_| page)
        };
        wait_until(&format!("'{text}' in {path}"), || get().is_ok_and(|page| page.contains(text)));
    }

    pub(super) fn wait_until_ready(&self) {
        self.expect_page("/readyz", "200 OK");
    }
}

/// A proxy with the credentials of a restricted user.
fn as_application() -> Command {
    holdfast_command(&["proxy", "--user", "app", "--pass", "pw"])
}

#[test]
fn its_clients_notice_no_failover_in_either_topology() {
    for topology in ["", CLUSTER] {
        let mut set = start(topology, false);
        let proxy = Proxy::start(as_application(), &peers(set.first, 4));
        proxy.wait_until_ready();
        run_through_failovers(&mut set, proxy.port, false, &ALL_FAULTS);
        proxy.expect_page("/metrics", "holdfast_proxy_unknown_outcomes_total 0\n");
        let successor = format!(" 127.0.0.1:{}\n", set.servers[set.primary()].port);
        proxy.dir.wait_for_log(&successor);
        expect(proxy.port, "CONFIG SET maxmemory 1gb", "OK");
        set.servers.iter().for_each(|own| expect(own.port, "CONFIG GET maxmemory", "1073741824"));
    }
}

#[test]
fn it_adds_tls_for_clients_that_have_none() {
    let mut set = start("", true);
    let (mut command, certificates) = (as_application(), Certificates::shared());
    command.args(certificates.tool_args());
    let proxy = Proxy::start(command, &format!("localhost:{}", set.first));
    proxy.wait_until_ready();
    run_through_failovers(&mut set, proxy.port, false, &[Fault::Kill]);
}

#[test]
fn it_learns_the_other_servers_from_the_only_listed_one() {
    let mut set = start("lossless-lease 3000", false);
    let primary = set.primary();
    let proxy = Proxy::start(as_application(), &peers(set.servers[primary].port, 1));
    proxy.wait_until_ready();
    let mut client = connect(proxy.port);
    assert_eq!(client.line("INCR k"), ":1");
    set.servers[primary].process.kill();
    assert_eq!(client.line("INCR k"), ":2");
}

#[test]
fn it_waits_for_servers_that_start_later_and_stops_at_a_signal_meanwhile() {
    let mut set = Deployment::declare(3, "");
    let list = format!("unknown.invalid,{}", peers(set.first, 3));
    let [proxy, mut stopped] = [(); 2].map(|()| Proxy::start(tool(&["proxy"]), &list));
    stopped.expect_page("/readyz", "the deployment has not been found");
    stopped.process.signal(Signal::TERM);
    assert!(stopped.process.wait().success());
    (0..3).for_each(|_| set.add(""));
    set.settle();
    proxy.wait_until_ready();
    connect(proxy.port).ok("SET k v");
    proxy.dir.wait_for_log("Cannot resolve 'unknown.invalid'");
}

#[test]
fn it_is_not_ready_while_the_servers_reject_its_password() {
    let set = start("", false);
    let proxy = Proxy::start(as_application(), &peers(set.first, 4));
    proxy.wait_until_ready();
    expect(set.proxy(0), "ACL SETUSER app resetpass >other", "OK");
    set.servers.iter().for_each(|server| expect(server.port, "CLIENT KILL USER app", ""));
    proxy.expect_page("/readyz", "the servers reject the password");
    proxy.dir.wait_for_log("Restart this proxy with a current password");
    expect(set.proxy(0), "ACL SETUSER app >pw", "OK");
    proxy.wait_until_ready();
}

#[test]
fn it_explains_a_missing_password_a_mixed_list_and_a_used_port() {
    let set = Deployment::start(3, "");
    let without_password = Proxy::start(holdfast_command(&["proxy"]), &peers(set.first, 3));
    without_password.dir.wait_for_log("requires a password. Set REDISCLI_AUTH");

    let other = Deployment::start(3, "deployment-name other");
    let mixed = Proxy::start(
        tool(&["proxy"]),
        &format!("{} {}", peers(set.first, 3), peers(other.first, 1)),
    );
    mixed.dir.wait_for_log("is in the deployment 'shop', but");
    assert!(query(mixed.port, "PING").is_err());

    let used = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = used.local_addr().unwrap().port().to_string();
    let outcome =
        Outcome::of(&mut tool(&["proxy", "--deployment", "127.0.0.1:1", "--port", &port]));
    assert!(outcome.text().contains("Choose another --port"), "{}", outcome.text());
}
