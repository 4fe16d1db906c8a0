//! TLS on a server's ports: CONFIG SET, certificate rotation, client certificates and bad input.

use crate::support::replication::linked;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use testkit::client::show;
use testkit::connection::Connection;
use testkit::{Certificates, Program, Server, ServerOptions, TestDir, ports, wait_until};

fn start(arguments: &[&str]) -> Server {
    ServerOptions::new(Program::Holdfast).tls().no_sync_delay().args(arguments).start()
}

fn ping(port: u16, certificates: &Certificates) -> bool {
    let reply =
        Connection::open_tls(port, certificates).and_then(|mut connection| connection.show("PING"));
    reply.is_ok_and(|reply| reply == "+PONG")
}

fn set_files(certificates: &Certificates) -> String {
    format!("CONFIG SET {}", certificates.server_args().join(" ").replace("--tls", "tls"))
}

#[test]
fn config_set_opens_moves_and_closes_the_tls_port() {
    let (server, certificates) = (Server::start(), Certificates::generate());
    let (mut client, [first, second]) = (server.client(), [ports::reserve(), ports::reserve()]);
    let refused = client.line(&format!("CONFIG SET tls-port {first}"));
    assert!(refused.ends_with("Unable to update TLS configuration. Check server logs."));
    assert_eq!(client.line(&format!("{} tls-port {first}", set_files(&certificates))), "+OK");
    let mut kept = Connection::open_tls(first, &certificates).expect("a connection");
    assert_eq!(kept.show("SET a 1").unwrap(), "+OK");
    let other = Server::start();
    let taken = client.line(&format!("CONFIG SET tls-port {}", other.port));
    assert!(taken.ends_with("'tls-port') - Unable to listen on this port. Check server logs."));
    wait_until("the port is open again", || ping(first, &certificates));
    assert_eq!(client.line(&format!("CONFIG SET tls-port {second}")), "+OK");
    assert!(ping(second, &certificates) && !ping(first, &certificates));
    assert_eq!(client.line("CONFIG SET tls-port 0"), "+OK");
    assert!(!ping(second, &certificates));
    assert_eq!(kept.show("GET a").unwrap(), "1");
}

#[test]
fn rotation_keeps_connections_and_a_bad_file_keeps_the_certificate() {
    let (old, new) = (Certificates::generate(), Certificates::generate());
    let server = ServerOptions::new(Program::Holdfast).tls_with(old.clone()).start();
    let mut client = server.client();
    let serial = client.info("tls_server_cert_serial");
    assert!(client.number("tls_server_cert_expires_in_seconds") > 86_400);
    assert!(client.line(&format!("CONFIG SET tls-cert-file {}", new.cert())).starts_with("-ERR"));
    assert!(server.dir.log().contains(&old.key()), "the log names the key that does not match");
    assert_eq!(client.line("CONFIG GET tls-cert-file"), format!("[tls-cert-file {}]", old.cert()));
    assert!(ping(server.port, &old) && !ping(server.port, &new));
    assert_eq!(client.line(&set_files(&new)), "+OK");
    assert!(ping(server.port, &new) && !ping(server.port, &old));
    let rotated = client.info("tls_server_cert_serial");
    assert_ne!(rotated, serial);
    // The same file names, with new contents.
    new.issue("node", "node");
    assert_eq!(client.line(&format!("CONFIG SET tls-cert-file {}", new.cert())), "+OK");
    assert_ne!(client.info("tls_server_cert_serial"), rotated);
}

#[test]
fn a_config_set_that_fails_later_restores_the_certificates() {
    let (old, new) = (Certificates::generate(), Certificates::generate());
    let server = ServerOptions::new(Program::Holdfast).tls_with(old.clone()).start();
    let other = Server::start();
    let line = format!("{} port {}", set_files(&new), other.port);
    assert!(server.client().line(&line).starts_with("-ERR"));
    wait_until("they are restored", || ping(server.port, &old));
}

