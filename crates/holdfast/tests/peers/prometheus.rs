//! The metrics and the files in examples/prometheus, with the real Prometheus.

use crate::support::dashboard::local;
use crate::support::metrics::{Monitored, get};
use crate::support::sentinel::monitor;
use anyhow::ensure;
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use testkit::{
    Process, Program, Server, ServerOptions, TIMEOUT, TestDir, holdfast, lossless, ports, retry,
    run_with_input, tree,
};

/// What redis_exporter's Grafana dashboard queries, and the alerts of its mixin.
const DASHBOARD_METRICS: &str = "redis_blocked_clients redis_cluster_slots_fail \
    redis_cluster_slots_pfail redis_cluster_state redis_commands_duration_seconds_total \
    redis_commands_total redis_connected_clients redis_connected_slaves redis_db_keys \
    redis_db_keys_expiring redis_evicted_keys_total redis_expired_keys_total \
    redis_keyspace_hits_total redis_keyspace_misses_total redis_master_last_io_seconds_ago \
    redis_memory_max_bytes redis_memory_used_bytes redis_memory_used_rss_bytes \
    redis_net_input_bytes_total redis_net_output_bytes_total redis_total_system_memory_bytes \
    redis_up redis_uptime_in_seconds";

fn examples() -> PathBuf {
    tree::root().join("examples/prometheus")
}

fn alert_rules() -> String {
    fs::read_to_string(examples().join("alerts.yml")).expect("the rules")
}

#[test]
fn every_alert_rule_passes_its_unit_test() {
    for arguments in [["check", "config", "prometheus.yml"], ["test", "rules", "alerts_test.yml"]] {
        let output =
            run_with_input(Command::new("promtool").current_dir(examples()).args(arguments), "");
        assert!(output.status.success(), "{output:?}");
    }
    let tests = fs::read_to_string(examples().join("alerts_test.yml")).expect("the tests");
    for name in alert_rules().lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(tests.contains(&format!("alertname: {name}\n")), "{name}");
    }
}

/// A lossless primary, its replica, a cluster node, a Sentinel, a proxy, and a server that waits
/// for the other servers of its deployment.
fn processes() -> [Monitored; 6] {
    let primary = Monitored::with(&[]);
    let port = primary.server.port;
    let replica = Monitored::with(&["--replicaof", "127.0.0.1", &port.to_string()]);
    let node = Monitored::start(ServerOptions::new(Program::Holdfast).cluster_node(15_000));
    let sentinel = Monitored::start(monitor(&primary.server, 1, ""));
    let witness = Server::start();
    let servers = [&primary.server, &replica.server];
    lossless::enable("store", 1, &servers, &[&witness]).expect("a deployment");
    let proxy = Monitored::run(|arguments| {
        Server::run(TestDir::new(), |dir, own| {
            let servers = format!("redis: true\n  servers:\n   - 127.0.0.1:{port}:1");
            let text = format!("'a \"pool\"':\n  listen: 127.0.0.1:{own}\n  {servers}\n");
            fs::write(dir.file("pools.yml"), text).expect("a file");
            let mut command = Command::new(holdfast());
            command.arg("proxy").arg(dir.file("pools.yml")).args(arguments);
            command
        })
    });
    assert_eq!(proxy.server.client().line("SET key value"), "+OK");
    let peers = [(); 3].map(|()| local(ports::reserve())).join(" ");
    let declared = Monitored::with(&["--deployment-name", "shop", "--deployment-peers", &peers]);
    [primary, replica, node, sentinel, proxy, declared]
}

/// A backup and a mirror of `source`, with their metrics ports.
fn tools(source: &Server, standby: &Server, dir: &TestDir) -> [(Process, u16); 2] {
    let (source, standby) = (local(source.port), local(standby.port));
    for words in [&["create", &source][..], &["rehearse", "--record"]] {
        let mut command = Command::new(holdfast());
        command.arg("backup").args(words).arg("backups").current_dir(dir.data());
        testkit::Outcome::of(&mut command).assert_code(0);
    }
    [&["backup", "create", "--follow", &source, "backups"][..], &["mirror", &source, &standby]].map(
        |words| {
            let (mut command, port) = (Command::new(holdfast()), ports::reserve());
            command.args(words).args(["--metrics", &local(port)]).current_dir(dir.data());
            (dir.spawn(command), port)
        },
    )
}

fn start_prometheus(targets: &[u16]) -> Server {
    let (dir, port) = (TestDir::new(), ports::reserve());
    let targets: Vec<_> = targets.iter().map(|port| local(*port)).collect();
    let job = format!("{{job_name: holdfast, static_configs: [{{targets: {targets:?}}}]}}");
    let text = format!("global: {{scrape_interval: 1s}}\nscrape_configs: [{job}]\n");
    fs::write(dir.file("prometheus.yml"), text).expect("a file");
    let mut command = Command::new("prometheus");
    command
        .current_dir(dir.data())
        .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
    command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
    ServerOptions::custom(command, port).spawn_in(dir).expect("it starts")
}

#[test]
fn prometheus_scrapes_every_metric_that_the_rules_and_dashboards_use() {
    let processes = processes();
    let (standby, dir) = (Server::with(&["--standby", "yes"]), TestDir::new());
    let tools = tools(&processes[0].server, &standby, &dir);
    let targets: Vec<u16> = processes
        .iter()
        .map(|process| process.port)
        .chain(tools.iter().map(|tool| tool.1))
        .collect();
    // The metric that names the keys of a difference exists only after one has been found.
    let mut primary = processes[0].server.client();
    primary.line("EVAL redis.set_repl(redis.REPL_NONE)redis.call('set','local',1) 0");
    primary.repeat_until("LOSSLESS COMPARE", ":0");
    let prometheus = start_prometheus(&targets);
    let text = alert_rules() + DASHBOARD_METRICS;
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let used: BTreeSet<_> =
        words.filter(|word| word.starts_with("redis_") || word.starts_with("holdfast_")).collect();
    retry("the scrapes", TIMEOUT, || {
        let query = |path| get(prometheus.port, path).unwrap_or_default().1;
        let up = query("/api/v1/query?query=sum(up)");
        ensure!(up.contains(&format!(",\"{}\"]", targets.len())), "{}", query("/api/v1/targets"));
        let names = query("/api/v1/label/__name__/values");
        let missing: Vec<_> =
            used.iter().filter(|name| !names.contains(&format!("\"{name}\""))).collect();
        ensure!(missing.is_empty(), "not exported: {missing:?}");
        Ok(())
    });
    for process in &processes {
        let output =
            run_with_input(Command::new("promtool").args(["check", "metrics"]), process.metrics());
        // Many of redis_exporter's names break the naming conventions.
        let remarks = String::from_utf8_lossy(&output.stderr);
        assert!(remarks.lines().all(|line| line.starts_with("redis_")), "{remarks}");
    }
}
