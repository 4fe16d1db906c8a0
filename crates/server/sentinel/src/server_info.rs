//! Parsing of a monitored server's INFO reply.

use crate::address::Address;
use crate::group_id::is_group_id;
use crate::server::Role;
use authority::capacity::MemoryUse;
use machine::Span;

/// The INFO fields that a Sentinel uses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ServerInfo {
    pub(crate) run_id: Option<String>,
    pub(crate) role: Option<Role>,
    /// Of a primary: its replicas' addresses.
    pub(crate) replicas: Vec<(String, u16)>,
    /// Of a replica: its primary's address.
    pub(crate) primary: Option<Address>,
    pub(crate) link_up: bool,
    /// How long its replication link has been down; zero if it is up.
    pub(crate) link_down: Span,
    /// It has not synced since its process started, so its data comes from its own disk.
    pub(crate) never_synced: bool,
    /// It refuses to resync from its primary, because it has more data.
    pub(crate) refuses: bool,
    /// It has failed to apply a command of the replication stream.
    pub(crate) diverged: bool,
    pub(crate) dataset: Dataset,
    pub(crate) memory: MemoryUse,
    /// Of a primary: it is running FAILOVER.
    pub(crate) failing_over: bool,
    pub(crate) priority: u32,
    pub(crate) offset: u64,
    pub(crate) announced: bool,
    /// The ID by which a Holdfast server recognises its Sentinels.
    pub(crate) group: Option<String>,
    /// Present if its shard is in lossless mode.
    pub(crate) lossless: Option<LosslessInfo>,
}

/// A server's standing in lossless mode, in which the witnesses decide who may be promoted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct LosslessInfo {
    /// Its shard, which a primary does not know until it has found or founded one.
    pub(crate) shard: Option<u64>,
    /// The term of the newest record that it knows.
    pub(crate) term: u64,
    /// It has every acknowledged write.
    pub(crate) is_in_sync: bool,
    /// The witnesses confirm it as the primary.
    pub(crate) is_serving: bool,
}

/// Which data a server has.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Dataset {
    /// `master_replid`.
    pub(crate) id: String,
    /// `master_repl_offset`.
    pub(crate) offset: u64,
    /// `master_replid2` and `second_repl_offset`: the replication ID that it continues, and from
    /// which offset.
    pub(crate) previous: Option<(String, u64)>,
    /// In all databases.
    pub(crate) keys: u64,
    /// It has keys, or had some before a failover.
    pub(crate) has_keys: bool,
    pub(crate) loading: bool,
    /// `startup_recovery` is reported and has not failed: a replica that refuses this data is out
    /// of date, or is about to be copied from.
    pub(crate) is_authoritative: bool,
}

impl Default for ServerInfo {
    fn default() -> Self {
        ServerInfo {
            run_id: None,
            role: None,
            replicas: Vec::new(),
            primary: None,
            link_up: false,
            link_down: Span(0),
            never_synced: false,
            refuses: false,
            diverged: false,
            dataset: Dataset::default(),
            memory: MemoryUse::default(),
            failing_over: false,
            priority: 100,
            offset: 0,
            announced: true,
            group: None,
            lossless: None,
        }
    }
}

