//! `holdfast preflight` against real Redis and Valkey servers.

use crate::migration::PEERS;
use crate::support::dashboard::local;
use serde_json::{Value, json};
use std::process::Command;
use testkit::client::Client;
use testkit::{Program, Pty, Server, ServerOptions, TestDir, holdfast, wait_until};

fn start(program: Program, arguments: &[&str]) -> Server {
    ServerOptions::new(program).args(&["--save", ""]).args(arguments).start()
}

fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(holdfast());
    command.arg("preflight").args(arguments).env_remove("REDISCLI_AUTH");
    command
}

/// The exit status and the standard output.
fn run(arguments: &[&str]) -> (i32, String) {
    let output = command(arguments).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
}

/// The JSON report, which must have this verdict and the matching exit status.
#[track_caller]
fn report(server: &Server, options: &[&str], verdict: &str) -> Value {
    let (status, output) = run(&[&[&local(server.port), "--json"], options].concat());
    let report: Value = serde_json::from_str(&output).unwrap();
    assert_eq!(report["verdict"], verdict, "{output}");
    assert_eq!(status, i32::from(verdict != "ready"));
    report
}

/// The findings of a section as `check subject`, sorted.
fn subjects(report: &Value, section: &str) -> Vec<String> {
    let name =
        |finding: &Value| format!("{} {}", finding["check"], finding["subject"]).replace('"', "");
    let mut names: Vec<String> = report[section].as_array().unwrap().iter().map(name).collect();
    names.sort();
    names
}

#[track_caller]
fn finding<'r>(report: &'r Value, section: &str, subject: &str) -> &'r Value {
    let found =
        report[section].as_array().unwrap().iter().find(|finding| finding["subject"] == subject);
    found.unwrap_or_else(|| panic!("no {subject} in {section}: {report:#}"))
}

