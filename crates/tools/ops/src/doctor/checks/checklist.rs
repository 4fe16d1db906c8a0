//! The items of the checklist in docs/start/deploy.md: what the defaults cannot provide, and the
//! directives that give up a safe default. Each remedy has the command that ends the risk.

use super::commands::has_config_file;
use super::{Report, Severity};
use crate::shell::quote;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use survey::units::size;
use survey::{Kind, Node, Reading, Role};

/// The usual `metrics-port`. Further servers of a host take the next ports.
const METRICS_PORT: u64 = 9121;

/// A directive whose value is weaker than the default of a deployment.
struct WeakSetting {
    check: &'static str,
    is_present: fn(&Reading) -> bool,
    /// Precedes the addresses of the servers.
    setting: &'static str,
    consequence: &'static str,
    /// The arguments of CONFIG SET.
    fix: fn(&Reading) -> String,
}

const WEAK_SETTINGS: &[WeakSetting] = &[
    WeakSetting {
        check: "durability",
        is_present: |reading| has(reading, "appendonly", "no"),
        setting: "appendonly is no",
        consequence: "A crash of all servers loses the writes since the last snapshot.",
        fix: |_| "appendonly yes appendfsync always".into(),
    },
    WeakSetting {
        check: "durability",
        is_present: |reading| {
            has(reading, "appendonly", "yes") && !has(reading, "appendfsync", "always")
        },
        setting: "appendfsync is not always",
        consequence: "A power failure of all hosts loses the last acknowledged writes.",
        fix: |_| "appendfsync always".into(),
    },
    WeakSetting {
        check: "durability",
        is_present: |reading| has(reading, "no-appendfsync-on-rewrite", "yes"),
        setting: "no-appendfsync-on-rewrite is yes",
        consequence: "A power failure of all hosts during a rewrite loses acknowledged writes.",
        fix: |_| "no-appendfsync-on-rewrite no".into(),
    },
    WeakSetting {
        check: "durability",
        is_present: |reading| {
            let is_durable =
                has(reading, "appendonly", "yes") && has(reading, "appendfsync", "always");
            !is_durable && has(reading, "lossless-auto-takeover", "no")
        },
        setting: "lossless-auto-takeover is no",
        consequence: "After a crash of all servers, the deployment waits for an operator.",
        fix: |_| "lossless-auto-takeover yes".into(),
    },
    WeakSetting {
        check: "memory-limit",
        is_present: |reading| has(reading, "maxmemory", "0"),
        setting: "maxmemory is 0",
        consequence: "The kernel kills a server that runs out of memory, and then its replicas.",
        fix: |reading| format!("maxmemory {}mb", (capacity(reading) / 10 * 7) >> 20),
    },
    WeakSetting {
        check: "memory-limit",
        is_present: |reading| has(reading, "maxmemory-clients", "0"),
        setting: "maxmemory-clients is 0",
        consequence: "The buffers of slow clients can use up the memory.",
        fix: |reading| format!("maxmemory-clients {}mb", (capacity(reading) / 10) >> 20),
    },
];

pub(super) fn check(report: &mut Report<'_>) {
    let deployment = report.deployment;
    set_aside_files(report);
    if !deployment.is_declared() {
        return asynchronous_replication(report);
    }
    weak_settings(report);
    // A deployment on one host is for trying things out, and has a risk that says so.
    let hosts: BTreeSet<&str> = deployment.nodes.iter().map(|node| node.host.as_str()).collect();
    if hosts.len() > 1 {
        shared_memory(report);
        copies(report);
        zones(report);
        password(report);
        application_user(report);
        plaintext(report);
        metrics(report);
        backups(report);
    }
}

fn has(reading: &Reading, directive: &str, value: &str) -> bool {
    reading.config.text(directive) == Some(value)
}

/// The memory of the server's cgroup or host, in bytes.
pub(super) fn capacity(reading: &Reading) -> u64 {
    let limits =
        ["cgroup_memory_limit", "total_system_memory"].map(|name| reading.info.number(name));
    limits.into_iter().flatten().filter(|limit| *limit > 0).min().unwrap_or(0)
}

