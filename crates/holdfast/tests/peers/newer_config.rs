//! Configuration files of Redis 6.2 to 8.8 and Valkey 9.1, and the effects of their newer values.

use crate::migration::PEERS;
use std::fs;
use testkit::client::{Client, show};
use testkit::{Program, Server, ServerOptions, ports};

/// Has the peer rewrite its file, replaces it with Holdfast, and returns a client.
fn replace(server: &mut Server, rewrite: &str, password: bool) -> Client {
    let connect = |server: &Server| {
        let mut client = server.client();
        if password {
            assert!(client.line("PING").starts_with("-NOAUTH"));
            assert_eq!(client.line("AUTH secret"), "+OK");
        }
        client
    };
    assert_eq!(connect(server).line(rewrite), "+OK");
    server.options.program = Program::Holdfast;
    server.restart();
    connect(server)
}

#[test]
fn files_that_the_peers_rewrote_start_in_every_role() {
    let absent = ports::reserve();
    let replica = format!("replicaof 127.0.0.1 {absent}\nmasterauth other");
    let monitor = format!("sentinel monitor db 127.0.0.1 {absent} 2");
    for (program, password) in
        PEERS.into_iter().flat_map(|program| [(program, false), (program, true)])
    {
        let login = if password { "requirepass secret" } else { "" };
        for (role, field, value) in [
            ("", "role", "master"),
            (&replica, "role", "slave"),
            ("cluster-enabled yes", "cluster_enabled", "1"),
        ] {
            let mut server =
                ServerOptions::new(program).config(&format!("{login}\n{role}")).start();
            let mut client = replace(&mut server, "CONFIG REWRITE", password);
            assert_eq!(client.infos(["server_name", field]), ["holdfast", value], "{program:?}");
        }
        let mut server =
            ServerOptions::new(program).sentinel(&format!("{login}\n{monitor}")).start();
        let mut client = replace(&mut server, "SENTINEL FLUSHCONFIG", password);
        let address = client.line("SENTINEL GET-MASTER-ADDR-BY-NAME db");
        assert_eq!(address, format!("[127.0.0.1 {absent}]"), "{program:?}");
    }
}

#[test]
fn the_files_that_redis_ships_start() {
    for program in [Program::Redis62, Program::Redis72, Program::Redis88] {
        let etc = program.locate().expect("the peer").with_file_name("../etc");
        // Only the lines that name this host's ports and paths are left out.
        let read = |name: &str, port: u16| {
            let text = fs::read_to_string(etc.join(name)).expect("a shipped file");
            let local = ["port ", "bind ", "dir ", "pidfile ", "logfile ", "daemonize "];
            let lines =
                text.lines().filter(|line| !local.iter().any(|name| line.starts_with(name)));
            lines.collect::<Vec<_>>().join("\n").replace(" 6379 ", &format!(" {port} "))
        };
        let server = ServerOptions::new(Program::Holdfast).config(&read("redis.conf", 0)).start();
        let text = read("redis-sentinel.conf", server.port);
        let sentinel = ServerOptions::new(Program::Holdfast).sentinel(&text).start();
        assert_eq!(sentinel.client().line("ROLE"), "[sentinel [mymaster]]");
    }
}

#[test]
fn valkeys_name_for_the_reboot_period_is_read_and_kept() {
    let text = format!(
        "sentinel monitor db 127.0.0.1 {} 2\nSENTINEL primary-reboot-down-after-period db 7",
        ports::reserve()
    );
    let sentinel = ServerOptions::new(Program::Holdfast).sentinel(&text).start();
    assert_eq!(sentinel.client().line("SENTINEL FLUSHCONFIG"), "+OK");
    let text = fs::read_to_string(sentinel.config_file()).expect("a file");
    assert_eq!(text.matches("-reboot-down-after-period db 7").count(), 1, "{text}");
}

