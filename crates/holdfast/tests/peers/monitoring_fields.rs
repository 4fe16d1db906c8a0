//! The fields that monitoring tools read by name, compared with Redis.

use std::fs;
use std::process::Command;
use testkit::client::Client;
use testkit::{Program, Server, TestDir, holdfast, until};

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
        let start = |program| {
            Server::of(program, TestDir::new(), &["--save", "", "--cluster-enabled", mode])
        };
        let (ours, theirs) = (start(Program::Holdfast), start(Program::Redis));
        let (mut ours, mut theirs) = (ours.client(), theirs.client());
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
    let number = |client: &mut Client, name: &str| -> u64 {
        client.info(name).parse().unwrap_or_else(|_| panic!("{name}"))
    };
    let file = primary.dir.path("server.conf");
    assert_eq!(client.info("config_file"), file.to_string_lossy());
    assert_eq!(client.info("configured_hz"), "50");
    let before = number(&mut client, "total_reads_processed");
    assert!(number(&mut client, "total_writes_processed") > 0);
    assert_eq!(number(&mut client, "total_reads_processed"), before + 2);

    client.call(&["SET", "big", &"x".repeat(100_000)]);
    let replica = Server::with(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    let mut other = replica.client();
    until("it has the snapshot", || (other.line("STRLEN big") == ":100000").then_some(()));
    client.call(&["SET", "big2", &"y".repeat(200_000)]);
    until("it has the stream", || (other.line("STRLEN big2") == ":200000").then_some(()));
    // The snapshot is compressed.
    assert!(number(&mut client, "total_net_repl_output_bytes") > 200_000);
    assert!(number(&mut other, "total_net_repl_input_bytes") > 200_000);
    assert_eq!(number(&mut other, "total_net_repl_output_bytes"), 0);

    client.line("SET gone 1 PX 1");
    until("it is found", || (client.info("expired_keys") == "1").then_some(()));
    assert_ne!(client.info("expired_stale_perc"), "0.00");
    let library = "#!lua name=shop\nredis.register_function('price', function() return 7 end)";
    let theirs = Server::of(Program::Redis, TestDir::new(), &["--save", ""]);
    theirs.client().call(&["FUNCTION", "LOAD", library]);
    other.line(&format!("REPLICAOF 127.0.0.1 {}", theirs.port));
    until("it has the library", || (other.info("number_of_libraries") == "1").then_some(()));
}
