//! The fields that monitoring tools read by name, compared with Redis.

use crate::applications::python;
use crate::support::replication::replica_of;
use crate::support::shard::{add_replica, node, wait_for_reply};
use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::process::Command;
use testkit::client::{Client, request, show};
use testkit::{Outcome, Program, Server, ServerOptions, TestDir, holdfast, until, wait_until};
use wire::value::Value;

/// Section and name of every field.
fn fields(client: &mut Client, line: &str) -> Vec<(String, String)> {
    let text = client.line(line);
    let mut section = String::new();
    let mut fields = Vec::new();
    for line in text.lines() {
        match (line.strip_prefix("# "), line.split_once(':')) {
            (Some(title), _) => section = title.into(),
            (_, Some((name, _))) => fields.push((section.clone(), name.into())),
            _ => {}
        }
    }
    fields
}

#[test]
fn info_has_every_field_of_redis() {
    for mode in ["no", "yes"] {
        let arguments = ["--save", "", "--cluster-enabled", mode];
        let servers =
            [Program::Holdfast, Program::Redis].map(|program| program.start_with(&arguments));
        let [mut ours, mut theirs] = servers.each_ref().map(Server::client);
        for line in ["INFO", "INFO everything", "INFO modules stats", "CLUSTER INFO"] {
            let shown = fields(&mut ours, line);
            let wanted = fields(&mut theirs, line);
            assert!(line.starts_with("CLUSTER") || !wanted.is_empty());
            for field in wanted {
                assert!(shown.contains(&field), "{line}: no {field:?} in {shown:?}");
            }
        }
        let sections = |client: &mut Client| -> Vec<String> {
            let text = client.line("INFO everything");
            text.lines().filter(|line| line.starts_with('#')).map(String::from).collect()
        };
        assert_eq!(sections(&mut ours), sections(&mut theirs));
    }
}

#[test]
fn monitored_fields_have_correct_values() {
    let primary = Server::run(TestDir::new(), |dir, port| {
        let file = dir.path("server.conf");
        fs::write(&file, format!("port {port}\nsave \"\"\nhz 50\n")).expect("a file");
        let mut command = Command::new(holdfast());
        command.current_dir(dir.path("")).args(["server", "server.conf"]);
        command
    });
    let mut client = primary.client();

    let file = primary.dir.path("server.conf");
    assert_eq!(client.info("config_file"), file.to_string_lossy());
    assert_eq!(client.info("configured_hz"), "50");
    let before = client.number("total_reads_processed");
    assert!(client.number("total_writes_processed") > 0);
    assert_eq!(client.number("total_reads_processed"), before + 2);

    client.call(&["SET", "big", &"x".repeat(100_000)]);
    let replica = replica_of(&primary, &[]);
    let mut other = replica.client();
    other.repeat_until("STRLEN big", ":100000");
    client.call(&["SET", "big2", &"y".repeat(200_000)]);
    other.repeat_until("STRLEN big2", ":200000");
    // The snapshot is compressed.
    assert!(client.number("total_net_repl_output_bytes") > 200_000);
    assert!(other.number("total_net_repl_input_bytes") > 200_000);
    assert_eq!(other.number("total_net_repl_output_bytes"), 0);

    client.line("SET gone 1 PX 1");
    client.wait_for_info("expired_keys", "1");
    assert_ne!(client.info("expired_stale_perc"), "0.00");
    let library = "#!lua name=shop\nredis.register_function('price', function() return 7 end)";
    let theirs = Program::Redis.start();
    theirs.client().call(&["FUNCTION", "LOAD", library]);
    other.line(&format!("REPLICAOF 127.0.0.1 {}", theirs.port));
    other.wait_for_info("number_of_libraries", "1");
}

/// The names in a reply of INFO, CLIENT LIST or MEMORY STATS.
fn names(server: &Server, line: &str) -> Vec<String> {
    let mut client = server.client();
    client.line("SET key value");
    match client.ask(&line.split(' ').collect::<Vec<_>>()) {
        Value::Array(items) => items.iter().step_by(2).map(show).collect(),
        _ if line.starts_with("INFO") => {
            fields(&mut client, line).into_iter().map(|field| field.1).collect()
        }
        text => {
            show(&text).split(' ').filter_map(|word| Some(word.split_once('=')?.0.into())).collect()
        }
    }
}

