//! Finds the nodes of a deployment and runs the checks on each.

use crate::keys::Scan;
use crate::report::{Check, Node, Report, Severity};
use crate::{commands, indexes, settings, users};
use client::info::{Database, Info, attribute};
use client::{Address, Connector, Endpoint, cluster_nodes};
use std::ops::RangeInclusive;
use wire::value::Value;

/// Modules that are part of the server or of Holdfast. Their commands and keys are still checked.
const BUILT_IN_MODULES: [&str; 5] = ["lua", "vectorset", "ReJSON", "json", "search"];
/// Redis 8 loads these by default. Only their commands and keys are blockers.
const BUNDLED_MODULES: [&str; 2] = ["bf", "timeseries"];

/// The major and minor versions that migration is tested from.
const TESTED: [(&str, RangeInclusive<(u32, u32)>); 2] =
    [("Redis", (6, 2)..=(8, 8)), ("Valkey", (7, 2)..=(9, 1))];

/// Inspects a server, or every node of its cluster.
pub(crate) fn deployment(connector: &Connector, seed: &Address, sample: Option<u64>) -> Report {
    let mut report = Report::default();
    let mut first = Inspection::new(connector, seed, sample, &mut report);
    let Some(info) = first.node() else { return report };
    let others = if info.mode() == "cluster" { first.other_nodes() } else { Vec::new() };
    for address in &others {
        Inspection::new(connector, address, sample, &mut report).node();
    }
    report
}

/// The inspection of one node. Each check has its own connection, so that a reply that arrives
/// after a timeout is not read by the next check.
struct Inspection<'i> {
    connector: &'i Connector,
    address: &'i Address,
    name: String,
    sample: Option<u64>,
    report: &'i mut Report,
}

impl<'i> Inspection<'i> {
    fn new(
        connector: &'i Connector,
        address: &'i Address,
        sample: Option<u64>,
        report: &'i mut Report,
    ) -> Self {
        let name = Endpoint::from(address).to_string();
        Inspection { connector, address, name, sample, report }
    }

    /// Runs all checks, and returns the node's INFO if it answered.
    fn node(&mut self) -> Option<Info> {
        let info = self.connector.query_text(self.address, &["INFO", "all"]);
        let info = Info(self.or_report(Check::Node, "INFO", info)?);
        let (product, version) = info.product();
        let databases: Vec<Database> = info.databases().collect();
        let (role, keys_scanned) = match info.mode() {
            "sentinel" => {
                self.sentinel(&info);
                ("sentinel", 0)
            }
            _ => {
                let role = if info.is_replica() { "replica" } else { "primary" };
                // A node of a cluster that is partly migrated already.
                (role, if product == "Holdfast" { 0 } else { self.server(&info, &databases) })
            }
        };
        let keys = databases.iter().map(|database| database.keys).sum();
        let (address, version) = (self.name.clone(), version.to_string());
        self.report.nodes.push(Node { address, product, version, role, keys, keys_scanned });
        Some(info)
    }

    /// Returns how many keys were scanned.
    fn server(&mut self, info: &Info, databases: &[Database]) -> u64 {
        self.version(info);
        self.sections(info);
        self.modules(info);
        commands::check(info, &self.name, self.report);
        let (connector, address) = (self.connector, self.address);
        let connect = || connector.connect(address);
        let config = connect()
            .and_then(|mut connection| settings::check(&mut connection, &self.name, self.report));
        self.or_report(Check::Settings, "CONFIG GET", config);
        let users = connect()
            .and_then(|mut connection| users::check(&mut connection, &self.name, self.report));
        self.or_report(Check::Users, "ACL LIST", users);
        let in_cluster = info.mode() == "cluster";
        if !in_cluster {
            self.replication(info);
        } else if info.is_replica() {
            return 0;
        }
        self.keyspace(databases, in_cluster);
        let Some(mut connection) = self.or_report(Check::Keys, "SCAN", connect()) else {
            return 0;
        };
        Scan::new(&self.name, self.sample, self.report).run(&mut connection, databases)
    }

    fn other_nodes(&mut self) -> Vec<Address> {
        let nodes = self
            .connector
            .connect(self.address)
            .and_then(|mut connection| cluster_nodes(&mut connection));
        let nodes = self.or_report(Check::Node, "CLUSTER NODES", nodes).unwrap_or_default();
        let mut addresses = Vec::new();
        for node in nodes.iter().filter(|node| !node.myself && !node.is("handshake")) {
            if node.is("noaddr") || node.port == 0 {
                let next_step = "Restart the node, or remove it with CLUSTER FORGET.";
                let finding =
                    Check::Node.finding(Severity::NotChecked, &node.id, "no address", next_step);
                self.report.add(&self.name, finding);
            } else {
                addresses.push(node.address());
            }
        }
        addresses.sort();
        addresses
    }

