//! `holdfast tls` on deployments whose clients keep writing.

use crate::search::CLUSTER;
use crate::support::backup::at;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use testkit::connection::Connection;
use testkit::deployment::{Deployment, PASSWORD, tool};
use testkit::{Certificates, Outcome};

/// Runs `holdfast tls`, with TLS if it gets certificates.
#[track_caller]
fn set_mode(servers: &Deployment, mode: &str, login: Option<&Certificates>, code: i32) -> String {
    let mut command = tool(&["tls", mode, &at(servers.servers[0].port)]);
    command.args(login.into_iter().flat_map(Certificates::tool_args));
    Outcome::of(&mut command).assert_code(code).text()
}

fn open(port: u16, login: Option<&Certificates>) -> anyhow::Result<Connection> {
    let mut connection = match login {
        Some(certificates) => Connection::open_tls(port, certificates)?,
        None => Connection::open(port)?,
    };
    connection.expect_ok(&["AUTH", PASSWORD])?;
    Ok(connection)
}

/// Checks that each proxy port's client gets the right reply to every write during `change`.
fn while_writing(servers: &Deployment, login: Option<&Certificates>, change: impl FnOnce()) {
    let is_done = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        for index in 0..servers.servers.len() {
            let mut client = open(servers.proxy(index), login).unwrap();
            client.ask(&format!("DEL count{index}")).unwrap();
            scope.spawn(move || {
                for count in (1..).take_while(|_| !is_done.load(Relaxed)) {
                    let reply = client.show(&format!("INCR count{index}")).unwrap();
                    assert_eq!(reply, format!(":{count}"));
                }
            });
        }
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(change));
        is_done.store(true, Relaxed);
        result.unwrap();
    });
}

/// Whether each client port and proxy port accepts plaintext, and TLS.
#[track_caller]
fn assert_accepts(servers: &Deployment, certificates: &Certificates, expected: [bool; 2]) {
    for (index, server) in servers.servers.iter().enumerate() {
        for port in [server.port, servers.proxy(index)] {
            let accepted = [None, Some(certificates)].map(|login| open(port, login).is_ok());
            assert_eq!(accepted, expected, "port {port}");
        }
    }
}

fn turn_on_and_off(mut servers: Deployment) {
    let certificates = Certificates::shared();
    let tls = Some(&*certificates);
    assert!(set_mode(&servers, "required", None, 1).contains("holdfast tls optional"));
    while_writing(&servers, None, || {
        let mut command = tool(&["tls", "optional", &at(servers.servers[0].port)]);
        Outcome::of(command.args(certificates.server_args())).assert_code(0);
    });
    assert_accepts(&servers, &certificates, [true, true]);
    assert!(set_mode(&servers, "required", None, 1).contains("add --tls"));
    let mut plain = open(servers.servers[1].port, None).unwrap();
    while_writing(&servers, tls, || drop(set_mode(&servers, "required", tls, 0)));
    assert!(plain.ask("PING").is_err());
    assert_accepts(&servers, &certificates, [false, true]);

    while_writing(&servers, tls, || drop(set_mode(&servers, "optional", tls, 0)));
    for server in &servers.servers {
        let nodes = open(server.port, None).unwrap().show("CLUSTER NODES").unwrap();
        assert!(!nodes.contains(":0@"), "{nodes}");
    }
    // The configuration is saved, and a client that has chosen plaintext outlasts a failover.
    let (primary, replica) = (servers.with_role("primary")[0], servers.with_role("replica")[0]);
    let mut client = open(servers.proxy(replica), None).unwrap();
    assert_eq!(client.show("INCR kept").unwrap(), ":1");
    servers.kill(&[primary]);
    assert_eq!(client.show("INCR kept").unwrap(), ":2");
    servers.servers[primary].respawn().unwrap();
    testkit::wait_until("it is back", || open(servers.servers[primary].port, tls).is_ok());
    servers.settle();

    while_writing(&servers, None, || drop(set_mode(&servers, "off", None, 0)));
    assert_eq!(client.show("INCR kept").unwrap(), ":3");
    servers.settle();
    assert!(set_mode(&servers, "off", None, 0).contains("TLS is off."));
}

#[test]
fn a_replica_set_turns_tls_on_and_off_while_it_serves() {
    turn_on_and_off(Deployment::start(3, ""));
}

#[test]
fn a_cluster_turns_tls_on_and_off_while_it_serves() {
    turn_on_and_off(Deployment::start(4, CLUSTER));
}

#[test]
fn a_certificate_of_another_ca_stops_the_change_and_not_the_deployment() {
    let servers = Deployment::start(3, "");
    let (own, other) = (Certificates::shared(), Certificates::generate());
    for (index, server) in servers.servers.iter().enumerate() {
        let files = if index == servers.primary() { &other } else { &own }.server_args();
        let pairs = files.iter().map(|word| word.trim_start_matches("--"));
        let words = Vec::from_iter(["CONFIG", "SET"].into_iter().chain(pairs));
        open(server.port, None).unwrap().expect_ok(&words).unwrap();
    }
    while_writing(&servers, None, || {
        assert!(set_mode(&servers, "optional", None, 1).contains("from the same CA"));
    });
    servers.settle();
}
