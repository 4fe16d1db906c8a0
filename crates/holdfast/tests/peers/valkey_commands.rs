//! Valkey's additions to the commands of a standalone server, compared with Valkey.

use crate::support::proxy::{pool_config, start_pool};
use crate::support::shard::wait_for_reply;
use testkit::client::{Client, items, request, show};
use testkit::{Program, Server, ports};
use wire::value::Value;

/// Asserts that a session has the same transcript on Holdfast and on Valkey.
fn compare(session: impl Fn(&Server, &mut Client) -> Vec<String>) {
    let [ours, theirs] = [Program::Holdfast, Program::Valkey].map(|program| {
        let server = program.start();
        session(&server, &mut server.client())
    });
    ours.iter().zip(&theirs).for_each(|(ours, theirs)| assert_eq!(ours, theirs));
    assert_eq!(ours.len(), theirs.len());
}

/// Runs requests that are separated by semicolons, and returns each with its reply.
fn run(client: &mut Client, lines: &str) -> Vec<String> {
    lines.split(';').map(|line| format!("{line}: {}", client.line(line))).collect()
}

/// A proxy for a pool of two new servers.
fn pool() -> (Server, [Server; 2]) {
    let servers = [Server::start(), Server::start()];
    let ports = [servers[0].port, servers[1].port];
    (start_pool(|port| pool_config(port, &["filter_commands: false"], &ports)), servers)
}

#[test]
fn scripts_have_the_server_table_and_can_be_shown() {
    compare(|_, client| {
        let library = "#!lua name=l\nlocal version = server.VALKEY_VERSION_NUM\n\
            server.register_function('f', function() return {version, server.call('ping')} end)";
        let script = "#!lua\nreturn {server == redis, server.call('incr', 'n'), \
            redis.VALKEY_VERSION, server.VALKEY_VERSION_NUM, type(server.SERVER_NAME)}";
        let sha = client.call(&["SCRIPT", "LOAD", script]);
        assert_eq!(client.call(&["FUNCTION", "LOAD", library]), "l");
        let lines = format!(
            "EVALSHA {sha} 0;FCALL f 0;SCRIPT SHOW {sha};SCRIPT SHOW {};SCRIPT SHOW x;\
             SCRIPT SHOW;SCRIPT FLUSH;SCRIPT SHOW {sha}",
            sha.to_uppercase()
        );
        run(client, &lines)
    });
}

#[test]
fn a_proxy_shows_the_scripts_of_every_server_and_no_modules() {
    let (proxy, servers) = pool();
    for (server, script) in servers.iter().zip(["return(1)", "return(2)"]) {
        let sha = server.client().call(&["SCRIPT", "LOAD", script]);
        assert_eq!(proxy.client().call(&["SCRIPT", "SHOW", &sha]), script);
    }
    assert!(proxy.client().line("MODULE LIST").starts_with("[[name ReJSON ver :80000 "));
    let mut client = servers[0].client();
    assert!(client.line("MODULE HELP").starts_with("[+MODULE <subcommand>"));
    assert!(client.line("MODULE LOAD x.so").ends_with("does not support modules"));
    assert!(client.line("MODULE UNLOAD x").ends_with("no such module with that name"));
}

/// The value of a field in each line of CLIENT LIST, or the error.
fn fields(reply: &str, name: &str) -> String {
    let values =
        reply.split([' ', '\n']).filter_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    if reply.starts_with('-') { reply.into() } else { values.collect::<Vec<_>>().join(",") }
}

#[test]
fn clients_are_filtered_and_counted() {
    compare(|server, client| {
        let mut others = [server.client(), server.client()];
        run(client, "CLIENT SETNAME me");
        run(&mut others[0], "CLIENT SETNAME a;SELECT 2;CLIENT CAPA x REDIRECT;WATCH k l;READONLY");
        run(&mut others[1], "CLIENT SETNAME b;CLIENT SETINFO lib-name l;CLIENT SETINFO lib-ver 1");
        others[1].line("SUBSCRIBE c");
        let line = client.line("CLIENT LIST NAME a");
        let names = ["watch", "capa", "flags", "tot-net-in", "tot-net-out", "tot-cmds"];
        let mut seen = names.map(|name| fields(&line, name)).to_vec();
        let [id, addr, laddr] = ["id", "addr", "laddr"].map(|name| fields(&line, name));
        let filters = format!(
            "ID {id} 9999;ID {id} DB 0;ADDR {addr};LADDR {laddr};IP 127.0.0.1;IP 127.0.0.2;NAME b;\
             NAME b NAME a;DB 2;DB 16;DB x;CAPA r;CAPA x;FLAGS N;FLAGS Pr;FLAGS r;FLAGS ?;\
             LIB-NAME l;LIB-VER 1;TYPE pubsub;TYPE primary;TYPE x;USER default;USER x;IDLE 9999;\
             IDLE 0;MAXAGE 9999;MAXAGE x;SKIPME yes;SKIPME x;DB 0 NOT-TYPE pubsub;NAME;NAME a DB"
        );
        for (index, filter) in filters.split(';').enumerate() {
            for not in ["", "NOT-"] {
                // The connections that waited for the server to start may not be closed yet.
                let list = client.line(&format!("CLIENT LIST {not}{filter}"));
                seen.push(format!("{not}{index}: {}", fields(&list, "name").trim_matches(',')));
            }
        }
        seen.push(client.line(&format!("CLIENT KILL ID 9999 {id}")));
        let kills = "CLIENT KILL ID 0;CLIENT KILL NAME me;CLIENT KILL LIB-NAME l NOT-DB 1";
        seen.extend(run(client, kills));
        seen.extend(others.iter_mut().map(Client::rest));
        seen
    });
}

