//! What one node reports about itself and its peers at one moment.

use crate::access_rules::AccessRules;
use crate::client_load::{self, ClientLoad};
use crate::deployment::Kind;
use crate::directives::{self, NO_FAILOVER};
use crate::record::Record;
use client::info::{Info, address, attribute, number};
use client::reply::text;
use client::{Address, Code, Connection, ErrorReply, Result};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use wire::value::Value;

/// Identifies the connections in CLIENT LIST and in the slow log.
pub const CLIENT_NAME: &str = "holdfast-doctor";
/// How many slow log entries are read from each node.
const SLOW_COMMANDS: &str = "20";
/// Commands that monitoring, replication and slot migration send. They would distort the load.
const ADMINISTRATIVE: [&str; 16] = [
    "acl",
    "auth",
    "cluster",
    "config",
    "deployment",
    "eventlog",
    "hotkeys",
    "info",
    "memory",
    "migrate",
    "ping",
    "psync",
    "pubsub",
    "replconf",
    "restore-asking",
    "slowlog",
];
/// The commands that start an atomic slot migration, on its source and its target.
const STARTS_JOB: [&str; 3] = ["cluster|migrateslots", "cluster|migration", "cluster|syncslots"];
/// Those of a key-by-key migration.
const MOVES_KEYS: [&str; 2] = ["migrate", "restore-asking"];
/// The weight of the latest interval in the write rate.
const SMOOTHING: f64 = 0.2;

/// The replies of one node.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// `INFO all`, followed by CLUSTER INFO.
    pub info: Info,
    /// The IP address and port at which the node was reached.
    pub(crate) socket: Option<SocketAddr>,
    /// The round trip of a PING.
    pub ping: Duration,
    /// The latest entries of the slow log, other than those of readings.
    pub slow_log: Vec<SlowCommand>,
    /// The load since the previous reading of the same process.
    pub load: Option<Load>,
    /// The same for each user and client name. Redis and Valkey do not report it.
    pub clients: Vec<ClientLoad>,
    /// Whether Sentinels subscribe to this server.
    pub has_sentinels: bool,
    /// CLUSTER NODES. Only the lines that are needed are parsed: n nodes report n² lines.
    pub cluster_nodes: String,
    /// The atomic slot migrations that the node is sending.
    pub(crate) exports: Vec<Record>,
    /// It is the source or the target of an atomic slot migration.
    pub(crate) is_migrating: bool,
    /// The ACL users, and the login for replication.
    pub access: Arc<AccessRules>,
    /// CONFIG GET, with each secret reduced to whether it is set.
    pub config: Record,
    /// The event history; `None` for Redis and Valkey.
    pub events: Option<Vec<Record>>,
    /// What a Sentinel monitors.
    pub groups: Vec<Group>,
    /// The commands that failed, with their errors.
    pub failed: Vec<(String, String)>,
}

/// An entry of SLOWLOG GET.
#[derive(Clone, Debug)]
pub struct SlowCommand {
    /// Unix time in seconds.
    pub time: u64,
    /// The execution time.
    pub duration_us: u64,
    /// The command and its arguments.
    pub command: Vec<String>,
    /// The client's name, or else its address.
    pub client: String,
}

/// Rates between two readings. Administrative commands do not count.
#[derive(Clone, Copy, Debug, Default)]
pub struct Load {
    /// Commands per second.
    pub commands: f64,
    /// Microseconds of command execution per second.
    pub busy_us: f64,
    /// Bytes of the replication stream per second, smoothed; `None` unless this is a primary. It
    /// is not measured during a slot migration.
    pub written: Option<f64>,
}

/// A Sentinel's view of one primary.
#[derive(Clone, Debug, Default)]
pub struct Group {
    /// The entry of SENTINEL MASTERS.
    pub primary: Record,
    /// The replicas that the Sentinel knows.
    pub replicas: Vec<Address>,
    /// The other Sentinels.
    pub sentinels: Vec<Address>,
}

