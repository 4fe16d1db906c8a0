//! Directives, their defaults and CONFIG SET, compared with Redis.

use crate::support::replication::replica_of;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use testkit::client::{Client, items, show};
use testkit::{Outcome, Program, Server, ServerOptions, TestDir, ports};

/// The names and aliases that the configuration reference lists as Holdfast's own directives.
fn documented_as_own() -> BTreeSet<&'static str> {
    let page = include_str!("../../../../docs/reference/configuration.md");
    let section = page.split("\n## ").find(|text| text.starts_with("Holdfast's own")).unwrap();
    let first_cells = section.lines().filter_map(|row| row.split('|').nth(1));
    first_cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}

fn all(server: &Server) -> BTreeMap<String, String> {
    let texts: Vec<String> =
        items(server.client().ask(&["CONFIG", "GET", "*"])).iter().map(show).collect();
    texts.as_chunks().0.iter().map(|[name, value]| (name.clone(), value.clone())).collect()
}

#[test]
fn names_and_defaults_are_those_of_redis() {
    let ours = Server::with(&[]);
    let theirs = Program::Redis.start_with(&[]);
    let (mut ours, mut theirs) = (all(&ours), all(&theirs));
    // Given on the command line, and different for each.
    for name in ["port", "dir"] {
        assert!(ours.remove(name).is_some() && theirs.remove(name).is_some());
    }
    for (name, value) in &theirs {
        assert_eq!(ours.remove(name).as_ref(), Some(value), "{name}");
    }
    let [valkey, redis] =
        [Program::Valkey, Program::Redis88].map(|program| all(&program.start_with(&[])));
    let is_older = |name: &str| theirs.contains_key(name) || matches!(name, "port" | "dir");
    for name in valkey.keys().filter(|name| !is_older(name)) {
        assert!(ours.contains_key(name), "{name}");
    }
    ours.retain(|name, value| {
        ![&valkey, &redis].iter().any(|settings| settings.get(name) == Some(value))
    });
    // Valkey has this directive too, with another default.
    assert!(ours.remove("rdb-version-check").is_some());
    // The reference lists it with the directives that accept only their default.
    assert_eq!(ours.remove("deployment-protected-mode").as_deref(), Some("yes"));
    assert_eq!(ours.keys().map(String::as_str).collect::<BTreeSet<_>>(), documented_as_own());
}

#[test]
fn values_that_redis_8_added_are_read_and_shown_alike() {
    let [ours, theirs] = [Program::Holdfast, Program::Redis88].map(Program::start);
    for (name, value) in [
        ("maxmemory-policy", "foo"),
        ("maxmemory-policy", "volatile-lrm"),
        ("maxmemory-policy", "allkeys-lrm"),
        ("notify-keyspace-events", "KQ"),
        ("notify-keyspace-events", "nocaKEmSTIVg"),
        ("repl-diskless-load", "flushdb"),
        ("cluster-slot-stats-enabled", "net CPU"),
        ("cluster-slot-stats-enabled", "disk"),
        ("slowlog-entry-max-argc", "1"),
        ("array-slice-size", "512"),
        ("lookahead", "4"),
    ] {
        for call in [&["CONFIG", "SET", name, value][..], &["CONFIG", "GET", name]] {
            assert_eq!(ours.client().call(call), theirs.client().call(call), "{call:?}");
        }
    }
    let mut process = ours.process;
    for warning in ["allkeys-lrm evicts the least recently used", "'lookahead' is acc"] {
        process.wait_for_log(warning).expect("a warning");
    }
}

