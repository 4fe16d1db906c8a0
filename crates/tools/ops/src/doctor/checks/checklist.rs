//! The items of docs/checklist.md: what the defaults cannot provide, and the directives that give
//! up a safe default. Each remedy has the command that ends the risk.

use super::{Report, Severity};
use std::collections::BTreeSet;
use std::net::IpAddr;
use survey::{Node, Reading, Role};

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
        copies(report);
        zones(report);
        users(report);
        plaintext(report);
        metrics(report);
        backups(report);
    }
}

fn has(reading: &Reading, directive: &str, value: &str) -> bool {
    reading.config.text(directive) == Some(value)
}

/// The memory of the server's cgroup or host, in bytes.
fn capacity(reading: &Reading) -> u64 {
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

/// The shell command that sends a request to a server's proxy port, from which a change reaches
/// all servers.
fn for_all_servers(node: &Node, request: &str) -> String {
    let port = node.reading().and_then(|reading| reading.config.number("proxy-port"));
    match port.filter(|port| *port > 0) {
        Some(port) => format!("holdfast cli -h {} -p {port} {request}", node.address.0),
        None => format!("holdfast cli {request} for each server, and then CONFIG REWRITE"),
    }
}

fn weak_settings(report: &mut Report<'_>) {
    let nodes = &report.deployment.nodes;
    for weak in WEAK_SETTINGS {
        let found = servers(report, |reading| !reading.is_spare() && (weak.is_present)(reading));
        // The value has to fit the smallest server.
        let readings = found.iter().filter_map(|node| nodes[*node].reading());
        let Some(smallest) = readings.min_by_key(|reading| capacity(reading)) else { continue };
        let message = format!("{} on {}. {}", weak.setting, report.names(&found), weak.consequence);
        let request = format!("CONFIG SET {}", (weak.fix)(smallest));
        let remedy = format!("Run {}", for_all_servers(&nodes[found[0]], &request));
        report.add(weak.check, Severity::Warning, message, &remedy);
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
    let seed = report.name(first.sentinels.first().copied().unwrap_or(first.primary));
    let remedy = format!("Run holdfast lossless enable {seed}");
    report.add("asynchronous", Severity::Warning, message, &remedy);
}

fn set_aside_files(report: &mut Report<'_>) {
    for node in &report.deployment.nodes {
        let Some(reading) = node.reading() else { continue };
        let quoted = |(_, path): (&str, &str)| format!("'{}'", path.replace('\'', r"'\''"));
        let paths = Vec::from_iter(reading.info.with_prefix("set_aside_file").map(quoted));
        if !paths.is_empty() {
            let message = format!(
                "{} has set files aside that were damaged or replaced. They may have writes that \
                 exist nowhere else.",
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
    let Some(first) = found.first().map(|node| &deployment.nodes[*node]) else { return };
    let declared = first.reading().and_then(|reading| reading.config.number("deployment-replicas"));
    let remedy = if declared.is_some_and(|replicas| replicas < 2) {
        format!("Add a server for each shard, and run holdfast scale --replicas 2 {}", first.name())
    } else {
        let request = "CONFIG SET min-replicas-to-write 1 min-replicas-max-lag 10";
        format!("Run {}", for_all_servers(first, request))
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
    let lacking = servers(report, |reading| !has_zone(reading));
    if !lacking.is_empty() && !servers(report, has_zone).is_empty() {
        let message = format!(
            "availability-zone is missing on {}, so all copies of a shard may be in one zone.",
            report.names(&lacking)
        );
        let remedy = "Send each of these servers CONFIG SET availability-zone ZONE, and add that \
                      directive to its file.";
        report.add("zone", Severity::Warning, message, remedy);
    }
}

fn users(report: &mut Report<'_>) {
    let nodes = &report.deployment.nodes;
    let is_open = |reading: &Reading| {
        let rules = reading.access.users.get("default");
        rules.is_some_and(|rules| rules.contains("on") && rules.contains("nopass"))
    };
    let open = servers(report, is_open);
    if !open.is_empty() {
        let message = format!("The default user has no password on {}.", report.names(&open));
        let remedy = "Add requirepass PASSWORD to each server's file, give the clients that \
                      password, and restart all servers together.";
        report.add("password", Severity::Warning, message, remedy);
    }
    let lacks_user = |reading: &Reading| {
        let users = &reading.access.users;
        !users.is_empty() && !users.values().any(is_for_applications)
    };
    if let Some(first) = servers(report, lacks_user).first() {
        let message = String::from(
            "Every user that can read keys is an administrator, so an application can discard data \
             or stop the servers.",
        );
        let request = "ACL SETUSER app on '>PASSWORD' '~*' '&*' +@all -@dangerous +info";
        let remedy = format!(
            "Give the applications this user: {}",
            for_all_servers(&nodes[*first], request)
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
    let nodes = &report.deployment.nodes;
    let mut found = servers(report, |reading| has(reading, "tls-replication", "no"));
    found.retain(|node| nodes[*node].host.parse().is_ok_and(is_public));
    if !found.is_empty() {
        let message = format!(
            "Passwords and data travel unencrypted to the public addresses {}.",
            report.names(&found)
        );
        let remedy = "Follow 'Move a deployment to TLS' in docs/operate/tls.md.";
        report.add("tls", Severity::Warning, message, remedy);
    }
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
    let found = servers(report, |reading| has(reading, "metrics-port", "0"));
    if !found.is_empty() {
        let message = format!(
            "metrics-port is off on {}, so no alert reports a fault.",
            report.names(&found)
        );
        let remedy = "Send each of these servers CONFIG SET metrics-port 9121, and add that \
                      directive to its file.";
        report.add("metrics", Severity::Warning, message, remedy);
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
            "Run holdfast backup create --follow {} s3://BUCKET/PREFIX",
            report.name(*first)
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
