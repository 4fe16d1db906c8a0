//! The metrics port of servers, Sentinels and proxies.

use crate::support::metrics::{Monitored, get};
use crate::support::proxy::proxy;
use crate::support::sentinel::monitor;
use crate::support::slow_scripts;
use anyhow::ensure;
use rustix::process::{Pid, Signal};
use std::fs;
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use testkit::{
    Daemon, Outcome, Process, Program, Server, ServerOptions, TIMEOUT, TestDir, holdfast, ports,
    retry, until,
};

/// Waits until `/metrics` has these lines.
#[track_caller]
fn expect_samples(process: &Monitored, samples: &[&str]) {
    retry("the metrics", TIMEOUT, || {
        let text = process.metrics();
        let missing: Vec<_> =
            samples.iter().filter(|sample| !text.lines().any(|l| l == **sample)).collect();
        ensure!(missing.is_empty(), "no {missing:?} in\n{text}");
        Ok(())
    });
}

/// Waits until `/readyz` gives this reason, and checks that the process counts as alive.
#[track_caller]
fn expect_readiness(port: u16, reason: &str) {
    let expected = Some((if reason == "ok" { 200 } else { 503 }, format!("{reason}\n")));
    retry("/readyz", TIMEOUT, || {
        let response = get(port, "/readyz");
        ensure!(response == expected, "{response:?}");
        Ok(())
    });
    assert_eq!(get(port, "/healthz"), Some((200, "ok\n".into())));
}

#[test]
fn a_secured_server_is_scraped_without_a_trace_or_a_leak() {
    let options = ServerOptions::new(Program::Holdfast).tls().config(
        "requirepass secret1\nmasterauth secret2\nuser secret3 on >secret4\n\
         rename-command INFO \"\"\nrename-command CONFIG \"\"\nslowlog-log-slower-than 0",
    );
    let process = Monitored::start(options);
    let mut client = process.server.client();
    for line in ["AUTH secret1", "CLIENT SETNAME shop", "SET secret6 secret7 EX 1000"] {
        assert_eq!(client.line(line), "+OK");
    }
    client.line("LPOP secret6");
    client.call(&["EVAL", "return redis.error_reply(KEYS[1] .. ' is bad')", "1", "secret6"]);
    expect_samples(
        &process,
        &[
            "redis_up 1",
            "redis_connected_clients 1",
            r#"redis_db_keys_expiring{db="db0"} 1"#,
            r#"redis_db_keys{db="db15"} 0"#,
            r#"redis_commands_total{cmd="client|setname"} 1"#,
            r#"redis_commands_failed_calls_total{cmd="lpop"} 1"#,
            r#"redis_commands_latencies_usec_count{cmd="set"} 1"#,
            r#"redis_errors_total{err="WRONGTYPE"} 1"#,
            r#"holdfast_client_connections{user="default",client_name="shop"} 1"#,
            "redis_config_maxmemory 0",
            "redis_rdb_last_bgsave_status 1",
        ],
    );
    drop(client);
    expect_samples(&process, &["redis_connected_clients 0"]);
    let [first, second] = [process.metrics(), process.metrics()];
    assert!(
        !first.contains("secret") && !first.contains(&*process.server.dir.data().to_string_lossy())
    );
    let counters = |text: &str| -> Vec<String> {
        let names = ["redis_commands_", "redis_connections_", "redis_slowlog_", "redis_errors_"];
        let lines = text.lines().filter(|line| names.iter().any(|name| line.starts_with(name)));
        lines.map(String::from).collect()
    };
    assert_eq!(counters(&first), counters(&second));
}

#[test]
fn config_set_opens_moves_and_closes_the_port() {
    let mut server = ServerOptions::new(Program::Holdfast).config("").start();
    let (mut client, [first, second]) = (server.client(), [ports::reserve(), ports::reserve()]);
    assert_eq!(client.line(&format!("CONFIG SET metrics-port {first}")), "+OK");
    expect_readiness(first, "ok");
    let occupant = TcpListener::bind(("127.0.0.1", second)).expect("a free port");
    let error = client.line(&format!("CONFIG SET metrics-port {second}"));
    assert!(error.contains("'metrics-port') - Unable to listen on this port"), "{error}");
    expect_readiness(first, "ok");
    ports::release(occupant);
    client.repeat_until(&format!("CONFIG SET metrics-port {second}"), "+OK");
    assert_eq!(get(first, "/readyz"), None);
    assert_eq!(client.line("CONFIG REWRITE"), "+OK");
    assert_eq!(client.line("CONFIG SET bind 127.0.0.2"), "+OK");
    assert!(get(second, "/readyz").is_none() && TcpStream::connect(("127.0.0.2", second)).is_ok());
    assert_eq!(client.line("CONFIG SET metrics-port 0"), "+OK");
    assert!(TcpStream::connect(("127.0.0.2", second)).is_err());
    server.restart();
    expect_readiness(second, "ok");
}