impl Reading {
    /// Reads a node. Only a failure of INFO or of the connection is an error. What rarely changes
    /// is copied from `recent`, an earlier reading on the same connection.
    pub(crate) fn take(connection: &mut Connection, recent: Option<&Reading>) -> Result<Reading> {
        let began = Instant::now();
        connection.request(&["PING"])?;
        let ping = began.elapsed();
        let info = Info(connection.query_text(&["INFO", "all"])?);
        let socket = Some(connection.peer_address()?);
        let mut reading = Reading { info, socket, ping, ..Reading::default() };
        if reading.info.field("holdfast_version").is_some() && reading.info.mode() != "sentinel" {
            let sections = reading.ask(connection, &["INFO", "clientstats", "keyprefixes"])?;
            reading.info.0 += &text(&sections).unwrap_or_default();
        }
        match reading.info.mode() {
            "sentinel" => reading.read_groups(connection)?,
            "cluster" => {
                let nodes = reading.ask(connection, &["CLUSTER", "NODES"])?;
                reading.cluster_nodes = text(&nodes).unwrap_or_default();
                let state = reading.ask(connection, &["CLUSTER", "INFO"])?;
                reading.info.0 += &text(&state).unwrap_or_default();
                reading.read_exports(connection)?;
            }
            _ => {
                // Optional: a user need not have the permission.
                let reply = connection.request(&["PUBSUB", "NUMSUB", "__sentinel__:hello"])?;
                reading.has_sentinels = matches!(reply.items(), [_, Value::Integer(1..)]);
            }
        }
        if !reading.is_sentinel() {
            let entries = reading.ask(connection, &["SLOWLOG", "GET", SLOW_COMMANDS])?;
            reading.slow_log = entries.items().iter().filter_map(SlowCommand::read).collect();
            reading.slow_log.retain(|entry| entry.client != CLIENT_NAME);
            match recent.filter(|recent| !recent.config.0.is_empty()) {
                Some(recent) => {
                    (reading.config, reading.access) =
                        (recent.config.clone(), recent.access.clone());
                }
                None => reading.read_config(connection)?,
            }
        }
        // Sending it to Redis would add to its error statistics.
        if reading.info.field("holdfast_version").is_some() {
            let events = reading.ask(connection, &["EVENTLOG", "GET"])?;
            reading.events = matches!(events, Value::Array(_)).then(|| Record::read_all(&events));
        }
        Ok(reading)
    }

    /// Sends a command, and notes an error reply. LOADING is none: it passes, and INFO shows it.
    fn ask(&mut self, connection: &mut Connection, words: &[&str]) -> Result<Value> {
        let reply = connection.request(words)?;
        if let Some(error) = ErrorReply::of(&reply).filter(|error| error.code() != Code::Loading) {
            let mut text = error.to_string();
            text.truncate(text.find(", with args beginning with").unwrap_or(text.len()));
            self.failed.push((words[..2].join(" "), text));
        }
        Ok(reply)
    }

    fn read_exports(&mut self, connection: &mut Connection) -> Result<()> {
        // The command is optional: a server may lack it, or a user the permission.
        if self.calls(&STARTS_JOB) > 0 && self.info.product().0 != "Redis" {
            let mut jobs =
                Record::read_all(&connection.request(&["CLUSTER", "GETSLOTMIGRATIONS"])?);
            jobs.retain(|job| {
                !matches!(job.text("state"), Some("success" | "failed" | "cancelled"))
            });
            self.is_migrating = !jobs.is_empty();
            jobs.retain(|job| job.text("operation") == Some("EXPORT"));
            self.exports = jobs;
        }
        Ok(())
    }

    fn read_config(&mut self, connection: &mut Connection) -> Result<()> {
        let names = directives::all();
        // Redis 6.2 takes only one pattern.
        let is_old =
            self.info.field("redis_version").is_some_and(|version| version.starts_with("6."));
        let patterns = if is_old { vec!["*"] } else { names.clone() };
        let words = [&["CONFIG", "GET"], &patterns[..]].concat();
        let config = self.ask(connection, &words)?;
        self.access =
            Arc::new(AccessRules::read(&config, &self.ask(connection, &["ACL", "LIST"])?));
        self.config = Record::read(&config);
        self.config.0.retain(|name, _| names.contains(&name.as_str()));
        for (name, value) in &mut self.config.0 {
            if directives::SECRETS.contains(&name.as_str()) && !value.is_empty() {
                *value = String::from("set");
            }
        }
        Ok(())
    }

    fn read_groups(&mut self, connection: &mut Connection) -> Result<()> {
        for primary in Record::read_all(&self.ask(connection, &["SENTINEL", "MASTERS"])?) {
            let name = primary.text("name").unwrap_or_default();
            let mut list = |subcommand| -> Result<Vec<Address>> {
                let reply = self.ask(connection, &["SENTINEL", subcommand, name])?;
                Ok(Record::read_all(&reply).iter().filter_map(Record::ip_and_port).collect())
            };
            let (replicas, sentinels) = (list("REPLICAS")?, list("SENTINELS")?);
            self.groups.push(Group { primary, replicas, sentinels });
        }
        Ok(())
    }