/// Parses an INFO reply.
pub(crate) fn read(text: &str) -> ServerInfo {
    let mut report = ServerInfo::default();
    let (mut host, mut port) = (None, 0);
    let (mut uptime, mut previous, mut previous_offset) = (None, None, 0);
    for line in text.lines() {
        let Some((name, value)) = line.split_once(':') else { continue };
        match name {
            "run_id" => report.run_id = Some(value.into()),
            "uptime_in_seconds" => uptime = value.parse().ok().map(Span::secs),
            "role" => {
                report.role = match value {
                    "master" => Some(Role::Primary),
                    "slave" => Some(Role::Replica),
                    _ => None,
                }
            }
            "master_host" => host = Some(value.to_string()),
            "master_port" => port = value.parse().unwrap_or(0),
            "master_link_status" => report.link_up = value == "up",
            "master_link_down_since_seconds" => {
                // Negative if the process never had a link. Its data may still be good.
                report.link_down = Span::secs(value.parse().unwrap_or(0));
                // Other servers count from the process start. Both values are whole seconds.
                let began = uptime.is_some_and(|up| report.link_down.0 + Span::secs(1).0 >= up.0);
                report.never_synced = value.starts_with('-') || began;
            }
            "lossless_shard" => {
                report.lossless.get_or_insert_default().shard = u64::from_str_radix(value, 16).ok()
            }
            "lossless_term" => {
                report.lossless.get_or_insert_default().term = value.parse().unwrap_or(0)
            }
            "lossless_in_sync" => report.lossless.get_or_insert_default().is_in_sync = value == "1",
            "lossless_serving" => report.lossless.get_or_insert_default().is_serving = value == "1",
            "used_memory" => report.memory.used = value.parse().unwrap_or(0),
            "maxmemory" => report.memory.limit = value.parse().unwrap_or(0),
            "sentinel_group" => report.group = is_group_id(value).then(|| value.into()),
            "master_refused" => report.refuses = true,
            "master_failover_state" => report.failing_over = value != "no-failover",
            "loading" => report.dataset.loading = value == "1",
            "startup_recovery" => report.dataset.is_authoritative = value != "failed",
            "master_diverged" => report.diverged = value == "1",
            "master_replid" => report.dataset.id = value.into(),
            "master_repl_offset" => report.dataset.offset = value.parse().unwrap_or(0),
            "master_replid2" if value.bytes().any(|byte| byte != b'0') => previous = Some(value),
            "second_repl_offset" => previous_offset = value.parse().unwrap_or(0),
            "slave_priority" => report.priority = value.parse().unwrap_or(0),
            "slave_repl_offset" => report.offset = value.parse().unwrap_or(0),
            "replica_announced" => report.announced = value != "0",
            _ if name.starts_with("db") && value.starts_with("keys=") => {
                let keys = value.split(['=', ',']).nth(1).and_then(|keys| keys.parse().ok());
                report.dataset.keys = report.dataset.keys.saturating_add(keys.unwrap_or(0));
                report.dataset.has_keys = true;
            }
            _ if name.strip_prefix("slave").is_some_and(|n| n.parse::<u32>().is_ok()) => {
                report.replicas.extend(replica(value));
            }
            _ => {}
        }
    }
    report.primary = host.map(|host| Address::new(&host, port));
    report.dataset.previous = previous.map(|id| (id.into(), previous_offset));
    report
}

/// `ip=10.0.0.1,port=7000,…`, or `10.0.0.1,7000,…` as very old versions write it.
fn replica(value: &str) -> Option<(String, u16)> {
    let field = |name: &str| value.split(',').find_map(|field| field.strip_prefix(name));
    let (host, port) = match field("ip=") {
        Some(ip) => (ip, field("port=")?),
        None => value.split_once(',')?,
    };
    let port = port.split(',').next()?.parse().ok()?;
    Some((host.into(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_primary_names_its_replicas() {
        let report = read(
            "# Server\r\nrun_id:abc\r\n# Replication\r\nrole:master\r\nconnected_slaves:2\r\n\
             slave0:ip=10.0.0.2,port=7001,state=online,offset=5,lag=0\r\n\
             slave1:10.0.0.3,7002,online\r\n",
        );
        assert_eq!((report.role, report.run_id.as_deref()), (Some(Role::Primary), Some("abc")));
        assert_eq!(report.replicas, [("10.0.0.2".into(), 7001), ("10.0.0.3".into(), 7002)]);
        assert_eq!(report.primary, None);
    }

    #[test]
    fn a_replica_names_its_primary() {
        let report = read(
            "role:slave\r\nmaster_host:db\r\nmaster_port:7000\r\nmaster_link_status:down\r\n\
             slave_repl_offset:77\r\nmaster_link_down_since_seconds:3\r\nslave_priority:9\r\n\
             replica_announced:0\r\n# Keyspace\r\ndb3:keys=1,expires=0,avg_ttl=0\r\n",
        );
        assert_eq!(report.primary, Some(Address::new("db", 7000)));
        assert_eq!((report.link_up, report.link_down), (false, Span::secs(3)));
        assert_eq!((report.offset, report.priority, report.announced), (77, 9, false));
        assert!(report.dataset.has_keys);
        let fresh = read("role:slave\r\nmaster_link_down_since_seconds:-1\r\n");
        assert_eq!((fresh.link_down, fresh.dataset.has_keys), (Span(0), false));
        for (up, unlinked) in [(8, true), (9, true), (10, false)] {
            let text = format!("uptime_in_seconds:{up}\r\nmaster_link_down_since_seconds:8\r\n");
            assert_eq!(read(&text).never_synced, unlinked, "{up}");
        }
    }
}
