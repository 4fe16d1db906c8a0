//! A client of a proxy port has the permissions that its user has on the servers.

use crate::acl::KEY_DENIED;
use crate::support::acl::{cluster_node, log_in};
use crate::support::proxy::{pool_config, proxy, start_pool};
use crate::support::sentinel::monitor;
use testkit::client::Client;
use testkit::{Server, ports, until, wait_for_port};

/// Creates, restricts and deletes users while their clients are connected to `port`.
fn assert_enforced(port: u16, admin: &mut Client) {
    let mut default = Client::connect(port);
    default.ok("MSET a1 x b1 y");
    admin.ok("ACL SETUSER a on >pw ~a* &news +@all");
    admin.ok("ACL SETUSER b on >pw ~b* +@all");
    admin.ok("ACL SETUSER default off");
    // Authenticated connections to the server exist by now, for a proxy that would share them.
    let (mut a, mut b) = (log_in(port, "a"), log_in(port, "b"));
    assert_eq!([a.line("GET a1"), a.line("GET b1")], ["x", KEY_DENIED]);
    assert_eq!([b.line("GET b1"), b.line("MGET b1 a1")], ["y", KEY_DENIED]);
    assert_eq!(a.line("BLPOP b2 0"), KEY_DENIED);
    let mut unknown = Client::connect(port);
    for line in ["AUTH a wrong", "HELLO 3 AUTH a pw AUTH b wrong", "AUTH default x"] {
        assert!(unknown.line(line).starts_with("-WRONGPASS"), "{line}");
        assert!(unknown.line("GET a1").starts_with("-NOAUTH"));
    }
    assert!(unknown.line("HELLO 3 SETNAME auth AUTH b pw").contains("proto: :3"));
    assert_eq!(unknown.line("ACL WHOAMI"), "b");
    // A connection on which one user has watched keys must not serve the next.
    unknown.ok("WATCH b1");
    unknown.ok("AUTH a pw");
    assert_eq!(unknown.line("BLPOP b1 0"), KEY_DENIED);
    assert_eq!(unknown.line("RESET"), "+RESET");
    assert!(unknown.line("GET a1").starts_with("-NOAUTH"));

    let mut subscriber = log_in(port, "a");
    assert!(subscriber.line("SUBSCRIBE other").starts_with("-NOPERM"));
    assert_eq!(subscriber.line("SUBSCRIBE news"), "[subscribe news :1]");
    admin.ok("ACL SETUSER a resetkeys resetchannels");
    assert_eq!([a.line("GET a1"), subscriber.rest()], [KEY_DENIED, ""]);
    assert_eq!(admin.line("ACL DELUSER b"), ":1");
    b.send(b"GET b1\r\n");
    let reply = b.rest_or_reply();
    assert!(reply.is_empty() || reply.contains("WRONGPASS"), "{reply}");
}

#[test]
fn a_cluster_proxy_does_not_answer_for_a_deleted_user() {
    let port = ports::reserve();
    let (_node, mut admin) = cluster_node(&["--cluster-proxy-port", &port.to_string()]);
    wait_for_port(port);
    admin.ok("ACL SETUSER a on >pw ~* +@all");
    let mut client = log_in(port, "a");
    client.ok("SET key 1");
    admin.ok("ACL SETUSER a resetpass >new");
    let replies = ["PING", "MULTI", "INCR key", "DISCARD", "GET key"].map(|line| client.line(line));
    assert_eq!(replies, ["+PONG", "+OK", "+QUEUED", "+OK", "1"]);
    assert_eq!(admin.line("ACL DELUSER a"), ":1");
    for line in ["GET key", "PING", "ECHO x", "CLIENT SETNAME x", "MSET a 1 b 2"] {
        assert!(client.line(line).starts_with("-WRONGPASS"), "{line}");
    }
}