#[test]
fn config_set_accepts_and_rejects_the_same_values_as_redis() {
    let [ours, theirs] = [Program::Holdfast, Program::Redis].map(Program::start);
    let (mut ours, mut theirs) = (ours.client(), theirs.client());
    for words in [
        &["maxmemory", "10x"][..],
        &["maxmemory-clients", "101%"],
        &["client-output-buffer-limit", "foo 1 2"],
        &["client-output-buffer-limit", "normal 1"],
        &["client-output-buffer-limit", "foo 1 2 3"],
        &["client-output-buffer-limit", "pubsub 1mb 2kb 3"],
        &["save", "x"],
        &["nope", "1"],
        &["hz", "10", "hz", "11"],
        &["slave-priority", "10", "slave-priority", "11"],
        &["daemonize", "yes"],
        &["dir", "/"],
        &["notify-keyspace-events", "KEA"],
        &["notify-keyspace-events", "Kgl"],
        &["oom-score-adj-values", "1 2"],
        &["databases", "3"],
        &["hz", "abc"],
        &["timeout", "7", "hz", "abc"],
        &["latency-tracking-info-percentiles", "50 60.5"],
        &["latency-tracking-info-percentiles", "50 101"],
        &["latency-tracking-info-percentiles", "50%"],
        &["client-output-buffer-limit", ""],
        &["cluster-link-sendbuf-limit", "9223372036854775808"],
        &["maxclients", "3000000"],
        &["hz", "0"],
        &["hz", "1000"],
        &["hz", "-1"],
        &["maxmemory-samples", "100"],
        &["cluster-node-timeout", "0"],
        &["oom-score-adj-values", "3 2 1"],
        &["oom-score-adj-values", "3 2 2001"],
        &["crash-log-enabled", "no"],
    ] {
        let call = [&["CONFIG", "SET"], words].concat();
        assert_eq!(ours.call(&call), theirs.call(&call), "{words:?}");
        // Each server has its own directory.
        let set = Some(words[0]).filter(|name| *name != "dir");
        let others = ["timeout", "client-output-buffer-limit", "notify-keyspace-events"];
        for name in others.into_iter().chain(set) {
            let get = ["CONFIG", "GET", name];
            assert_eq!(ours.call(&get), theirs.call(&get), "{words:?}");
        }
    }
    for words in [&["slave-p*y"][..], &["no-such", "slave-priority"], &["no-such"]] {
        let call = [&["CONFIG", "GET"], words].concat();
        assert_eq!(ours.call(&call), theirs.call(&call), "{words:?}");
    }
}

#[test]
fn a_password_may_be_any_bytes() {
    let servers = [Program::Holdfast, Program::Redis].map(|program| {
        let dir = TestDir::new();
        let file = dir.path("redis.conf");
        let text = b"# K\xe4se\ninclude part.conf\nrequirepass K\xe4se\n";
        fs::write(&file, text).expect("a file");
        fs::write(dir.file("part.conf"), "maxmemory 64mb\n").expect("a file");
        Server::run(dir, move |dir, port| {
            let mut command = program.command();
            // An `include` path is relative to the directory that the server was started in.
            command.current_dir(dir.data()).arg(&file).args(["--port", &port.to_string()]);
            command.args(["--masterauth", "pw", "--save", "", "--bind", "127.0.0.1"]);
            command
        })
    });
    for server in &servers {
        let mut client = server.client();
        assert_eq!(client.call(&[&b"AUTH"[..], "Käse".as_bytes()]), client.line("AUTH x"));
        assert_eq!(client.call(&[&b"AUTH"[..], b"K\xe4se"]), "+OK");
        assert_eq!(client.line("CONFIG GET maxmemory"), "[maxmemory 67108864]");
        assert_eq!(client.call(&[&b"CONFIG"[..], b"SET", b"masterauth", b"\xff "]), "+OK");
        assert_eq!(client.line("CONFIG REWRITE"), "+OK");
        let text = fs::read(server.dir.path("redis.conf")).expect("a file");
        assert!(text.starts_with(b"# K\xe4se\ninclude part.conf\nrequirepass \"K\\xe4se\"\n"));
        let line = b"\nmasterauth \"\\xff \"\n";
        assert!(text.windows(line.len()).any(|part| part == line));
    }
}