#[track_caller]
fn execute(client: &mut Client, lines: &[&str]) {
    for line in lines {
        let reply = client.line(line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
}

fn fill(client: &mut Client, keys: usize) {
    client.lines(&Vec::from_iter((0..keys).map(|key| format!("SET key:{key} x"))));
}

/// The statistics of every command except those that preflight is documented to send.
fn other_commands(client: &mut Client) -> Vec<String> {
    let own = ["info:", "config:", "config|get:", "acl:", "acl|list:", "select:", "scan:", "type:"];
    let info = client.ask(&["INFO", "commandstats"]);
    let info = String::from_utf8_lossy(info.as_bytes().unwrap()).into_owned();
    let lines = info.lines().filter_map(|line| line.strip_prefix("cmdstat_"));
    let lines = lines.filter(|line| !own.iter().any(|name| line.starts_with(name)));
    let mut lines: Vec<String> = lines.map(String::from).collect();
    lines.sort();
    lines
}

fn is_ready_and_unchanged(program: Program) {
    let server = start(program, &[]);
    let mut client = server.client();
    fill(&mut client, 1200);
    execute(&mut client, &["SELECT 9", "RPUSH l x", "SADD s x", "ZADD z 1 x", "HSET h f x"]);
    execute(&mut client, &["XADD x * f x", "PFADD p x", "GEOADD g 1 1 x", "SETBIT b 1 1"]);
    let state =
        |client: &mut Client| (client.info("rdb_changes_since_last_save"), other_commands(client));
    let before = state(&mut client);
    assert!(before.1.iter().any(|line| line.starts_with("set:calls=1200,")), "{before:?}");
    let first = report(&server, &[], "ready");
    assert_eq!(first["nodes"][0]["keys_scanned"], 1208);
    assert_eq!(first["sampled"], false);
    // The second run sees the commands of the first.
    assert_eq!(report(&server, &[], "ready"), first);
    assert_eq!(state(&mut client), before);
}

#[test]
fn each_peer_is_ready_and_unchanged_with_its_defaults() {
    PEERS.into_iter().for_each(is_ready_and_unchanged);
}

#[test]
fn missing_commands_and_types_are_blockers() {
    let server = start(Program::Redis88, &[]);
    let mut client = server.client();
    fill(&mut client, 1200);
    execute(
        &mut client,
        &["ARSET a 0 x", "ARSET b 0 x", "ARSET c 0 x", "CONFIG SET maxmemory-policy allkeys-lrm"],
    );
    execute(&mut client, &["HSETEX h EX 9000 FIELDS 1 f x", "SELECT 3", "ARSET d 0 x"]);
    client.call(&[&b"VADD"[..], b"v\n\x1b\xff", b"VALUES", b"2", b"1", b"1", b"x"]);
    let report = report(&server, &[], "blocked");
    assert_eq!(finding(&report, "blockers", "ARSET")["count"], 4);
    assert_eq!(finding(&report, "blockers", "VADD")["nodes"], json!([local(server.port)]));
    let arrays = finding(&report, "blockers", "array");
    assert_eq!((&arrays["count"], arrays["examples"].as_array().unwrap().len()), (&json!(4), 3));
    let example = r#"db3 "v\n\x1b\xff""#;
    assert_eq!(finding(&report, "blockers", "vectorset")["examples"], json!([example]));
    finding(&report, "warnings", "maxmemory-policy");
    assert_eq!(finding(&report, "notes", "hash")["count"], 1);

    let (status, text) = run(&[&local(server.port)]);
    assert!(text.contains(example), "{text}");
    assert!(text.lines().last().unwrap().starts_with("Not ready: 4 blockers, "), "{text}");
    assert_eq!(status, 1);
}

#[test]
fn users_are_no_blockers_and_ignored_settings_are_warnings() {
    let arguments = ["--aclfile", "/dev/null", "--hz", "50"];
    let server = start(Program::Redis72, &arguments);
    let mut client = server.client();
    execute(
        &mut client,
        &["ACL SETUSER app on >secret (~a +get)", "ACL SETUSER default -flushall"],
    );
    execute(&mut client, &["CONFIG SET tls-key-file-pass secret", "CONFIG SET maxmemory 1gb"]);
    let report = report(&server, &[], "ready");
    assert_eq!(subjects(&report, "warnings"), ["settings hz"]);
    assert!(!report.to_string().contains("secret"), "{report:#}");
}

#[test]
fn a_user_that_holdfast_would_reject_is_a_blocker() {
    let server = start(Program::Redis72, &[]);
    // Redis lists this pattern without quotes, in a line that it cannot load itself.
    assert_eq!(server.client().call(&["ACL", "SETUSER", "app", ">secret", "(~a) +get)"]), "+OK");
    let report = report(&server, &[], "blocked");
    assert_eq!(subjects(&report, "blockers"), ["users app"]);
}

#[test]
fn a_loaded_module_is_a_blocker() {
    // The first word of the context is the function that resolves the module API.
    const SOURCE: &str = r#"
        int RedisModule_OnLoad(void **context) {
            void (*describe)(void *, const char *, int, int);
            ((int (*)(const char *, void *))*context)("RedisModule_SetModuleAttribs", &describe);
            describe(context, "empty", 1, 1);
            return 0;
        }"#;
    let dir = TestDir::new();
    let module = dir.path("empty.so");
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-xc", "-", "-o"]).arg(&module);
    assert!(testkit::run_with_input(&mut cc, SOURCE).status.success());
    for program in [Program::Redis62, Program::Valkey] {
        let server = start(program, &["--loadmodule", module.to_str().unwrap()]);
        assert_eq!(subjects(&report(&server, &[], "blocked"), "blockers"), ["modules empty"]);
    }
}

#[test]
fn a_check_that_cannot_run_is_not_passed() {
    let mut server = start(Program::Redis72, &["--rename-command", "CONFIG", ""]);
    let incomplete = |server: &Server| subjects(&report(server, &[], "incomplete"), "not_checked");
    assert_eq!(incomplete(&server), ["settings CONFIG GET"]);
    let mut client = server.client();
    execute(&mut client, &["MSET a x b x", "ACL SETUSER default -acl resetkeys ~a"]);
    assert_eq!(incomplete(&server), ["keys TYPE", "settings CONFIG GET", "users ACL LIST"]);
    server.process.kill();
    assert_eq!(incomplete(&server), ["node INFO"]);
    for arguments in [&[][..], &["127.0.0.1:x"], &[&local(server.port), "--sample", "0"]] {
        assert_eq!(run(arguments), (2, String::new()));
    }
}

#[test]
fn a_sample_is_reported_as_partial() {
    let server = start(Program::Valkey, &[]);
    fill(&mut server.client(), 1200);
    let partial = report(&server, &["--sample", "700"], "ready");
    assert_eq!(partial["nodes"][0]["keys_scanned"], 700);
    assert_eq!(partial["sampled"], true);
    assert_eq!(report(&server, &["--sample", "1201"], "ready")["sampled"], false);

    let uri = format!("redis://localhost:{}", server.port);
    let mut terminal = Pty::spawn(command(&["-u", &uri, "--sample", "700"])).unwrap();
    terminal.expect("#] 700/700 keys").unwrap();
    terminal.expect("only a sample of the keys was scanned.").unwrap();
    assert_eq!(terminal.finish().unwrap(), 0);
}

#[test]
fn a_sentinel_and_a_replica_name_their_primary() {
    let primary = start(Program::Redis72, &[]);
    let monitor = format!("sentinel monitor shop 127.0.0.1 {} 1\n", primary.port);
    let sentinel = ServerOptions::new(Program::Valkey).sentinel(&monitor).start();
    let replica = start(Program::Redis72, &["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    for (server, subject) in [(&sentinel, "Sentinel"), (&replica, "primary")] {
        let report = report(server, &[], "incomplete");
        let message = finding(&report, "not_checked", subject)["message"].as_str().unwrap();
        assert!(message.contains(&local(primary.port)), "{message}");
    }
}

#[test]
fn every_node_of_a_cluster_with_a_password_is_inspected() {
    let mut nodes = ["1", "2"].map(|databases| {
        let options = ServerOptions::new(Program::Valkey).cluster_node(60_000);
        options.args(&["--cluster-databases", databases]).start()
    });
    let [mut first, mut second] = nodes.each_ref().map(Server::client);
    execute(&mut second, &["CLUSTER ADDSLOTSRANGE 0 16383"]);
    execute(&mut first, &[&format!("CLUSTER MEET 127.0.0.1 {}", nodes[1].port)]);
    wait_until("the cluster is up", || {
        let up = |client: &mut Client| client.line("CLUSTER INFO").contains("cluster_state:ok");
        up(&mut first) && up(&mut second)
    });
    execute(&mut second, &["SET a x", "SELECT 1", "SET b x", "HSETEX h EX 9000 FIELDS 1 f x"]);
    for client in [&mut first, &mut second] {
        execute(client, &["CONFIG SET requirepass secret"]);
    }
    assert_eq!(subjects(&report(&nodes[0], &[], "incomplete"), "not_checked"), ["node INFO"]);

    let ready = report(&nodes[0], &["-a", "secret"], "ready");
    let (keys, other) = (finding(&ready, "notes", "db1"), json!([local(nodes[1].port)]));
    assert_eq!((&keys["count"], &keys["nodes"]), (&json!(2), &other));
    assert_eq!(ready["nodes"][1]["keys_scanned"], 3);
    assert_eq!(subjects(&ready, "notes"), ["keys db1", "keys hash"]);

    nodes[1].process.kill();
    let incomplete = report(&nodes[0], &["-a", "secret"], "incomplete");
    assert_eq!(finding(&incomplete, "not_checked", "INFO")["nodes"], other);
}