#[test]
fn a_port_in_use_is_a_startup_error() {
    let port = ports::reserve();
    let _occupant = TcpListener::bind(("127.0.0.1", port)).expect("a free port");
    for arguments in ["server", "sentinel sentinel.conf", "proxy --cluster 127.0.0.1:PORT"] {
        let (dir, own) = (TestDir::new(), ports::reserve().to_string());
        fs::write(dir.file("sentinel.conf"), "").expect("a file");
        let mut command = Command::new(holdfast());
        command.current_dir(dir.data()).args(arguments.replace("PORT", &own).split(' '));
        command.args(["--bind", "127.0.0.1", "--port", &own, "--metrics-port", &port.to_string()]);
        let text = Outcome::from(Process::capture(&mut command).output()).assert_code(1).text();
        assert!(
            text.contains(&format!("Failed listening on port {port} (metrics-port)")),
            "{text}"
        );
        assert!(text.contains("already in use") && !text.contains("Ready to accept"), "{text}");
    }
}

#[test]
fn a_daemonized_sentinel_serves_metrics_and_logs_json() {
    let (primary, port) = (Server::start(), ports::reserve());
    let more =
        format!("daemonize yes\npidfile pid\nlogfile log\nlog-format json\nmetrics-port {port}");
    let server = monitor(&primary, 2, &more).spawn_in(TestDir::new()).expect("it starts");
    let read = |name| fs::read_to_string(server.dir.file(name)).ok();
    let pid = until("the pid file", || read("pid")?.trim().parse().ok().and_then(Pid::from_raw));
    let _daemon = Daemon(pid, Signal::KILL);
    expect_readiness(port, "ok");
    for line in read("log").expect("a log").split_inclusive('\n').take(2) {
        let line: serde_json::Value = serde_json::from_str(line).expect("JSON");
        assert_eq!(line["role"], "sentinel");
    }
    let labels = format!(r#"master_name="db",master_address="127.0.0.1:{}""#, primary.port);
    let sentinel = Monitored { server, port };
    expect_samples(
        &sentinel,
        &[
            "redis_sentinel_masters 1",
            &format!(r#"redis_sentinel_master_status{{{labels},master_status="ok"}} 1"#),
            &format!("redis_sentinel_master_setting_ckquorum{{{labels}}} 2"),
        ],
    );
    let quorum = sentinel.metrics();
    let quorum = quorum.lines().find(|line| line.starts_with("redis_sentinel_master_ckquorum"));
    assert!(quorum.is_some_and(|line| line.contains("NOQUORUM") && line.ends_with(" 0")));
}

#[test]
fn a_server_is_alive_but_not_ready_while_it_loads_or_runs_a_long_script() {
    let mut process = Monitored::with(&["--busy-reply-threshold", "1"]);
    let mut client = process.server.client();
    slow_scripts::begin(&process.server, &mut client);
    expect_readiness(process.port, "busy script");
    expect_samples(&process, &["holdfast_script_busy 1", "holdfast_ready 0"]);
    assert_eq!(process.server.client().line("SCRIPT KILL"), "+OK");
    expect_readiness(process.port, "ok");
    let mut client = process.server.client();
    client.call(&["EVAL", "for i = 1, 20000 do redis.call('SET', i, i) end", "0"]);
    assert_eq!(client.line("SAVE"), "+OK");
    process.server.process.kill();
    let dir = process.server.into_dir();
    let loading = Monitored::run(|arguments| {
        let options = ServerOptions::new(Program::Holdfast).args(arguments);
        options.args(&["--key-load-delay", "1000000"]).spawn_in(dir).expect("it starts")
    });
    expect_readiness(loading.port, "loading");
    expect_samples(&loading, &["redis_loading_dump_file 1"]);
}

#[test]
fn a_replica_is_ready_once_it_has_synced() {
    let primary = Monitored::with(&["--requirepass", "secret"]);
    let port = primary.server.port.to_string();
    let replica = Monitored::with(&["--replicaof", "127.0.0.1", &port]);
    let labels = format!(r#"master_host="127.0.0.1",master_port="{port}""#);
    expect_readiness(replica.port, "primary link down");
    replica.server.client().line("CONFIG SET masterauth secret");
    expect_readiness(replica.port, "ok");
    expect_samples(&replica, &[&format!("redis_master_link_up{{{labels}}} 1")]);
    let own = format!(r#"slave_ip="127.0.0.1",slave_port="{}""#, replica.server.port);
    let lag = format!(r#"redis_connected_slave_lag_seconds{{{own},slave_state="online"}} 0"#);
    expect_samples(&primary, &[&lag, "redis_replica_resyncs_full 1"]);
    drop(primary);
    expect_samples(&replica, &[&format!("redis_master_link_up{{{labels}}} 0"), "holdfast_ready 1"]);
    replica.server.client().line("CONFIG SET replica-serve-stale-data no");
    expect_readiness(replica.port, "primary link down");
}

#[test]
fn a_new_cluster_node_and_its_proxy_are_ready_once_there_are_slots() {
    let node = Monitored::start(ServerOptions::new(Program::Holdfast).cluster_node(15_000));
    let seed = format!("127.0.0.1:{}", node.server.port);
    let proxy = Monitored::run(|arguments| proxy(&[arguments, &["--cluster", &seed]].concat()));
    expect_readiness(node.port, "not in a cluster");
    expect_readiness(proxy.port, "no slot map");
    assert_eq!(node.server.client().line("CLUSTER ADDSLOTSRANGE 0 99"), "+OK");
    expect_readiness(node.port, "cluster down");
    expect_samples(&node, &["redis_cluster_state 0", "redis_cluster_slots_assigned 100"]);
    assert_eq!(node.server.client().line("CLUSTER ADDSLOTSRANGE 100 16383"), "+OK");
    expect_readiness(node.port, "ok");
    expect_samples(&node, &["redis_cluster_state 1", "holdfast_cluster_owns_slots 1"]);
    let mut client = proxy.server.client();
    assert_eq!(client.line("SET a b"), "+OK");
    expect_readiness(proxy.port, "ok");
    expect_samples(
        &proxy,
        &["holdfast_proxy_known_slots 16384", "holdfast_proxy_connected_clients 1"],
    );
    let text = proxy.metrics();
    assert!(text.contains(&format!("holdfast_proxy_server_replies_total{{server=\"{seed}\"}}")));
    assert!(!text.contains("redis_"), "{text}");
}

#[test]
fn a_cluster_node_that_cannot_save_its_configuration_reports_that() {
    let options = ServerOptions::new(Program::Holdfast).cluster_node(15_000);
    let node = Monitored::start(options.args(&["--cluster-config-file", "nodes.conf"]));
    let mut client = node.server.client();
    assert_eq!(client.line("CLUSTER ADDSLOTSRANGE 0 16383"), "+OK");
    expect_readiness(node.port, "ok");
    // A file cannot be renamed over a directory.
    let path = node.server.dir.data().join("nodes.conf");
    until("it is replaced", || fs::remove_file(&path).and_then(|()| fs::create_dir(&path)).ok());
    assert_eq!(client.line("CONFIG SET cluster-node-timeout 20000"), "+OK");
    expect_readiness(node.port, "cannot save nodes.conf");
    expect_samples(&node, &["holdfast_unsaved_state_files 1"]);
    assert_eq!(client.info("unsaved_state_files"), "cluster");
    fs::remove_dir(&path).unwrap();
    expect_readiness(node.port, "ok");
}

#[test]
fn a_sentinel_proxy_reports_its_primary() {
    let primary = Server::start();
    let sentinel = Monitored::start(monitor(&primary, 1, ""));
    let address = format!("127.0.0.1:{}", sentinel.server.port);
    let own = ["--sentinel", &address, "--master", "db"];
    let proxy = Monitored::run(|arguments| proxy(&[arguments, &own].concat()));
    expect_readiness(proxy.port, "ok");
    let labels = format!(r#"master_name="db",master_address="127.0.0.1:{}""#, primary.port);
    expect_samples(&proxy, &[&format!("holdfast_proxy_primary_info{{{labels}}} 1")]);
}