    /// Computes the load from a reading that is `elapsed` older.
    pub(crate) fn compare_with(&mut self, earlier: &Reading, elapsed: Duration) {
        if self.info.field("run_id") != earlier.info.field("run_id") {
            return;
        }
        // CONFIG RESETSTAT lowers the counters.
        let rate = |now: u64, before| now.saturating_sub(before) as f64 / elapsed.as_secs_f64();
        let offset = |reading: &Reading| reading.info.number("master_repl_offset").unwrap_or(0);
        let is_primary = !self.info.is_replica() && !earlier.info.is_replica();
        let has_run = |commands: &[&str]| self.calls(commands) != earlier.calls(commands);
        let has_migrated = self.is_migrating
            || earlier.is_migrating
            || has_run(&STARTS_JOB)
            || has_run(&MOVES_KEYS);
        let smoothed = earlier.load.and_then(|load| load.written);
        let latest =
            if has_migrated { smoothed } else { Some(rate(offset(self), offset(earlier))) };
        let written = latest.filter(|_| is_primary).map(|latest| {
            let smoothed = smoothed.unwrap_or(latest);
            smoothed + SMOOTHING * (latest - smoothed)
        });
        // The measurement of keys scans them, and asks for the size of each.
        let counts_scans = !has_run(&["memory|usage"]);
        let counter = |name| {
            rate(self.command_total(name, counts_scans), earlier.command_total(name, counts_scans))
        };
        self.load = Some(Load { commands: counter("calls"), busy_us: counter("usec"), written });
        self.clients = client_load::between(&earlier.info, &self.info, elapsed);
    }

    fn calls(&self, commands: &[&str]) -> u64 {
        let stats = commands.iter().filter_map(|name| self.info.field(&format!("cmdstat_{name}")));
        stats.map(|value| number(value, "calls")).fold(0, u64::saturating_add)
    }

    fn command_total(&self, counter: &str, counts_scans: bool) -> u64 {
        let counts = |name: &str| {
            !ADMINISTRATIVE.contains(&name.split('|').next().unwrap_or(name))
                && (counts_scans || name != "scan")
        };
        let commands = self.info.with_prefix("cmdstat_").filter(|(name, _)| counts(name));
        commands.map(|(_, value)| number(value, counter)).fold(0, u64::saturating_add)
    }

    /// A Sentinel's entry of SENTINEL MASTERS for this name.
    pub fn group(&self, name: &str) -> Option<&Record> {
        self.groups
            .iter()
            .map(|group| &group.primary)
            .find(|record| record.text("name") == Some(name))
    }

    /// Whether a directive keeps a cluster, or else Sentinels, from promoting this replica.
    pub fn is_barred(&self, kind: Kind) -> bool {
        match kind {
            Kind::Cluster => self.config.text(NO_FAILOVER) == Some("yes"),
            _ => self.info.field("slave_priority") == Some("0"),
        }
    }

    /// Whether the server has the `deployment-*` directives.
    pub fn is_declared(&self) -> bool {
        self.info.field("deployment_name").is_some()
    }

    /// Whether it has joined that deployment, whose manager then decides its role.
    pub fn is_member(&self) -> bool {
        self.info.field("deployment_id").is_some()
    }

    /// Whether it is such a server, and serves no keys.
    pub fn is_spare(&self) -> bool {
        match self.info.field("deployment_role") {
            Some("none") => !self.info.is_replica() && self.info.databases().all(|db| db.keys == 0),
            role => role == Some("spare"),
        }
    }

    /// Whether the server has stopped serving for good, because another has taken its role.
    pub fn is_superseded(&self) -> bool {
        self.info.field("lossless_superseded").is_some()
    }

    /// `maxmemory`, unless there is no limit.
    pub fn memory_limit(&self) -> Option<u64> {
        self.info.number("maxmemory").filter(|limit| *limit > 0)
    }

    /// The bytes that count against `maxmemory`.
    pub fn counted_memory(&self) -> Option<u64> {
        let exempt = self.info.number("mem_not_counted_for_evict").unwrap_or(0);
        Some(self.info.number("used_memory")?.saturating_sub(exempt))
    }

    /// Whether the server is loading its data.
    pub fn is_loading(&self) -> bool {
        self.info.field("loading") == Some("1")
    }

    pub(crate) fn is_sentinel(&self) -> bool {
        self.info.mode() == "sentinel"
    }

    /// Why the slots or the state of a cluster node are unknown.
    pub fn cluster_error(&self) -> Option<String> {
        let is_known = !self.cluster_nodes.is_empty() && self.info.field("cluster_state").is_some();
        if is_known || self.info.mode() != "cluster" {
            return None;
        }
        // LOADING is the only error that is not noted.
        Some(self.failure_of("CLUSTER").unwrap_or_else(|| "it is loading its data".into()))
    }

    /// The first failure of this command or of its subcommands.
    pub fn failure_of(&self, command: &str) -> Option<String> {
        let (name, error) = self.failed.iter().find(|(name, _)| name.starts_with(command))?;
        Some(format!("{name} has failed: {error}"))
    }

    /// Whether the node keeps an event history.
    pub fn has_history(&self) -> bool {
        self.events.is_some()
    }

