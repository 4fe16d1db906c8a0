//! CLIENT, MONITOR, and the limits of clients.

use testkit::client::{Client, requests, show};
use testkit::{Server, wait_until};

#[test]
fn client_list_has_the_fields_of_redis_7_2_and_then_newer_ones() {
    let server = Server::start();
    let mut client = server.client();
    let mut other = server.client();
    other.lines(&["MULTI", "SET k 1", "PING"]);
    let fields = "id addr laddr fd name age idle flags db sub psub ssub multi qbuf qbuf-free \
                  argv-mem multi-mem rbs rbp obl oll omem tot-mem events cmd user redir resp \
                  lib-name lib-ver \
             watch capa tot-net-in tot-net-out tot-cmds";
    let list = client.line("CLIENT LIST");
    for line in list.lines() {
        let names: Vec<&str> = line.split(' ').filter_map(|f| f.split('=').next()).collect();
        assert_eq!(names.join(" "), fields);
    }
    let mut lines = list.lines();
    let mine = lines.next().expect("a line");
    assert!(
        mine.contains(" flags=N ") && mine.contains(" qbuf=26 ") && mine.contains("argv-mem=10")
    );
    assert!(mine.contains(" multi=-1 ") && mine.contains(" cmd=client|list "), "{mine}");
    let theirs = lines.next().expect("a line");
    assert!(theirs.contains(" flags=x ") && theirs.contains(" multi=2 "), "{theirs}");
    assert!(!theirs.contains(" multi-mem=0 "), "{theirs}");
    for (line, flags) in [("CLIENT NO-EVICT on", "e"), ("CLIENT NO-TOUCH on", "eT")] {
        assert_eq!(client.line(line), "+OK");
        let info = client.line("CLIENT INFO");
        assert!(info.contains(&format!(" flags={flags} ")), "{info}");
    }
    let id = client.integer("CLIENT ID");
    assert_eq!(client.line(&format!("CLIENT LIST ID {id} 77")).lines().count(), 1);
    assert_eq!(client.line("CLIENT LIST TYPE normal").lines().count(), 2);
}

#[test]
fn clients_are_killed() {
    let server = Server::start();
    let mut client = server.client();
    let connect = || {
        let mut victim = server.client();
        let id = victim.integer("CLIENT ID");
        (victim, id)
    };
    let gone = |victim: &mut Client| {
        victim.send(&requests(["PING"]));
        assert!(victim.try_read().is_none(), "it is closed");
    };
    let (mut victim, _) = connect();
    let addr = victim.stream.local_addr().expect("an address");
    assert_eq!(client.line(&format!("CLIENT KILL {addr}")), "+OK");
    gone(&mut victim);
    let (mut victim, id) = connect();
    assert_eq!(client.line(&format!("CLIENT KILL ID {id}")), ":1");
    gone(&mut victim);
    let (mut one, _) = connect();
    let (mut two, _) = connect();
    assert_eq!(client.line("CLIENT KILL TYPE normal MAXAGE 1000"), ":0");
    let laddr = format!("CLIENT KILL LADDR 127.0.0.1:{} USER default", server.port);
    assert_eq!(client.line(&laddr), ":2");
    gone(&mut one);
    gone(&mut two);
    assert_eq!(client.line("PING"), "+PONG");
    // The client gets its reply, and nothing after it.
    client.send(&requests(["CLIENT KILL TYPE normal SKIPME no", "PING"]));
    assert_eq!(client.rest(), r":1\r\n");
}

#[test]
fn client_pause_delays_requests_and_expiry() {
    let server = Server::start();
    let (mut admin, mut reader, mut writer) = (server.client(), server.client(), server.client());
    assert_eq!(admin.line("SET k 1"), "+OK");
    assert_eq!(admin.line("SET short 1 PX 20"), "+OK");
    assert_eq!(admin.line("CLIENT PAUSE 100000 WRITE"), "+OK");
    writer.send(&requests(["GET k", "SET k 2", "GET k", "MULTI", "INCR k", "EXEC"]));
    assert_eq!(show(&writer.read()), "1");
    let mut queued = server.client();
    assert_eq!(queued.line("MULTI"), "+OK");
    assert_eq!(queued.line("GET k"), "+QUEUED");
    assert_eq!(queued.line("EXEC"), "[1]");
    assert_eq!(reader.line("GET k"), "1");
    wait_until("it has expired", || reader.integer("EXISTS short") == 0);
    // The key is hidden, not deleted: a deletion would be replicated.
    assert_eq!(reader.info("expired_keys"), "0");
    // A longer pause is not cut short.
    assert_eq!(admin.line("CLIENT PAUSE 1 WRITE"), "+OK");
    assert_eq!(reader.line("GET k"), "1");
    let list = admin.line("CLIENT LIST");
    assert_eq!(list.lines().count(), 4, "{list}");
    assert_eq!(admin.line("CLIENT UNPAUSE"), "+OK");
    assert_eq!(writer.replies(5), ["+OK", "2", "+OK", "+QUEUED", "[:3]"]);
    reader.wait_for_info("expired_keys", "1");
    // A pause of all commands, with a timeout.
    assert_eq!(admin.line("CLIENT PAUSE 150"), "+OK");
    assert!(reader.ping().as_millis() >= 100);
    assert_eq!(reader.line("GET k"), "3");
}