/// The servers that can be read, and have a property.
fn servers(report: &Report<'_>, has_it: impl Fn(&Reading) -> bool) -> Vec<usize> {
    let nodes = &report.deployment.nodes;
    let is_found = |index: &usize| {
        nodes[*index].role != Role::Sentinel && nodes[*index].reading().is_some_and(&has_it)
    };
    (0..nodes.len()).filter(is_found).collect()
}

/// These servers, grouped by their hosts.
fn by_host(report: &Report<'_>, servers: Vec<usize>) -> Vec<Vec<usize>> {
    let mut hosts: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for server in servers {
        hosts.entry(&report.deployment.nodes[server].host).or_default().push(server);
    }
    hosts.into_values().collect()
}

fn weak_settings(report: &mut Report<'_>) {
    let nodes = &report.deployment.nodes;
    for weak in WEAK_SETTINGS {
        let found = servers(report, |reading| !reading.is_spare() && (weak.is_present)(reading));
        // The value has to fit the smallest server.
        let readings = found.iter().filter_map(|node| nodes[*node].reading());
        let Some(smallest) = readings.min_by_key(|reading| capacity(reading)) else { continue };
        let message = format!("{} on {}. {}", weak.setting, report.names(&found), weak.consequence);
        let remedy =
            format!("Run: {}", report.commands.configure_deployment(&found, &(weak.fix)(smallest)));
        report.add(weak.check, Severity::Warning, message, &remedy);
    }
}

/// Servers without a cgroup limit take their memory from the host, however many it runs.
fn shared_memory(report: &mut Report<'_>) {
    let nodes = &report.deployment.nodes;
    let uses_host = |reading: &Reading| {
        !reading.is_spare() && reading.info.number("total_system_memory") == Some(capacity(reading))
    };
    for found in by_host(report, servers(report, uses_host)) {
        let readings = Vec::from_iter(found.iter().filter_map(|node| nodes[*node].reading()));
        let limits = readings.iter().filter_map(|reading| reading.memory_limit());
        let (total, memory) = (limits.fold(0, u64::saturating_add), capacity(readings[0]));
        if total <= memory {
            continue;
        }
        let message = format!(
            "The maxmemory of {} adds up to {}, but the host has {}. The kernel kills a server \
             before it is full.",
            report.names(&found),
            size(total),
            size(memory),
        );
        let share = memory / 10 * 7 / found.len() as u64;
        let is_too_small = |reading: &&Reading| reading.counted_memory() > Some(share);
        let remedy = if readings.iter().any(is_too_small) {
            String::from("Move a server to another host, or add memory.")
        } else {
            let directive = format!("maxmemory {}mb", share >> 20);
            format!("Run: {}", report.commands.configure(&found, &directive))
        };
        report.add("memory-limit", Severity::Warning, message, &remedy);
    }
}

fn asynchronous_replication(report: &mut Report<'_>) {
    let deployment = report.deployment;
    let is_off = |node: usize| deployment.nodes[node].lossless().is_some_and(|own| !own.is_on());
    // Another check reports a cluster in which only some shards are lossless.
    if !deployment.serving().all(|shard| shard.servers().all(is_off)) {
        return;
    }
    let replicated =
        Vec::from_iter(deployment.serving().filter(|shard| !shard.replicas.is_empty()));
    let Some(first) = replicated.first() else { return };
    let primaries = Vec::from_iter(replicated.iter().map(|shard| shard.primary));
    let message = format!(
        "The replication of {} is asynchronous, so a failover can lose acknowledged writes.",
        report.names(&primaries)
    );
    let seed = first.sentinels.first().copied().unwrap_or(first.primary);
    let command = report.commands.tool("lossless enable", seed);
    let remedy = if deployment.nodes.len() < 3 {
        format!("Add a replica, because lossless mode needs three servers. Then run: {command}")
    } else {
        format!("Run: {command}")
    };
    report.add("asynchronous", Severity::Warning, message, &remedy);
}

fn set_aside_files(report: &mut Report<'_>) {
    for node in &report.deployment.nodes {
        let Some(reading) = node.reading() else { continue };
        let paths = reading.info.with_prefix("set_aside_file").map(|(_, path)| quote(path));
        let paths = Vec::from_iter(paths);
        if !paths.is_empty() {
            let message = format!(
                "{} has set files aside that were damaged or replaced. An RDB file or an AOF among \
                 them may have writes that exist nowhere else.",
                node.name()
            );
            let remedy = format!("Copy what you need, and run on its host: rm {}", paths.join(" "));
            report.add("set-aside-files", Severity::Warning, message, &remedy);
        }
    }
}