#[test]
fn misspelt_lines_are_refused_with_a_hint() {
    let dir = TestDir::new();
    let file = dir.path("redis.conf");
    for (line, meant) in [
        ("port 6379 //默认", "port 6379"),
        ("repl-backlog-size lmb", "repl-backlog-size 1mb"),
        ("min-slave-to-write 2", "min-slaves-to-write"),
        ("slave-server-stale-data yes", "slave-serve-stale-data"),
        ("cluster-conf-file x", "cluster-config-file"),
        ("replica-migration-barrier 1", "cluster-migration-barrier"),
    ] {
        fs::write(&file, format!("{line}\n")).expect("a file");
        let [mut ours, theirs] = [Program::Holdfast, Program::Redis].map(|program| {
            let error = Outcome::of(program.command().arg(&file)).assert_code(1).stderr;
            error.trim().lines().skip(1).map(String::from).collect::<Vec<_>>()
        });
        assert_eq!(ours.pop(), Some(format!("did you mean '{meant}'?")));
        assert_eq!(ours, theirs);
    }
}

#[test]
fn rename_command_matches_redis() {
    let text = "rename-command CONFIG \"\"\nrename-command get fetch\nrename-command DEL Get\n\
                rename-command set \"store it\"\nrepl-diskless-sync-delay 0\n";
    let server = |program| ServerOptions::new(program).config(text).start();
    let (ours, theirs) = (server(Program::Holdfast), server(Program::Redis));
    let replica = replica_of(&ours, &[]);
    let (mut ours, mut theirs) = (ours.client(), theirs.client());
    for words in [
        &["CONFIG", "GET", "port"][..],
        &["SET", "a", "1"],
        &["store it", "a", "1"],
        &["FETCH", "a"],
        &["Fetch"],
        &["INCR", "a"],
        &["MULTI"],
        &["fetch", "a"],
        &["store it", "b", "2"],
        &["set", "c", "3"],
        &["EXEC"],
        &["STORE IT", "b", "2"],
        &["GET", "a"],
        &["fetch", "a"],
    ] {
        assert_eq!(ours.call(words), theirs.call(words), "{words:?}");
    }
    let mut replica = replica.client();
    replica.repeat_until("GET b", "2");
    assert_eq!(replica.line("GET a"), "(null)");
    for line in ["rename-command nosuch x", "rename-command get set"] {
        let said = |program: Program| {
            let dir = TestDir::new();
            let file = dir.path("redis.conf");
            fs::write(&file, format!("{line}\n")).expect("a file");
            let text = Outcome::of(program.command().arg(&file)).assert_code(1).stderr;
            text.lines().last().unwrap_or_default().to_string()
        };
        assert_eq!(said(Program::Holdfast), said(Program::Redis), "{line}");
    }
}

#[test]
fn port_and_bind_can_be_changed_at_runtime() {
    let (ours, theirs) = (Server::start(), Program::Redis.start_with(&[]));
    let holder = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = holder.local_addr().expect("an address").port();
    for server in [&ours, &theirs] {
        let (old, new) = (server.port, ports::reserve());
        let mut client = server.client();
        assert_eq!(client.line(&format!("CONFIG SET port {new}")), "+OK");
        assert!(std::net::TcpStream::connect(("127.0.0.1", old)).is_err());
        assert_eq!(Client::connect(new).line("PING"), "+PONG");
        assert_eq!(
            client.line(&format!("CONFIG SET port {taken}")),
            "-ERR CONFIG SET failed (possibly related to argument 'port') - Unable to listen on \
             this port. Check server logs."
        );
        assert_eq!(client.line("CONFIG GET port"), format!("[port {new}]"));
        assert_eq!(Client::connect(new).line("PING"), "+PONG");
        assert_eq!(
            client.line("CONFIG SET bind 999.999.999.999"),
            "-ERR CONFIG SET failed (possibly related to argument 'bind') - Failed to bind to \
             specified addresses."
        );
        assert_eq!(client.call(&["CONFIG", "SET", "bind", "* -::*", "timeout", "77"]), "+OK");
        let from_elsewhere = std::net::TcpStream::connect(("127.0.0.2", new));
        assert!(from_elsewhere.is_ok());
        assert_eq!(client.line("CONFIG GET timeout"), "[timeout 77]");
        assert_eq!(client.line("CONFIG SET bind 127.0.0.1"), "+OK");
        assert!(std::net::TcpStream::connect(("127.0.0.2", new)).is_err());
    }
}