#[test]
fn idle_clients_and_those_that_do_not_read_are_closed() {
    let server = Server::start();
    let mut admin = server.client();
    assert_eq!(admin.line("CONFIG SET timeout 1"), "+OK");
    let mut idle = server.client();
    assert_eq!(idle.line("PING"), "+PONG");
    assert!(idle.try_read().is_none(), "the server closes it");
    let mut admin = server.client();
    assert_eq!(admin.line("CONFIG SET timeout 0"), "+OK");
    assert_eq!(admin.call(&["SET", "large", &"x".repeat(1 << 20)]), "+OK");
    let set =
        |limit: &str| ["CONFIG", "SET", "client-output-buffer-limit", limit].map(String::from);
    for limit in ["normal 30mb 0 0", "normal 0 20mb 1"] {
        assert_eq!(admin.call(&set(limit)), "+OK");
        let mut deaf = server.client();
        deaf.send(&requests(["GET large"; 60]));
        admin.wait_for_info("connected_clients", "1");
    }
    assert_eq!(admin.info("client_output_buffer_limit_disconnections"), "2");
    assert_eq!(admin.call(&set("normal 0 0 0")), "+OK");
    assert_eq!(admin.line("CLIENT NO-EVICT on"), "+OK");
    assert_eq!(admin.line("CONFIG SET maxmemory-clients 10mb"), "+OK");
    let mut small = server.client();
    assert_eq!(small.line("PING"), "+PONG");
    let mut large = server.client();
    large.send(&requests(["GET large"; 60]));
    admin.wait_for_info("evicted_clients", "1");
    assert_eq!(small.line("PING"), "+PONG");
}

#[test]
fn maxclients_can_be_set_at_runtime() {
    let server = Server::start();
    let mut admin = server.client();
    assert_eq!(admin.line("CONFIG SET maxclients 2"), "+OK");
    let _second = server.client();
    admin.wait_for_info("connected_clients", "2");
    assert_eq!(server.client().rest(), r"-ERR max number of clients reached\r\n");
    assert_ne!(admin.info("rejected_connections"), "0");
    admin.ok("CONFIG SET maxclients 3");
    assert_eq!(server.client().line("PING"), "+PONG");
}

#[test]
fn a_blocked_client_is_unblocked() {
    let server = Server::start();
    let mut admin = server.client();
    for (reason, answer) in [
        ("", ":0"),
        (" TIMEOUT", ":0"),
        (" ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK"),
    ] {
        let mut waiting = server.client();
        let id = waiting.integer("CLIENT ID");
        waiting.send(&requests(["WAIT 1 0", "PING"]));
        let line = format!("CLIENT UNBLOCK {id}{reason}");
        wait_until("it is woken", || admin.integer(&line) == 1);
        assert_eq!(show(&waiting.read()), answer);
        assert_eq!(show(&waiting.read()), "+PONG");
    }
}

#[test]
fn a_blocking_command_that_gets_nothing_counts_as_a_call() {
    let server = Server::start();
    let mut admin = server.client();
    for (reason, answer, failed) in
        [("TIMEOUT", "(null)", 0), ("ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK", 1)]
    {
        assert_eq!(admin.line("CONFIG RESETSTAT"), "+OK");
        let mut waiting = server.client();
        let id = waiting.integer("CLIENT ID");
        waiting.send(&requests(["BLPOP list 0"]));
        let line = format!("CLIENT UNBLOCK {id} {reason}");
        wait_until("it is woken", || admin.integer(&line) == 1);
        assert_eq!(show(&waiting.read()), answer);
        let stats = admin.line("INFO commandstats");
        let (_, stats) = stats.split_once("cmdstat_blpop:").expect("it is counted");
        let stats = stats.lines().next().unwrap_or_default();
        assert!(stats.starts_with("calls=1,"), "{stats}");
        assert!(stats.ends_with(&format!("rejected_calls=0,failed_calls={failed}")), "{stats}");
    }
}