#[test]
fn at_a_cluster_proxy_port() {
    let port = ports::reserve();
    let (_node, mut admin) = cluster_node(&["--cluster-proxy-port", &port.to_string()]);
    wait_for_port(port);
    assert_enforced(port, &mut admin);
    admin.ok("ACL SETUSER default on resetpass >pw resetkeys");
    let mut default = until("the proxy knows the password", || {
        let mut client = Client::connect(port);
        (client.line("AUTH pw") == "+OK").then_some(client)
    });
    assert_eq!(default.line("GET a1"), KEY_DENIED);
    assert!(default.line("ACL DELUSER a").contains("Send it to each server directly"));
}

#[test]
fn at_a_standalone_cluster_proxy_with_a_user_of_its_own() {
    let (node, mut admin) = cluster_node(&[]);
    admin.ok("ACL SETUSER proxy on >pw +cluster|slots");
    let seed = format!("127.0.0.1:{}", node.port);
    let proxy = proxy(&["--cluster", &seed, "--user", "proxy", "--pass", "pw"]);
    assert_enforced(proxy.port, &mut admin);
}

#[test]
fn at_the_proxy_port_of_a_sentinel() {
    let (server, port) = (Server::start(), ports::reserve());
    let mut admin = server.client();
    admin.ok("ACL SETUSER sentinel on >pw allchannels +@all");
    let user = "sentinel auth-user db sentinel\nsentinel auth-pass db pw";
    let _sentinel = monitor(&server, 1, &format!("sentinel proxy-port db {port}\n{user}")).start();
    wait_for_port(port);
    assert_enforced(port, &mut admin);
}

#[test]
fn a_pool_has_the_permissions_of_the_default_user() {
    let server = Server::with(&["--requirepass", "pw"]);
    let mut admin = log_in(server.port, "default");
    admin.ok("ACL SETUSER other on >pw +ping");
    let pool = start_pool(|port| pool_config(port, &["redis_auth: pw"], &[server.port]));
    let mut client = pool.client();
    assert!(client.line("AUTH other pw").starts_with("-WRONGPASS"));
    assert!(client.line("GET a").starts_with("-NOAUTH"));
    client.ok("AUTH pw");
    client.ok("SET a 1");
    admin.ok("ACL SETUSER default resetkeys");
    assert_eq!(client.line("GET a"), KEY_DENIED);
}

#[test]
fn users_that_have_left_do_not_fill_maxclients() {
    let (node, mut admin) = cluster_node(&["--maxclients", "20"]);
    let proxy = proxy(&["--cluster", &format!("127.0.0.1:{}", node.port)]);
    for user in (0..100).map(|n| format!("user{n}")) {
        admin.ok(&format!("ACL SETUSER {user} on >pw ~* +@all"));
        let mut client = log_in(proxy.port, &user);
        client.ok("SET a 1");
        client.ok("QUIT");
        assert_eq!(client.rest(), "");
    }
}

#[test]
fn a_transaction_does_not_run_after_its_user_has_lost_multi() {
    let port = ports::reserve();
    let (_node, mut admin) = cluster_node(&["--cluster-proxy-port", &port.to_string()]);
    wait_for_port(port);
    for watch in ["UNWATCH", "WATCH n"] {
        admin.ok("ACL SETUSER app on >pw ~* +@all");
        let mut app = log_in(port, "app");
        let replies = [watch, "MULTI", "INCR n"].map(|line| app.line(line));
        assert_eq!(replies, ["+OK", "+OK", "+QUEUED"]);
        admin.ok("ACL SETUSER app -multi");
        let reply = app.line("EXEC");
        assert!(
            reply.starts_with("-EXECABORT Transaction discarded because of: NOPERM"),
            "{reply}"
        );
        assert_eq!(app.line("GET n"), "(null)");
    }
}

#[test]
fn a_proxy_keeps_its_password_out_of_its_title() {
    let proxy = proxy(&["--cluster", "127.0.0.1:1", "-a", "hidden"]);
    let title = proxy.proc("cmdline");
    assert!(title.contains("proxy --cluster") && !title.contains("hidden"), "{title}");
}