#[test]
fn servers_and_sentinels_reload_changed_files() {
    let certificates = Certificates::generate();
    let options = || ServerOptions::new(Program::Holdfast).tls_with(certificates.clone());
    let interval = "tls-auto-reload-interval 1";
    let servers = [options().config(interval).start(), options().sentinel(interval).start()];
    let serial = |server: &Server| server.client().info("tls_server_cert_serial");
    let before = serial(&servers[0]);
    certificates.issue("node", "node");
    for server in &servers {
        wait_until("it has reloaded", || serial(server) != before);
    }
}

#[test]
fn a_missing_file_prevents_the_start() {
    let options = ServerOptions::new(Program::Holdfast).tls().args(&["--tls-key-file", "gone.key"]);
    let mut server = options.spawn_in(TestDir::new()).expect("a process");
    assert!(!server.process.wait().success());
    assert!(server.dir.log().contains("gone.key"), "{}", server.dir.log());
}

#[test]
fn a_certificate_authenticates_as_its_user_if_that_is_enabled() {
    let server = start(&["--requirepass", "pw", "--tls-auth-clients-user", "CN"]);
    let whoami = || server.client().line("ACL WHOAMI");
    let mut admin = server.client();
    assert!(admin.line("PING").starts_with("-NOAUTH"));
    admin.line("AUTH pw");
    assert_eq!(admin.line("ACL SETUSER node off +acl|whoami"), "+OK");
    assert!(whoami().starts_with("-NOAUTH"));
    assert_eq!(admin.line("ACL SETUSER node on"), "+OK");
    assert_eq!(whoami(), "node");
    assert!(server.client().line("GET a").starts_with("-NOPERM"));
    assert_eq!(admin.line("CONFIG SET tls-auth-clients-user off"), "+OK");
    assert!(whoami().starts_with("-NOAUTH"));
}

#[test]
fn plaintext_and_stalled_handshakes_do_not_disturb_clients() {
    let server = start(&[]);
    let connect = || TcpStream::connect(("127.0.0.1", server.port)).expect("a connection");
    let stalled: Vec<TcpStream> = (0..200).map(|_| connect()).collect();
    let (mut plain, mut reply) = (connect(), Vec::new());
    plain.write_all(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n").expect("it is sent");
    // The server closes or resets the connection.
    let _ = plain.read_to_end(&mut reply);
    assert!(!reply.starts_with(b"+"));
    let mut client = server.client();
    assert_eq!(client.line("DBSIZE"), ":0");
    client.wait_for_info("connected_clients", "1");
    drop(stalled);
}

#[test]
fn replication_recovery_failover_and_migrate_use_tls() {
    let mut primary = start(&[]);
    let large = "x".repeat(3 << 20);
    primary.client().call(&["SET", "large", &large]);
    let replica = start(&["--replicaof", "localhost", &primary.port.to_string()]);
    linked(&replica);
    let mut client = primary.client();
    assert!(client.info("slave0").contains(&format!("port={},", replica.port)));
    assert_eq!([client.line("SET unsaved 1"), client.line("WAIT 1 0")], ["+OK", ":1"]);
    let record = primary.dir.file(&format!("replicas-{}.conf", primary.port));
    let names_replica = |text: String| text.contains(&replica.port.to_string());
    wait_until("it is recorded", || fs::read_to_string(&record).is_ok_and(names_replica));
    primary.process.kill();
    primary.restart();
    wait_until("it has recovered", || primary.client().line("GET unsaved") == "1");
    linked(&replica);
    wait_until("it starts", || primary.client().line("FAILOVER") == "+OK");
    linked(&primary);
    let target = start(&[]);
    let migrate = format!("MIGRATE 127.0.0.1 {} large 0 60000", target.port);
    assert_eq!(replica.client().line(&migrate), "+OK");
    assert!(show(&target.client().ask(&["GET", "large"])) == large);
}
