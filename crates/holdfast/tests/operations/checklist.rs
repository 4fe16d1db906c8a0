//! `holdfast doctor` finds the items of the checklist, and its commands end them.

use crate::support::admin::Nodes;
use crate::support::cluster::Up;
use crate::support::dashboard::{column, doctor};
use crate::support::sentinel::SentinelGroup;
use serde_json::Value;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use testkit::{
    Certificates, Outcome, Program, Server, ServerOptions, TestDir, holdfast, ports, until,
    wait_until,
};

/// The values that the remedies leave to the operator.
const VARIABLES: [(&str, &str); 3] = [("ZONE", "b"), ("PASSWORD", "a b"), ("APP_PASSWORD", "app")];

/// Runs `doctor` and its remedies.
#[derive(Default)]
struct Operator {
    port: u16,
    /// The connection options of `doctor`.
    options: Vec<String>,
    /// `REDISCLI_AUTH` for the remedies.
    password: Option<&'static str>,
}

impl Operator {
    fn at(port: u16) -> Self {
        Operator { port, ..Operator::default() }
    }

    fn risks(&self) -> Value {
        let mut options = Vec::from_iter(self.options.iter().map(String::as_str));
        options.extend(self.password.into_iter().flat_map(|password| ["-a", password]));
        doctor(self.port, &options).1["risks"].take()
    }

    fn wait_for_checks(&self, expected: &str) {
        wait_until(expected, || column(&self.risks(), "check").join(" ") == expected);
    }

    /// Waits for the risks of a check, and returns the commands with which their remedies end.
    fn commands(&self, check: &str) -> Vec<Command> {
        let remedies = until(check, || {
            let risks = self.risks();
            let found = risks.as_array()?.iter().filter(|risk| risk["check"] == check);
            let remedies = found.filter_map(|risk| risk["remedy"].as_str().map(String::from));
            Some(Vec::from_iter(remedies)).filter(|remedies| !remedies.is_empty())
        });
        remedies.iter().map(|remedy| self.shell(remedy)).collect()
    }

    fn shell(&self, remedy: &str) -> Command {
        let (_, line) = remedy.split_once(": ").expect(remedy);
        let bin = Path::new(holdfast()).parent().expect("a directory").to_owned();
        let mut command = Command::new("sh");
        command.args(["-c", line]).env("PATH", format!("{}:/usr/bin:/bin", bin.display()));
        command.env_remove("REDISCLI_AUTH").envs(self.password.map(|own| ("REDISCLI_AUTH", own)));
        // The operator confirms each plan.
        command.envs(VARIABLES).env("REDISCLI_CLUSTER_YES", "1");
        command
    }

    fn apply_remedies(&self, check: &str) {
        for mut command in self.commands(check) {
            let outcome = Outcome::of(&mut command);
            let has_worked = outcome.code == Some(0) && !outcome.text().contains("ERR ");
            assert!(has_worked, "{command:?}: {outcome:?}");
        }
    }

    /// Applies the remedies of a check, and waits until it finds nothing.
    fn repair(&self, check: &str) {
        self.apply_remedies(check);
        wait_until(check, || !column(&self.risks(), "check").contains(&check));
    }
}

/// Starts a deployment without a password. Each server is on the host 127.0.0.N, for each N in
/// `hosts`. `more` returns the further directives for a port.
fn deployment(hosts: &[u8], more: impl Fn(u16) -> String) -> Vec<Server> {
    let ips = hosts.iter().map(|last| Ipv4Addr::new(127, 0, 0, *last));
    let addresses = Vec::from_iter(ips.zip(ports::reserve_range(10)..));
    let peers = Vec::from_iter(addresses.iter().map(|(ip, port)| format!("{ip}:{port}"))).join(" ");
    let servers = Vec::from_iter(addresses.into_iter().map(|(ip, port)| {
        let text = format!(
            "deployment-name shop\ndeployment-peers {peers}\nreplica-announce-ip {ip}\n\
             bind-source-addr {ip}\n{}",
            more(port)
        );
        ServerOptions::new(Program::Holdfast).bind(ip).port(port).config(&text).start()
    }));
    for server in &servers {
        // A server closes its connections when it gets its role.
        let is_ready = |info: String| info.contains("deployment_ready:1");
        wait_until("a member", || server.query("INFO deployment").is_ok_and(is_ready));
    }
    servers
}

