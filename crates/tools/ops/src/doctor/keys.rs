//! Finds the hottest and the largest keys and slots of a deployment.
//!
//! Each primary first measures its keys with HOTKEYS, and is then scanned. In the other order, or
//! together, the scan would be measured too.

use client::info::Info;
use client::reply::text;
use client::{Address, Code, Connection, Result};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use survey::units::name;
use survey::{Access, Deployment, Kind, Node};
use wire::value::Value;

/// The length of each ranking.
const SHOWN: usize = 10;
/// How long HOTKEYS measures.
const MEASUREMENT: Duration = Duration::from_secs(2);
/// The default limit of the scan, in seconds.
pub(crate) const SCAN_SECONDS: u64 = 10;

/// A key or a slot, with its weight.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Ranked {
    /// The key, with escapes, or the slot's number.
    pub(crate) name: String,
    /// The database of a key. HOTKEYS does not report it.
    pub(crate) database: Option<u32>,
    /// The primary that has it.
    pub(crate) node: String,
    /// Microseconds of command execution per second, or bytes of memory.
    pub(crate) weight: u64,
}

/// The heaviest keys and slots. There are no slots outside a cluster.
#[derive(Default, Debug)]
pub(crate) struct Rankings {
    pub(crate) hottest_keys: Vec<Ranked>,
    pub(crate) hottest_slots: Vec<Ranked>,
    pub(crate) largest_keys: Vec<Ranked>,
    pub(crate) largest_slots: Vec<Ranked>,
    /// What is missing from them, and why.
    pub(crate) omissions: Vec<String>,
}

impl Rankings {
    /// Reads all primaries concurrently, and scans each for at most `limit`.
    pub(crate) fn measure(deployment: &Deployment, access: &Access, limit: Duration) -> Rankings {
        let mut all = Rankings::default();
        std::thread::scope(|scope| {
            let primaries = deployment.serving().map(|shard| &deployment.nodes[shard.primary]);
            let threads: Vec<_> = primaries
                .map(|node| scope.spawn(move || read_primary(node, access, limit)))
                .collect();
            for one in threads.into_iter().filter_map(|thread| thread.join().ok()) {
                merge(&mut all.hottest_keys, one.hottest_keys);
                merge(&mut all.largest_keys, one.largest_keys);
                if deployment.kind == Kind::Cluster {
                    merge(&mut all.hottest_slots, one.hottest_slots);
                    merge(&mut all.largest_slots, one.largest_slots);
                }
                all.omissions.extend(one.omissions);
            }
        });
        all
    }
}

fn merge(ranking: &mut Vec<Ranked>, more: impl IntoIterator<Item = Ranked>) {
    ranking.extend(more);
    ranking.sort_by_key(|ranked| Reverse(ranked.weight));
    ranking.truncate(SHOWN);
}

/// Ranks the keys of one primary, and adds up their slots.
struct Tally {
    node: String,
    keys: Vec<Ranked>,
    slots: BTreeMap<u16, u64>,
}

impl Tally {
    fn new(address: &Address) -> Tally {
        Tally { node: name(address), keys: Vec::new(), slots: BTreeMap::new() }
    }

    fn add(&mut self, key: &[u8], database: Option<u32>, weight: u64) {
        *self.slots.entry(wire::slot::slot(key)).or_default() += weight;
        if self.keys.get(SHOWN - 1).is_some_and(|last| last.weight >= weight) {
            return;
        }
        let name = client::table::readable(key);
        // SCAN can return a key twice.
        self.keys.retain(|key| (&key.name, key.database) != (&name, database));
        merge(&mut self.keys, [Ranked { name, database, node: self.node.clone(), weight }]);
    }

    /// The keys, and the slots.
    fn finish(self) -> (Vec<Ranked>, Vec<Ranked>) {
        let mut slots = Vec::new();
        let ranked = |(slot, weight): (u16, u64)| Ranked {
            name: slot.to_string(),
            database: None,
            node: self.node.clone(),
            weight,
        };
        merge(&mut slots, self.slots.into_iter().map(ranked));
        (self.keys, slots)
    }
}

