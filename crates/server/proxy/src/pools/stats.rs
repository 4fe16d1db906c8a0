//! Counters in the format of nutcracker's stats port.

use super::Pool;
use serde::{Serialize, Serializer};

/// Statistics of a pool. Connection and queue fields are gauges; the others only increase.
#[derive(Clone, Default, Debug, Serialize)]
pub struct PoolStats {
    /// Clients that closed their connection.
    pub client_eof: u64,
    /// Clients' connections that broke.
    pub client_err: u64,
    /// Clients that are connected.
    pub client_connections: u64,
    /// Number of server ejections.
    pub server_ejects: u64,
    /// Requests that could not be forwarded.
    pub forward_error: u64,
    /// Fragments that multi-key requests were split into.
    pub fragments: u64,
    /// For each server, in the pool's order.
    #[serde(skip)]
    pub servers: Vec<ServerStats>,
}

/// Statistics of one server.
#[derive(Clone, Default, Debug, Serialize)]
pub struct ServerStats {
    /// Connections that the server closed.
    pub server_eof: u64,
    /// Connections that broke.
    pub server_err: u64,
    /// Connections closed because of a timeout.
    pub server_timedout: u64,
    /// Open connections.
    pub server_connections: u64,
    /// Time of the last ejection in Unix microseconds, or 0.
    pub server_ejected_at: u64,
    /// Requests that were sent.
    pub requests: u64,
    /// Total size of those requests.
    pub request_bytes: u64,
    /// Replies received.
    pub responses: u64,
    /// Total size of those replies.
    pub response_bytes: u64,
    /// Requests that wait to be sent.
    pub in_queue: u64,
    /// Total size of the unsent requests.
    pub in_queue_bytes: u64,
    /// Requests that wait for a reply.
    pub out_queue: u64,
    /// Total size of the unanswered requests.
    pub out_queue_bytes: u64,
}

/// Process-wide statistics.
#[derive(Clone, Default, Debug, Serialize)]
pub struct ProcessStats {
    /// Name of the host.
    #[serde(skip)]
    pub source: String,
    /// Seconds since the start.
    pub uptime: u64,
    /// Seconds since 1970.
    pub timestamp: u64,
    /// Connections opened since the start.
    pub total_connections: u64,
    /// Open connections.
    pub curr_connections: u64,
}

impl PoolStats {
    /// Returns zeroed counters for a pool.
    pub fn new(pool: &Pool) -> Self {
        PoolStats { servers: vec![ServerStats::default(); pool.servers.len()], ..Self::default() }
    }
}

#[derive(Serialize)]
struct StatsJson<'a> {
    service: &'static str,
    source: &'a str,
    version: &'static str,
    #[serde(flatten)]
    process: &'a ProcessStats,
    #[serde(flatten, serialize_with = "by_name")]
    pools: Vec<(&'a str, PoolJson<'a>)>,
}

#[derive(Serialize)]
struct PoolJson<'a> {
    #[serde(flatten)]
    counts: &'a PoolStats,
    #[serde(flatten, serialize_with = "by_name")]
    servers: Vec<(&'a str, &'a ServerStats)>,
}

/// Formats the stats port's JSON, with nutcracker's fields in nutcracker's order.
pub fn json<'a>(
    process: &ProcessStats,
    pools: impl Iterator<Item = (&'a Pool, &'a PoolStats)>,
) -> String {
    let pools = pools.map(|(pool, counts)| {
        let names = pool.servers.iter().map(|server| server.name.as_str());
        (pool.name.as_str(), PoolJson { counts, servers: names.zip(&counts.servers).collect() })
    });
    let stats = StatsJson {
        service: "nutcracker",
        source: &process.source,
        version: "0.5.0",
        process,
        pools: pools.collect(),
    };
    serde_json::to_string(&stats).expect("all keys are strings") + "\n"
}

/// Makes each name a key, and keeps their order.
fn by_name<S: Serializer>(
    entries: &[(&str, impl Serialize)],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(entries.iter().map(|(name, entry)| (name, entry)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pools::NutcrackerConfig;

    const FILE: &[u8] = br#"
beta:
  listen: 127.0.0.1:22121
  redis: true
  servers:
   - 127.0.0.1:6379:1
   - 127.0.0.1:6380:2 two
'al"p':
  listen: 127.0.0.1:22122
  redis: true
  servers:
   - /run/redis.sock:1
"#;

    /// As nutcracker sent it for this file, but for the quotation mark, which it does not escape.
    #[rustfmt::skip]
    const SENT: &str = concat!(
        r#"{"service":"nutcracker", "source":"db1", "version":"0.5.0", "uptime":3, "#,
        r#""timestamp":1797830034, "total_connections":5, "curr_connections":2, "#,
        r#""al\"p": {"client_eof":0, "client_err":0, "client_connections":0, "#,
        r#""server_ejects":0, "forward_error":0, "fragments":0, "#,
        r#""/run/redis.sock:": {"server_eof":0, "server_err":0, "server_timedout":0, "#,
        r#""server_connections":0, "server_ejected_at":0, "requests":0, "request_bytes":0, "#,
        r#""responses":0, "response_bytes":0, "in_queue":0, "in_queue_bytes":0, "#,
        r#""out_queue":0, "out_queue_bytes":0}},"#,
        r#""beta": {"client_eof":0, "client_err":0, "client_connections":0, "#,
        r#""server_ejects":7, "forward_error":0, "fragments":0, "#,
        r#""two": {"server_eof":0, "server_err":0, "server_timedout":0, "#,
        r#""server_connections":0, "server_ejected_at":0, "requests":0, "request_bytes":0, "#,
        r#""responses":0, "response_bytes":0, "in_queue":0, "in_queue_bytes":0, "#,
        r#""out_queue":0, "out_queue_bytes":0},"#,
        r#""127.0.0.1:6379": {"server_eof":0, "server_err":0, "server_timedout":0, "#,
        r#""server_connections":0, "server_ejected_at":0, "requests":0, "request_bytes":0, "#,
        r#""responses":0, "response_bytes":0, "in_queue":0, "in_queue_bytes":0, "#,
        r#""out_queue":0, "out_queue_bytes":9}}}"#,
        "\n",
    );

    #[test]
    fn the_text_is_that_of_nutcracker_without_its_spaces() {
        let settings = NutcrackerConfig::read(FILE).unwrap();
        let mut counts: Vec<PoolStats> = settings.pools.iter().map(PoolStats::new).collect();
        counts[1].server_ejects = 7;
        counts[1].servers[1].out_queue_bytes = 9;
        let process = ProcessStats {
            source: String::from("db1"),
            uptime: 3,
            timestamp: 1_797_830_034,
            total_connections: 5,
            curr_connections: 2,
        };
        assert_eq!(json(&process, settings.pools.iter().zip(&counts)), SENT.replace(' ', ""));
    }
}