#[test]
fn a_replica_redirects_clients_that_can_follow() {
    let absent = ports::reserve();
    compare(|server, client| {
        let mut blocked = server.client();
        blocked.line("CLIENT CAPA redirect");
        blocked.send(&request(&["BLPOP", "l", "0"]));
        wait_for_reply(server, "INFO clients", "blocked_clients:1");
        let lines = format!(
            "REPLICAOF 127.0.0.1 {absent};GET a;CLIENT CAPA redirect;GET a;SET a 1;PING;DBSIZE;\
             PUBLISH c m;EVAL return(1) 0;EVAL #!lua\nreturn(1) 0;MULTI;GET a;EXEC;READONLY;GET a;\
             DEL a;READWRITE;GET a;RESET;GET a;REPLICAOF NO ONE;SET a 1"
        );
        [run(client, &lines), vec![show(&blocked.read())]].concat()
    });
    let (proxy, _servers) = pool();
    for line in ["CLIENT CAPA redirect", "READONLY", "SET a 1"] {
        assert_eq!(proxy.client().line(line), "+OK");
    }
}

#[test]
fn keys_neither_expire_nor_are_evicted_in_import_mode() {
    compare(|server, client| {
        let mut seen = run(
            client,
            "CLIENT IMPORT-SOURCE on;CLIENT IMPORT-SOURCE off;CONFIG SET import-mode yes;\
             CLIENT IMPORT-SOURCE x;CLIENT IMPORT-SOURCE on;SET a 1;PEXPIREAT a 5;INCR a;KEYS *",
        );
        seen.push(fields(&client.line("CLIENT INFO"), "flags"));
        seen.extend(run(&mut server.client(), "GET a;KEYS *;DBSIZE"));
        seen.extend(run(
            client,
            "GET a;CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru;SET b 1;DBSIZE;\
             CONFIG SET maxmemory 0 import-mode no;GET a;DBSIZE",
        ));
        seen
    });
}

#[test]
fn a_background_save_can_be_cancelled() {
    compare(|server, client| {
        let lines = "BGSAVE CANCEL;MULTI;BGSAVE;BGSAVE CANCEL;EXEC;MSET a 1 b 2;\
            CONFIG SET rdb-key-save-delay 100000000;BGSAVE;BGSAVE CANCEL";
        let seen = run(client, lines);
        wait_for_reply(server, "INFO persistence", "rdb_bgsave_in_progress:0");
        assert_eq!(client.info("rdb_last_bgsave_status"), "ok");
        assert!(!server.dir.file("dump.rdb").exists());
        seen
    });
}

/// The sizes and arguments in a command log, newest first.
fn log_entries(client: &mut Client, kind: &str) -> Vec<String> {
    let entries = items(client.ask(&["COMMANDLOG", "GET", "-1", kind]));
    let describe = |fields: Vec<Value>| format!("{} {}", show(&fields[2]), show(&fields[3]));
    entries.into_iter().map(items).map(describe).collect()
}

#[test]
fn large_requests_and_replies_are_logged() {
    compare(|_, client| {
        client.line("CONFIG SET slowlog-log-slower-than -1");
        let (huge, large) = ("x".repeat(1 << 20), "y".repeat(500));
        run(client, &format!("SET a {huge};GET a;SET b {large};GET b"));
        let mut seen = run(
            client,
            "CONFIG SET commandlog-request-larger-than 400 commandlog-reply-larger-than 508;\
             COMMANDLOG LEN LARGE-reply;COMMANDLOG LEN x;COMMANDLOG GET -2 x;COMMANDLOG GET 1 x",
        );
        run(client, &format!("SET b {large};GET b;GETRANGE b 1 -1"));
        seen.extend(
            ["large-request", "large-reply"].iter().flat_map(|kind| log_entries(client, kind)),
        );
        seen.extend(run(
            client,
            "COMMANDLOG RESET large-request;COMMANDLOG LEN large-request;COMMANDLOG RESET slow;\
             CONFIG SET commandlog-execution-slower-than 0;COMMANDLOG LEN slow;SLOWLOG LEN",
        ));
        seen
    });
    let (proxy, servers) = pool();
    for server in &servers {
        let large = "x".repeat(99);
        let lines = format!("CONFIG SET commandlog-request-larger-than 99;MULTI;ECHO {large};EXEC");
        run(&mut server.client(), &lines);
    }
    assert_eq!(proxy.client().line("COMMANDLOG LEN large-request"), ":2");
    assert_eq!(proxy.client().line("COMMANDLOG GET 1 large-request").matches("ECHO").count(), 1);
}