#[test]
fn every_field_that_both_redis_8_and_valkey_have_is_reported() {
    let servers = [Program::Holdfast, Program::Redis88, Program::Valkey]
        .map(|program| ServerOptions::new(program).args(&["--save", ""]).start());
    for line in ["INFO", "CLIENT LIST", "MEMORY STATS"] {
        let [ours, mut missing, valkey] = servers.each_ref().map(|server| names(server, line));
        assert!(missing.len() > 20, "{line}: {missing:?}");
        // This field breaks older clients.
        let omitted = ["db.dict.rehashing.count"];
        missing.retain(|name| {
            valkey.contains(name) && !ours.contains(name) && !omitted.contains(&&**name)
        });
        assert_eq!(missing, [""; 0], "{line}");
    }
    for server in servers {
        let listener = format!("name=tcp,bind=127.0.0.1,port={}", server.port);
        assert_eq!(server.client().info("listener0"), listener);
    }
}

/// go-redis rejects a field that it does not know.
#[test]
fn client_info_has_exactly_the_fields_of_redis_7_2() {
    let [ours, theirs] = [Program::Holdfast, Program::Redis72].map(|program| {
        let server = ServerOptions::new(program).args(&["--save", ""]).start();
        server.client().line("AUTH nobody wrong");
        let log = server.client().line("ACL LOG");
        let logged = log.split(' ').filter_map(|word| Some(word.split_once('=')?.0.to_owned()));
        (names(&server, "CLIENT INFO"), logged.collect::<Vec<_>>())
    });
    assert_eq!(ours, theirs);
}

#[test]
fn an_old_redis_py_parses_every_status_reply() {
    let zone = ["--availability-zone", "east"];
    let primary = node(Program::Holdfast, "0 16383", &zone);
    let replica = add_replica(&primary, Program::Holdfast, &zone);
    wait_for_reply(&primary, "DEL a", ":0");
    let ports = [&primary, &replica].map(|server| server.port.to_string());
    Outcome::of(python("status_replies").args(ports)).assert_code(0);
}

#[test]
fn subscribers_evicted_scripts_and_oversized_queries_are_counted_as_by_valkey() {
    for program in [Program::Holdfast, Program::Valkey] {
        let limit = ["--save", "", "--client-query-buffer-limit", "1mb"];
        let server = ServerOptions::new(program).args(&limit).start();
        let (mut client, mut subscriber) = (server.client(), server.client());
        subscriber.line("SUBSCRIBE news");
        (0..503).for_each(|number| drop(client.call(&["EVAL", &format!("return {number}"), "0"])));
        let mut oversized = TcpStream::connect(("127.0.0.1", server.port)).expect("a connection");
        // The server may close the connection first.
        let queued = request(&["SET", "key", &"x".repeat(200 << 10)]).repeat(20);
        let _ = oversized.write_all(&[request(&["MULTI"]), queued].concat());
        let names =
            ["pubsub_clients", "evicted_scripts", "client_query_buffer_limit_disconnections"];
        wait_until("the client is disconnected", || client.info(names[2]) != "0");
        assert_eq!(client.infos(names), ["1", "3", "1"], "{}", server.name);
        client.line("CONFIG RESETSTAT");
        assert_eq!(client.infos(names), ["1", "0", "0"], "{}", server.name);
        let mut oversized = TcpStream::connect(("127.0.0.1", server.port)).expect("a connection");
        let _ = oversized.write_all(&request(&["SET", "key", &"x".repeat(4 << 20)]));
        wait_until("one argument counts too", || client.info(names[2]) == "1");
        assert_eq!(client.line("EXISTS key"), ":0", "{}", server.name);
    }
}

#[test]
fn log_lines_have_valkeys_formats() {
    let servers = [Program::Holdfast, Program::Valkey].map(|program| {
        let options = ServerOptions::new(program).wrapper(&["env", "TZ=ZONE-5:30"]);
        options.args(&["--save", ""]).start()
    });
    for format in ["json", "logfmt", "legacy"] {
        for time in ["iso8601", "milliseconds", "legacy"] {
            let [ours, theirs] = servers.each_ref().map(|server| {
                let mut client = server.client();
                client.line(&format!("CONFIG SET log-format {format} log-timestamp-format {time}"));
                let marker = format!("<{format} {time}>");
                let script = "redis.log(redis.LOG_WARNING, ARGV[1])";
                client.call(&["EVAL", script, "0", &format!("{marker} \"a\"=\té")]);
                let find =
                    |log: String| log.lines().find(|line| line.contains(&marker)).map(String::from);
                let line = until("it is logged", || find(server.dir.log()));
                assert_eq!(line.contains("+05:30"), time == "iso8601", "{line}");
                // Valkey's Lua engine is a module, whose name precedes its messages.
                let line = line.replacen("<lua> ", "", 1);
                line.replacen(&server.pid().to_string(), "", 1).replace(char::is_numeric, "0")
            });
            assert_eq!(ours, theirs);
        }
    }
}