#[test]
fn each_risk_of_a_weak_deployment_ends_with_its_remedy() {
    let servers = deployment(&[1, 2, 3], |port| {
        format!(
            "proxy-port {}\nappendonly no\nlossless-auto-takeover no\nmaxmemory 0\n\
             no-appendfsync-on-rewrite yes\nmaxmemory-clients 0\nmin-replicas-to-write 0\n\
             min-replicas-max-lag 0",
            port + 500
        )
    });
    let mut operator = Operator::at(servers[0].port);
    servers[0].client().ok("CONFIG SET availability-zone a");
    operator.wait_for_checks(
        "durability durability durability memory-limit memory-limit copies zone zone password \
         application-user metrics backup",
    );
    for check in ["durability", "memory-limit", "copies", "zone", "application-user"] {
        operator.apply_remedies(check);
    }
    // Other programs on this machine may have the usual port.
    let free_port = ports::reserve().to_string();
    for command in operator.commands("metrics") {
        let line = command.get_args().last().expect("a line").to_string_lossy();
        let line = line.replace("metrics-port 9121", &format!("metrics-port {free_port}"));
        Outcome::of(&mut operator.shell(&format!("Run: {line}"))).assert_code(0);
    }
    operator.apply_remedies("password");
    operator.password = Some("a b");
    let (dir, mut backup) = (TestDir::new(), operator.commands("backup").remove(0));
    let line = backup.get_args().last().expect("a line").to_string_lossy().into_owned();
    // Without `exec`, the end of the test would kill only the shell.
    backup = operator.shell(&format!("Run: exec {line}"));
    backup.env("LOCATION", dir.file("backups"));
    let _follower = dir.spawn(backup);
    operator.wait_for_checks("");
}

#[test]
fn the_remedies_need_no_proxy_port_and_outlast_a_restart() {
    let directives = "cluster-enabled yes\nappendfsync everysec";
    let mut servers = deployment(&[1, 2, 3], |_| directives.into());
    let mut operator = Operator::at(servers[0].port);
    operator.apply_remedies("durability");
    operator.apply_remedies("password");
    operator.password = Some("a b");
    for server in servers.iter_mut() {
        server.process.kill();
    }
    for server in servers.iter_mut() {
        server.respawn().expect("a restart");
    }
    servers[0].process.wait_until_listening(operator.port).expect("a port");
    operator.wait_for_checks("application-user metrics backup");
}

#[test]
fn a_remedy_does_nothing_until_the_operator_has_chosen_its_password() {
    let servers = deployment(&[1, 2, 3], |_| String::new());
    let operator = Operator::at(servers[0].port);
    let users = servers[0].client().line("ACL LIST");
    for (check, variable) in [("application-user", "APP_PASSWORD"), ("password", "PASSWORD")] {
        let outcome = Outcome::of(operator.commands(check)[0].env_remove(variable));
        assert!(outcome.code != Some(0) && outcome.stderr.contains(variable), "{outcome:?}");
    }
    assert_eq!(servers[0].client().line("ACL LIST"), users);
}

#[test]
fn the_servers_of_one_host_must_fit_its_memory_together() {
    let probe = Server::start();
    let memory = probe.client().number("total_system_memory");
    // In a cgroup, doctor cannot know whether the servers share their limit.
    let info = probe.query("INFO memory").expect("a reply");
    let limit = info.lines().find_map(|line| line.strip_prefix("cgroup_memory_limit:"));
    let is_in_cgroup = limit.is_some_and(|limit| limit.parse().is_ok_and(|own: u64| own < memory));
    let directives = format!("deployment-replicas 3\nmaxmemory {}", memory / 10 * 7);
    let servers = deployment(&[1, 2, 3, 3], |_| directives.clone());
    let operator = Operator::at(servers[0].port);
    if is_in_cgroup {
        assert!(!column(&operator.risks(), "check").contains(&"memory-limit"));
    } else {
        operator.repair("memory-limit");
    }
}

#[test]
fn a_server_that_replaces_another_does_not_deny_that_the_deployment_exists() {
    let mut servers = deployment(&[2, 3, 1], |_| "deployment-replicas 1".into());
    let directives = fs::read_to_string(servers[2].config_file()).expect("a file");
    let is_declaration = |line: &&str| line.starts_with("deployment-");
    let directives = Vec::from_iter(directives.lines().filter(is_declaration)).join("\n");
    servers[1..].iter_mut().for_each(|server| server.process.kill());
    let spare =
        ServerOptions::new(Program::Holdfast).port(servers[2].port).config(&directives).start();
    let risks = Operator::at(spare.port).risks();
    assert!(column(&risks, "message")[0].contains("has not admitted this server"), "{risks:#}");
    assert!(column(&risks, "remedy")[0].contains("the address of another server"), "{risks:#}");
}