    /// The node's own line of CLUSTER NODES.
    pub fn own_line(&self, host: &str) -> Option<planner::Node> {
        let is_own =
            |line: &&str| line.split(' ').nth(2).is_some_and(|flags| flags.contains("myself"));
        planner::Node::read(self.cluster_nodes.lines().find(is_own)?, host)
    }

    /// The address from which a replica replicates.
    pub fn primary(&self) -> Option<Address> {
        self.info.primary()
    }

    /// Whether it keeps the manager of its deployment from acting.
    pub fn pauses_manager(&self) -> bool {
        self.is_declared() && self.config.text("deployment-paused") == Some("yes")
    }

    /// Whether it has loaded its keys without the hash seed of its deployment.
    pub fn has_own_hash_seed(&self) -> bool {
        self.info.field("deployment_hash_seed") == Some("own")
    }

    /// The connected replicas, as this node names them, with their acknowledged offsets.
    pub fn replicas(&self) -> impl Iterator<Item = (Address, u64)> {
        let lines = self.info.with_prefix("slave");
        lines.filter_map(|(_, line)| Some((address(line)?, number(line, "offset"))))
    }

    /// The replicas that are waiting for their snapshot or receiving it.
    pub(crate) fn syncing_replicas(&self) -> impl Iterator<Item = Address> {
        let is_syncing =
            |line: &&str| attribute(line, "state").is_some_and(|state| state != "online");
        self.info.with_prefix("slave").map(|(_, line)| line).filter(is_syncing).filter_map(address)
    }

    /// The state of a replica's link: `up`, `syncing` or `down`.
    pub fn link(&self) -> Option<&'static str> {
        Some(match self.info.field("master_link_status")? {
            "up" => "up",
            _ if self.info.field("master_sync_in_progress") == Some("1") => "syncing",
            _ => "down",
        })
    }
}

impl SlowCommand {
    fn read(entry: &Value) -> Option<SlowCommand> {
        let [_, time, duration, command, address, name, ..] = entry.items() else { return None };
        Some(SlowCommand {
            time: text(time)?.parse().ok()?,
            duration_us: text(duration)?.parse().ok()?,
            command: command.items().iter().filter_map(text).collect(),
            client: text(name).filter(|name| !name.is_empty()).or(text(address))?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(run_id: &str, offset: u64, sets: u64, infos: u64) -> Reading {
        let info = format!(
            "run_id:{run_id}\r\nrole:master\r\nmaster_repl_offset:{offset}\r\n\
             cmdstat_set:calls={sets},usec={}\r\ncmdstat_info:calls={infos},usec=900\r\n\
             cmdstat_cluster|nodes:calls={infos},usec=70\r\n",
            sets * 3
        );
        Reading { info: Info(info), ..Reading::default() }
    }

    #[test]
    fn the_load_excludes_monitoring_and_does_not_span_a_restart() {
        let (first, interval) = (reading("a", 1000, 10, 1), Duration::from_secs(2));
        let mut second = reading("a", 5000, 110, 9);
        second.compare_with(&first, interval);
        let load = second.load.unwrap();
        assert_eq!((load.commands, load.busy_us, load.written), (50.0, 150.0, Some(2000.0)));
        let mut idle = reading("a", 5000, 0, 0);
        idle.compare_with(&second, interval);
        assert_eq!(idle.load.map(|load| (load.commands, load.written)), Some((0.0, Some(1600.0))));
        let mut restarted = reading("b", 9000, 500, 0);
        restarted.compare_with(&second, interval);
        assert!(restarted.load.is_none());
    }

    #[test]
    fn measuring_the_keys_is_no_load() {
        for (others, load) in [("", 5.0), ("cmdstat_memory|usage:calls=999,usec=1\r\n", 0.0)] {
            let mut later = reading("a", 0, 0, 0);
            later.info.0 += &format!("cmdstat_scan:calls=5,usec=9\r\n{others}");
            later.compare_with(&reading("a", 0, 0, 0), Duration::from_secs(1));
            assert_eq!(later.load.unwrap().commands, load);
        }
    }

    #[test]
    fn migrated_keys_are_not_writes() {
        let (first, interval) = (reading("a", 0, 0, 0), Duration::from_secs(1));
        let mut steady = reading("a", 100, 1, 0);
        steady.compare_with(&first, interval);
        for command in ["restore-asking", "migrate", "cluster|syncslots", ""] {
            let mut next = reading("a", 9_000_000, 2, 0);
            next.info.0 +=
                &format!("cmdstat_{command}:calls=500,usec=1\r\n").repeat(command.len().min(1));
            next.is_migrating = command.is_empty();
            next.compare_with(&steady, interval);
            assert_eq!(
                next.load.map(|load| (load.commands, load.written)),
                Some((1.0, Some(100.0)))
            );
            next.compare_with(&first, interval);
            assert_eq!(next.load.unwrap().written, None);
        }
    }
}