    fn sentinel(&mut self, info: &Info) {
        let primaries = info.with_prefix("master").filter_map(|(_, value)| {
            Some(format!("{} at {}", attribute(value, "name")?, attribute(value, "address")?))
        });
        let message = match primaries.collect::<Vec<_>>().join(", ") {
            list if list.is_empty() => String::from("has no data, and monitors no primary"),
            list => format!("has no data, and monitors {list}"),
        };
        let next_step = "Run preflight on each primary.";
        let finding = Check::Node.finding(Severity::NotChecked, "Sentinel", message, next_step);
        self.report.add(&self.name, finding);
    }

    /// Outside a cluster, only the given server is inspected.
    fn replication(&mut self, info: &Info) {
        if let Some((host, port)) = info.field("master_host").zip(info.field("master_port")) {
            let message = format!("this is a replica of {host}:{port}, which was not inspected");
            let next_step = "Run preflight on the primary.";
            let finding = Check::Node.finding(Severity::NotChecked, "primary", message, next_step);
            self.report.add(&self.name, finding);
        }
        let replicas = info.with_prefix("slave").filter_map(|(_, value)| {
            Some(format!("{}:{}", attribute(value, "ip")?, attribute(value, "port")?))
        });
        let replicas = replicas.collect::<Vec<_>>().join(", ");
        if !replicas.is_empty() {
            let message = format!("not inspected: {replicas}");
            let next_step = "Run preflight on each replica that serves reads.";
            let finding = Check::Node.finding(Severity::Note, "replicas", message, next_step);
            self.report.add(&self.name, finding);
        }
    }

    fn version(&mut self, info: &Info) {
        let (product, version) = info.product();
        let mut numbers = version.split('.').map(|number| number.parse().unwrap_or(0));
        let release = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        if !TESTED.iter().any(|(name, tested)| *name == product && tested.contains(&release)) {
            let (subject, message) = (format!("{product} {version}"), "an untested version");
            let next_step = "Load one of its snapshots into Holdfast before migrating.";
            let finding = Check::Node.finding(Severity::Warning, subject, message, next_step);
            self.report.add(&self.name, finding);
        }
    }

    /// Proxies and hosted services may omit sections, which would otherwise look empty.
    fn sections(&mut self, info: &Info) {
        for (check, title) in [
            (Check::Commands, "Commandstats"),
            (Check::Keys, "Keyspace"),
            (Check::Modules, "Modules"),
        ] {
            if !info.has_section(title) {
                let message = format!("the reply has no {title} section");
                let next_step = "Connect to the server directly, or do this check by hand.";
                let finding = check.finding(Severity::NotChecked, "INFO", message, next_step);
                self.report.add(&self.name, finding);
            }
        }
    }

    fn modules(&mut self, info: &Info) {
        let names = info.with_prefix("module").filter_map(|(_, value)| attribute(value, "name"));
        for name in names {
            if name == "search" {
                self.search_indexes(info.mode() == "cluster");
            }
            if BUILT_IN_MODULES.contains(&name) {
                continue;
            }
            let (severity, next_step) = if BUNDLED_MODULES.contains(&name) {
                (Severity::Note, "Holdfast skips it. Any use of it is listed separately.")
            } else {
                (
                    Severity::Blocker,
                    "Holdfast cannot load modules. Stop using it, and remove loadmodule.",
                )
            };
            let finding = Check::Modules.finding(severity, name, "is loaded", next_step);
            self.report.add(&self.name, finding);
        }
    }

    /// An index is not a key, and may not have been queried since the statistics were reset.
    fn search_indexes(&mut self, in_cluster: bool) {
        let reply = self.connector.query(self.address, &["FT._LIST"]);
        let Some(Value::Array(names)) = self.or_report(Check::Modules, "FT._LIST", reply) else {
            return;
        };
        for name in names.iter().filter_map(client::reply::text) {
            let reply = self.connector.query(self.address, &["FT.INFO", &name]);
            if let Some(info) = self.or_report(Check::Modules, "FT.INFO", reply) {
                self.report.add(&self.name, indexes::assess(&name, &info, in_cluster));
            }
        }
    }

    fn keyspace(&mut self, databases: &[Database], in_cluster: bool) {
        for Database { index, keys, hashes_with_field_ttls, .. } in databases {
            if in_cluster && *index != 0 {
                let (subject, message) = (format!("db{index}"), "has keys in a cluster");
                let next_step = "Give every Holdfast node the same cluster-databases.";
                let finding = Check::Keys.finding(Severity::Note, subject, message, next_step);
                self.report.add(&self.name, finding).count += keys;
            }
            if *hashes_with_field_ttls > 0 {
                let next_step = "A rollback needs Redis 7.4 or later, or 'rdb-format valkey' for \
                                 Valkey 9.";
                let finding =
                    Check::Keys.finding(Severity::Note, "hash", "has field TTLs", next_step);
                self.report.add(&self.name, finding).count += hashes_with_field_ttls;
            }
        }
    }

    /// Reports a failed request as a check that did not run.
    fn or_report<T>(
        &mut self,
        check: Check,
        request: &str,
        result: client::Result<T>,
    ) -> Option<T> {
        result
            .inspect_err(|error| _ = self.report.add(&self.name, check.failed(request, error)))
            .ok()
    }
}