#[test]
fn the_remedy_for_two_copies_gives_the_spare_a_third() {
    let servers = deployment(&[1, 2, 3], |_| "deployment-replicas 1".into());
    Operator::at(servers[0].port).repair("copies");
}

#[test]
fn asynchronous_replication_is_a_risk() {
    let up = Up::start();
    Operator::at(up.port).repair("asynchronous");
}

#[test]
fn the_remedies_for_a_replica_have_the_tls_options_of_doctor() {
    let start = |more: &[&str]| {
        let options = ServerOptions::new(Program::Holdfast).tls().no_sync_delay();
        options.client_password("a b").args(&["--requirepass", "a b"]).args(more).start()
    };
    let primary = start(&["--notify-keyspace-events", "K$"]);
    let port = primary.port.to_string();
    let replica =
        start(&["--replicaof", "127.0.0.1", &port, "--masterauth", "a b", "--appendonly", "yes"]);
    replica.try_wait_for_info("master_link_status", "up").expect("a sync");
    replica.query("CONFIG SET maxmemory 1000 standby yes").expect("a change");
    let options = Certificates::shared().tool_args();
    let operator = Operator { port: primary.port, options, password: Some("a b") };
    for check in ["memory", "configuration", "masterauth"] {
        operator.repair(check);
    }
    let info = |server: &Server| server.query("INFO everything").expect("a reply");
    assert!(info(&primary).contains("aof_enabled:1") && !info(&replica).contains("standby:"));
}

#[test]
fn the_remedy_for_a_small_backlog_applies_to_the_replica_too() {
    let small = ["--repl-backlog-size", "16384", "--repl-diskless-sync-delay", "0"];
    let primary = Server::with(&small);
    let port = primary.port.to_string();
    let replica = Server::with(&[&small[..], &["--replicaof", "127.0.0.1", &port]].concat());
    replica.client().wait_for_info("master_link_status", "up");
    std::thread::scope(|scope| {
        let repair = scope.spawn(|| Operator::at(primary.port).repair("backlog"));
        let mut writer = primary.client();
        while !repair.is_finished() {
            writer.ok("SET key value");
        }
    });
    assert!(replica.client().number("repl_backlog_size") > 16384);
}

#[test]
fn the_remedies_for_sentinels_and_their_replicas_end_the_risks() {
    let group = SentinelGroup::start([Program::Holdfast; 3], 600_000);
    group.sentinels[1].client().ok("SENTINEL SET db failover-timeout 7000");
    for replica in &group.servers[1..] {
        replica.client().ok("CONFIG SET replica-priority 0");
    }
    let operator = Operator::at(group.sentinels[0].port);
    operator.repair("configuration");
    operator.repair("no-replica");
}

#[test]
fn the_remedies_for_a_manual_cluster_end_the_risks() {
    let nodes = Nodes::cluster(Program::Holdfast, 3);
    assert_eq!(nodes.query(1, &format!("CLUSTER SETSLOT 7 IMPORTING {}", nodes.id(0))), "+OK");
    assert_eq!(nodes.query(2, "CONFIG SET cluster-node-timeout 9000"), "+OK");
    let port = nodes.at(0).rsplit(':').next().and_then(|port| port.parse().ok());
    let operator = Operator::at(port.expect("a port"));
    operator.repair("open-slots");
    operator.repair("configuration");
    for index in 0..3 {
        assert_eq!(nodes.query(index, "CLUSTER DELSLOTS 5"), "+OK");
    }
    operator.repair("uncovered-slots");
}

#[test]
fn files_that_were_set_aside_are_a_risk_until_they_are_deleted() {
    let server = Server::with(&["--appendonly", "yes"]);
    let dir = PathBuf::from(server.client().line("CONFIG GET dir")[5..].trim_end_matches(']'));
    let names = [
        "dump-kept-17.rdb",
        "dump-discarded-1.rdb",
        "settings-1.conf.damaged",
        "appendonlydir/it's.aof.damaged-17",
    ];
    for name in names.iter().chain(&["dump-6380.rdb"]) {
        fs::write(dir.join(name), "").expect("a file");
    }
    server.client().wait_for_text("INFO persistence", "set_aside_file3:");
    Operator::at(server.port).repair("set-aside-files");
    assert!(
        names.iter().all(|name| !dir.join(name).exists()) && dir.join("dump-6380.rdb").exists()
    );
}
