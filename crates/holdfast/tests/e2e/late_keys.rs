//! Keys that MIGRATE has sent, and that could arrive after a later attempt.

use std::io::{self, Read};
use std::net::TcpListener;
use testkit::Server;

#[test]
fn a_source_resets_the_connection_of_a_migrate_that_has_timed_out() {
    let (source, target) = (Server::start(), TcpListener::bind("127.0.0.1:0").expect("a port"));
    let port = target.local_addr().expect("an address").port();
    let mut client = source.client();
    client.ok("SET key 1");
    let reply = client.line(&format!("MIGRATE 127.0.0.1 {port} key 0 1000"));
    assert!(reply.starts_with("-IOERR"), "{reply}");
    let (mut connection, _) = target.accept().expect("a connection");
    let end = connection.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
    assert_eq!(end, Err(io::ErrorKind::ConnectionReset));
}