fn copies(report: &mut Report<'_>) {
    let deployment = report.deployment;
    let primaries = Vec::from_iter(deployment.serving().map(|shard| shard.primary));
    let is_alone_enough =
        |reading: &Reading| reading.info.field("deployment_min_replicas") == Some("0");
    let mut found = servers(report, is_alone_enough);
    found.retain(|node| primaries.contains(node));
    // A server that cannot verify its users hides its directives, and the remedy depends on them.
    let declared =
        |node: &usize| deployment.nodes[*node].reading()?.config.number("deployment-replicas");
    let Some(replicas) = found.iter().find_map(declared) else { return };
    let remedy = if replicas < 2 {
        let command = report.commands.tool("scale --replicas 2", found[0]);
        format!("Add a server for each shard, and run: {command}")
    } else {
        let all = servers(report, |_| true);
        let directives = "min-replicas-to-write 1 min-replicas-max-lag 10";
        format!("Run: {}", report.commands.configure_deployment(&all, directives))
    };
    let message = format!(
        "While no replica is in sync, {} can acknowledge writes that have only one copy.",
        report.names(&found)
    );
    report.add("copies", Severity::Warning, message, &remedy);
}

fn zones(report: &mut Report<'_>) {
    let has_zone = |reading: &Reading| {
        reading.info.field("availability_zone").is_some_and(|zone| !zone.is_empty())
    };
    if servers(report, has_zone).is_empty() {
        return;
    }
    for lacking in by_host(report, servers(report, |reading| !has_zone(reading))) {
        let message = format!(
            "availability-zone is missing on {}, so all copies of a shard may be in one zone.",
            report.names(&lacking)
        );
        let command = report.commands.configure(&lacking, r#"availability-zone "${ZONE:?}""#);
        let remedy = format!("With the host's zone in ZONE, run: {command}");
        report.add("zone", Severity::Warning, message, &remedy);
    }
}

fn password(report: &mut Report<'_>) {
    let is_open = |reading: &Reading| {
        let rules = reading.access.users.get("default");
        rules.is_some_and(|rules| rules.contains("on") && rules.contains("nopass"))
    };
    let open = servers(report, is_open);
    let Some(&first) = open.first() else { return };
    let message = format!("The default user has no password on {}.", report.names(&open));
    let require = report.commands.send(&[first], &[r#"CONFIG SET requirepass "${PASSWORD:?}""#]);
    // Servers that authenticate as the default user need the password before it is required, and
    // again after a restart.
    let dependent = servers(report, |reading| has(reading, "masteruser", ""));
    let is_unsaved =
        |reading: &Reading| has(reading, "masteruser", "") && !has_config_file(reading);
    let intro = "Give the clients a password, put it in PASSWORD, and run:";
    let remedy = if dependent.is_empty() {
        format!("{intro} {require}")
    } else if servers(report, is_unsaved).is_empty() {
        let login = report.commands.configure(&dependent, r#"masterauth "${PASSWORD:?}""#);
        format!("{intro} {login} && {require}")
    } else {
        String::from("Give the clients a password, and restart all servers with --requirepass.")
    };
    report.add("password", Severity::Warning, message, &remedy);
}

fn application_user(report: &mut Report<'_>) {
    let lacks_user = |reading: &Reading| {
        let users = &reading.access.users;
        !users.is_empty() && !users.values().any(is_for_applications)
    };
    if let Some(&first) = servers(report, lacks_user).first() {
        let message = String::from(
            "Every user that can read keys is an administrator, so an application can discard data \
             or stop the servers.",
        );
        let request =
            r#"ACL SETUSER app on ">${APP_PASSWORD:?}" '~*' '&*' +@all -@dangerous +info"#;
        let remedy = format!(
            "Give the applications the user app. With its password in APP_PASSWORD, run: {}",
            report.commands.send(&[first], &[request])
        );
        report.add("application-user", Severity::Warning, message, &remedy);
    }
}

/// Whether a user with these rules can read keys, and lacks the administrative commands.
fn is_for_applications(rules: &BTreeSet<String>) -> bool {
    let has = |rule: &str| rules.contains(rule);
    let reads = rules.iter().any(|rule| rule.starts_with('~') || rule.starts_with("%R"));
    has("on") && reads && (!has("+@all") || has("-@dangerous") || has("-@admin"))
}

fn plaintext(report: &mut Report<'_>) {
    let deployment = report.deployment;
    let is_plain = |reading: &Reading| {
        has(reading, "tls-replication", "no")
            || deployment.kind == Kind::Cluster && has(reading, "tls-cluster", "no")
    };
    let mut found = servers(report, is_plain);
    found.retain(|node| has_public_address(&deployment.nodes[*node]));
    if let Some(&first) = found.first() {
        let message = format!(
            "Passwords and data travel unencrypted to the public addresses of {}.",
            report.names(&found)
        );
        let remedy = format!(
            "Follow 'Move a deployment to TLS' in docs/operate/security.md, which begins with: \
             holdfast tls optional {} \
             --tls-cert-file node.crt --tls-key-file node.key --tls-ca-cert-file ca.crt",
            quote(&report.name(first))
        );
        report.add("tls", Severity::Warning, message, &remedy);
    }
}

/// With `deployment-host`, a node's host is that name, and its IP address is among its addresses.
fn has_public_address(node: &Node) -> bool {
    let mut hosts = node.addresses().map(|(host, _)| host).chain([&node.host]);
    hosts.any(|host| host.parse().is_ok_and(is_public))
}

fn is_public(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => {
            // Kubernetes networks and VPNs use the shared range 100.64.0.0/10.
            let is_shared = matches!(address.octets(), [100, 64..128, ..]);
            !(address.is_private() || address.is_loopback() || address.is_link_local() || is_shared)
        }
        IpAddr::V6(address) => {
            !(address.is_loopback() || address.is_unique_local() || address.is_unicast_link_local())
        }
    }
}

fn metrics(report: &mut Report<'_>) {
    let lacking = servers(report, |reading| has(reading, "metrics-port", "0"));
    let mut by_port: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
    for neighbours in by_host(report, servers(report, |_| true)) {
        let port =
            |node: &usize| report.deployment.nodes[*node].reading()?.config.number("metrics-port");
        let taken = Vec::from_iter(neighbours.iter().filter_map(port));
        let free = (METRICS_PORT..).filter(|port| !taken.contains(port));
        for (node, port) in neighbours.into_iter().filter(|node| lacking.contains(node)).zip(free) {
            by_port.entry(port).or_default().push(node);
        }
    }
    for (port, found) in by_port {
        let message = format!(
            "metrics-port is off on {}, so no alert reports a fault.",
            report.names(&found)
        );
        let command = report.commands.configure(&found, &format!("metrics-port {port}"));
        report.add("metrics", Severity::Warning, message, &format!("Run: {command}"));
    }
}

fn backups(report: &mut Report<'_>) {
    let primaries = Vec::from_iter(report.deployment.serving().map(|shard| shard.primary));
    let mut found =
        servers(report, |reading| reading.info.field("deployment_backups") == Some("0"));
    found.retain(|node| primaries.contains(node));
    if let Some(first) = found.first() {
        let message = format!(
            "No continuous backup or mirror reads from {}. Replicas do not protect against a wrong \
             command, or the loss of the site.",
            report.names(&found)
        );
        let remedy = format!(
            "With a directory or s3://BUCKET/PREFIX in LOCATION, keep this running: {} \
             \"${{LOCATION:?}}\"",
            report.commands.tool("backup create --follow", *first)
        );
        report.add("backup", Severity::Warning, message, &remedy);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_outside_the_private_ranges_are_public() {
        for private in ["10.0.0.1", "127.0.0.2", "100.64.0.1", "fd00::1", "::ffff:192.168.0.1"] {
            assert!(!is_public(private.parse().unwrap()), "{private}");
        }
        for public in ["203.0.113.1", "100.128.0.1", "2001:db8::1"] {
            assert!(is_public(public.parse().unwrap()), "{public}");
        }
    }
}
