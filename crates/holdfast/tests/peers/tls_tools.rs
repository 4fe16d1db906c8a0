//! The tools over TLS, against Redis and Valkey.

use std::process::Command;
use std::sync::Arc;
use testkit::client::request;
use testkit::holdfast;
use testkit::{
    Certificates, Outcome, Process, Program, Server, ServerOptions, TestDir, wait_until,
};

fn start(program: Program, arguments: &[&str]) -> Server {
    ServerOptions::new(program).tls().no_sync_delay().args(arguments).start()
}

fn tool(name: &str, tls: &[String], line: &str) -> Command {
    let mut command = Command::new(holdfast());
    command.arg(name).args(tls).args(line.split(' '));
    command
}

/// Both outputs, as an error if the tool fails.
fn run(mut command: Command, input: &[u8]) -> Result<String, String> {
    let outcome = Outcome::with_input(&mut command, input);
    if outcome.code == Some(0) { Ok(outcome.text()) } else { Err(outcome.text()) }
}

/// Runs a tool with the shared certificates, and returns its output.
#[track_caller]
fn succeed(name: &str, line: &str) -> String {
    let certificates = Certificates::shared();
    run(tool(name, &certificates.tool_args(), line), b"").unwrap()
}

#[test]
fn cli_and_bench_work_with_each_protocol_version() {
    for (program, protocol) in [(Program::Redis62, "TLSv1.2"), (Program::Valkey, "TLSv1.3")] {
        let server = start(program, &["--tls-protocols", protocol]);
        let (port, args) = (server.port, Certificates::shared().tool_args());
        server.client().line("ACL SETUSER ann on >secret ~* +@all");
        let line = format!("--no-auth-warning -u rediss://ann:secret@localhost:{port} ACL WHOAMI");
        let files: Vec<_> = args.iter().filter(|word| *word != "--tls").cloned().collect();
        assert_eq!(run(tool("cli", &files, &line), b"").unwrap(), "ann\n");
        // Both directions carry more than the socket buffers hold.
        let value = "v".repeat(100_000);
        let input = request(&["SET", "big", &value, "GET"]).repeat(100);
        let piped = run(tool("cli", &args, &format!("-p {port} --pipe")), &input).unwrap();
        assert!(piped.contains("errors: 0, replies: 100"), "{piped}");
        assert_eq!(succeed("cli", &format!("-p {port} GET big")).trim_end(), value);
        succeed("bench", &format!("-p {port} -q -c 4 -P 16 -n 640 INCR counter"));
        assert_eq!(server.client().ask(&["GET", "counter"]).as_bytes(), Some(&b"640"[..]));
        succeed("bench", &format!("-p {port} -q -c 2 -n 4 -d 5000000 -t set,get"));
        let dump = server.dir.path("copy.rdb").display().to_string();
        succeed("cli", &format!("-p {port} --rdb {dump}"));
        let magic = if protocol == "TLSv1.2" { b"REDIS" } else { b"VALKE" };
        assert!(std::fs::read(dump).unwrap().starts_with(magic));
    }
}

#[test]
fn cli_follows_subscriptions_and_the_replication_stream() {
    let server = start(Program::Redis, &[]);
    let (args, mut client) = (Certificates::shared().tool_args(), server.client());
    for (index, mode) in ["SUBSCRIBE news", "--replica"].into_iter().enumerate() {
        let mut command = tool("cli", &args, &format!("-p {} {mode}", server.port));
        let log = server.dir.path(&format!("cli-{index}.log"));
        let cli = Process::spawn_logged(&mut command, &log).unwrap();
        wait_until("the message arrives", || {
            client.line("PUBLISH news headline");
            cli.log().contains("headline")
        });
    }
}

#[test]
fn failures_name_the_cause_and_the_next_step() {
    let (server, own, other) =
        (start(Program::Redis88, &[]), Certificates::shared(), Certificates::generate());
    let ping =
        |options: String| run(tool("cli", &[], &format!("{options} -p {} PING", server.port)), b"");
    let identity = |of: &Arc<Certificates>| format!("--cert {} --key {}", of.cert(), of.key());
    for (options, message) in [
        ("-2".into(), "connect with --tls"),
        (format!("--tls --cacert {}", other.ca()), "with --cacert"),
        (format!("--tls --cacert {}", own.ca()), "requires a client certificate"),
        (format!("--tls --insecure {}", identity(&other)), "does not trust the CA"),
        ("--tls --cacert missing.crt".into(), "missing.crt: No such file"),
        ("--tls --tls-ciphersuites none".into(), "use one of TLS_AES_256_GCM_SHA384"),
    ] as [(String, &str); _]
    {
        let error = ping(options.clone()).unwrap_err();
        assert!(error.contains(message), "{options}: {error}");
    }
    assert_eq!(ping(format!("--tls --insecure {}", identity(&own))).unwrap(), "PONG\n");
}

#[test]
fn a_cluster_is_created_changed_and_checked() {
    let node = || ServerOptions::new(Program::Redis72).tls().cluster_node(5000).start();
    let (nodes, dir) = ([node(), node(), node()], TestDir::new());
    let addresses = nodes.each_ref().map(|node| format!("127.0.0.1:{}", node.port));
    let seed = &addresses[0];
    succeed("cluster", &format!("create {} --yes", addresses.join(" ")));
    for node in &nodes {
        wait_until("the cluster is up", || node.client().line("CLUSTER INFO").contains("state:ok"));
    }
    // With `tls-cluster`, MIGRATE uses TLS.
    let source = start(Program::Redis72, &[]);
    source.client().line("MSET a 1 b 2 c 3");
    succeed("cluster", &format!("import {seed} --from 127.0.0.1:{}", source.port));
    let id = nodes[2].connect().unwrap().query("CLUSTER MYID").unwrap();
    succeed("cluster", &format!("reshard {seed} --from all --to {id} --slots 4 --yes"));
    succeed("cluster", &format!("backup {seed} {}", dir.data().display()));
    assert_eq!(dir.file_names().len(), 4);
    assert_eq!(succeed("cli", &format!("-c -p {} GET a", nodes[0].port)), "1\n");
    succeed("bench", &format!("-p {} --cluster -q -c 3 -n 30 -t set", nodes[0].port));
}