fn read_primary(primary: &Node, access: &Access, limit: Duration) -> Rankings {
    let (address, endpoint) = (&primary.address, primary.endpoint());
    let (mut hot, mut large) = (Tally::new(address), Tally::new(address));
    let (node, mut omissions) = (name(address), Vec::new());
    let connect = || -> Result<Connection> {
        let mut connection = access.connect(&endpoint)?;
        // The name keeps its commands out of the reports. An error reply is ignored.
        connection.request(&["CLIENT", "SETNAME", survey::CLIENT_NAME])?;
        Ok(connection)
    };
    match connect().and_then(|mut link| find_hot(&mut link, &mut hot)) {
        Ok(()) => {}
        Err(error) if error.is(Code::UnknownCommand) => {
            omissions.push(format!("{node} lacks HOTKEYS, so its hot keys are unknown."));
        }
        Err(error) => {
            omissions.push(format!("{node} reported no hot keys: {}", access.explain(&error)))
        }
    }
    match connect().and_then(|mut link| scan(&mut link, limit, &mut large)) {
        Ok(None) => {}
        Ok(Some(percent)) => omissions
            .push(format!("{node}: {percent}% of the keys were scanned in {} s.", limit.as_secs())),
        Err(error) => omissions.push(format!("{node} was not scanned: {}", access.explain(&error))),
    }
    let ((hottest_keys, hottest_slots), (largest_keys, largest_slots)) =
        (hot.finish(), large.finish());
    Rankings { hottest_keys, hottest_slots, largest_keys, largest_slots, omissions }
}

/// A field of HOTKEYS GET.
fn result<'r>(reply: &'r Value, field: &str) -> Option<&'r Value> {
    let mut pairs = reply.items().first()?.items().as_chunks().0.iter();
    pairs.find(|[name, _]| name.as_bytes() == Some(field.as_bytes())).map(|[_, value]| value)
}

fn number(value: Option<&Value>) -> Option<u64> {
    text(value?)?.parse().ok()
}

fn find_hot(connection: &mut Connection, tally: &mut Tally) -> Result<()> {
    let mut reply = connection.query(&["HOTKEYS", "GET"])?;
    // Another client's measurement is read, not restarted.
    if number(result(&reply, "tracking-active")) != Some(1) {
        let seconds = MEASUREMENT.as_secs().to_string();
        let start =
            ["HOTKEYS", "START", "METRICS", "1", "CPU", "COUNT", "64", "DURATION", &seconds];
        connection.query(&start)?;
        std::thread::sleep(MEASUREMENT);
        reply = connection.query(&["HOTKEYS", "GET"])?;
    }
    let millis = number(result(&reply, "collection-duration-ms")).unwrap_or(0).max(1);
    for pair in result(&reply, "by-cpu-time-us").map_or(&[][..], Value::items).as_chunks::<2>().0 {
        if let (Some(key), Some(micros)) = (pair[0].as_bytes(), number(pair.get(1))) {
            tally.add(key, None, micros.saturating_mul(1000).div_ceil(millis));
        }
    }
    Ok(())
}

/// Returns the percentage of the keys that were scanned, if the time ran out.
fn scan(connection: &mut Connection, limit: Duration, tally: &mut Tally) -> Result<Option<u64>> {
    let (began, mut scanned) = (Instant::now(), 0);
    let info = Info(connection.query_text(&["INFO", "keyspace"])?);
    let total: u64 = info.databases().map(|database| database.keys).sum();
    for database in info.databases().map(|database| database.index) {
        if database > 0 {
            connection.query(&["SELECT", &database.to_string()])?;
        }
        let mut cursor = String::from("0");
        loop {
            if began.elapsed() >= limit {
                return Ok(Some((100 * scanned / total.max(1)).min(99)));
            }
            let reply = connection.query(&["SCAN", &cursor, "COUNT", "200"])?;
            let [next, keys] = reply.items() else { return Err(connection.unexpected(&reply)) };
            let keys: Vec<&[u8]> = keys.items().iter().filter_map(Value::as_bytes).collect();
            for (key, size) in keys.iter().zip(sizes(connection, &keys)?) {
                if let Some(size) = size {
                    tally.add(key, Some(database), size);
                }
            }
            scanned += keys.len() as u64;
            cursor = text(next).unwrap_or_default();
            if cursor == "0" {
                break;
            }
        }
    }
    Ok(None)
}

/// The memory of each key, unless it was deleted or migrated since the scan.
fn sizes(connection: &mut Connection, keys: &[&[u8]]) -> Result<Vec<Option<u64>>> {
    let requests: Vec<[&[u8]; 3]> =
        keys.iter().map(|key| [b"MEMORY", &b"USAGE"[..], key]).collect();
    connection
        .send_all(requests.iter().map(|request| &request[..]))
        .map_err(|error| connection.broken(error))?;
    let size = |_| match connection.receive().map_err(|error| connection.broken(error))? {
        error @ Value::Error(_) if !is_redirect(&error) => Err(connection.unexpected(&error)),
        reply => Ok(number(Some(&reply))),
    };
    keys.iter().map(size).collect()
}

fn is_redirect(reply: &Value) -> bool {
    client::reply::ErrorReply::of(reply).is_some_and(|error| error.redirect("").is_some())
}