#[test]
fn a_default_user_that_valkey_has_restricted_stays_restricted() {
    for (rule, request, error) in [
        ("db=0,1", "SELECT 2", "-NOPERM"),
        ("resetchannels", "PUBLISH a b", "-NOPERM"),
        ("-flushall", "FLUSHALL", "-NOPERM"),
        ("resetkeys ~a*", "GET b", "-NOPERM"),
        (">other", "PING", "-NOAUTH"),
    ] {
        let mut server = ServerOptions::new(Program::Valkey).config("").start();
        let mut client = server.client();
        assert_eq!(client.line(&format!("ACL SETUSER default {rule}")), "+OK");
        assert_eq!(client.line("CONFIG REWRITE"), "+OK");
        server.options.program = Program::Holdfast;
        server.restart();
        assert!(server.client().line(request).starts_with(error), "{rule}");
    }
}

#[test]
fn overwrites_are_notified_as_by_redis() {
    let events = |program: Program, classes: &str| {
        let server = program.start_with(&["--notify-keyspace-events", classes]);
        let (mut client, mut subscriber) = (server.client(), server.client());
        subscriber.line("PSUBSCRIBE *");
        let script = "SET a 1;SET a 2;APPEND a 3;SET a 4 NX;GETSET a 5;SADD s x;SADD t x;SET t 1;\
            MSET m 1 m 2;SUNIONSTORE a s;SUNIONSTORE a s;SINTERSTORE m s none;RENAME a t;SET c 1;\
            COPY s c REPLACE;COPY s c DB 1;COPY s c DB 1 REPLACE;ZUNIONSTORE c 1 s;\
            SORT s ALPHA STORE c;MULTI;SETEX c 100 1;SET new 1;EXEC;\
            EVAL return(redis.call('set','s',1)) 0";
        for line in script.split(';') {
            assert!(!client.line(line).starts_with('-'), "{line}");
        }
        let wire::value::Value::Bulk(dump) = client.ask(&["DUMP", "t"]) else { panic!("no dump") };
        assert_eq!(client.call(&[&b"RESTORE"[..], b"s", b"0", &dump, b"REPLACE"]), "+OK");
        client.line("PUBLISH end end");
        let messages = std::iter::repeat_with(|| show(&subscriber.read()));
        messages.take_while(|message| !message.ends_with("end]")).collect::<Vec<_>>()
    };
    for classes in ["KAoc", "Ec"] {
        assert_eq!(events(Program::Holdfast, classes), events(Program::Redis88, classes));
    }
}

#[test]
fn slow_log_entries_are_shortened_as_by_redis() {
    let limits = ["--slowlog-entry-max-argc", "3", "--slowlog-entry-max-string-len", "4"];
    for program in [Program::Holdfast, Program::Redis88] {
        let server = program.start_with(&limits);
        let mut client = server.client();
        client.line("CONFIG SET slowlog-log-slower-than 0");
        client.line("SADD abcdef x y");
        let entry = client.line("SLOWLOG GET 1");
        assert!(entry.contains("[SADD abcd... (2 more bytes) ... (2 more arguments)]"), "{entry}");
    }
}

#[test]
fn a_replica_can_delete_its_data_before_a_diskless_load() {
    for (value, keeps) in [("flush-before-load", false), ("flushdb", false), ("swapdb", true)] {
        let primary = Server::with(&["--save", "", "--rdb-key-save-delay", "100000000"]);
        primary.client().line("MSET a 1 b 2");
        let mut replica = Server::with(&["--save", "", "--repl-diskless-load", value]);
        let mut client = replica.client();
        client.line("SET old 1");
        client.line(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
        replica.process.wait_for_log("Loading DB in memory").expect("a diskless load");
        assert_eq!(client.line("INFO keyspace").contains("keys=1"), keeps, "{value}");
        primary.client().line("CONFIG SET rdb-key-save-delay 0");
        primary.client().line("CLIENT KILL TYPE replica");
        client.repeat_until("MGET a old", "[1 (null)]");
    }
}
