//! What the one client does. The keys of one command have the same hash tag, for the cluster.

use anyhow::{Context, Result, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};
use testkit::client::{request, requests};
use testkit::connection::Connection;
use testkit::try_wait_until;
use wire::value::Value;

/// The elements that one command of the preparation adds.
const CHUNK: u64 = 1000;
/// How long the workloads run that have no end of their own.
const DURATION: Duration = Duration::from_secs(3);
/// Longer than `script-time-limit`.
const REPLY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the keys of `expiry` live: long enough to write all of them.
const TIME_TO_LIVE_PER_KEY: Duration = Duration::from_micros(20);

/// Where a workload runs, and its size.
#[derive(Clone, Copy)]
pub(super) struct Target {
    pub(super) port: u16,
    pub(super) elements: u64,
}

type Step = fn(Target) -> Result<()>;

pub(super) struct Workload {
    pub(super) name: &'static str,
    /// The longest wait that the other clients should have.
    pub(super) target_ms: f64,
    /// The other writers have to wait until the workload's write has been replicated.
    pub(super) delays_writes: bool,
    /// Valkey serves the other clients too, at the latest after the workload.
    pub(super) has_control: bool,
    /// Runs once for each setup.
    pub(super) prepare: Step,
    /// Runs before each measurement.
    pub(super) reset: Step,
    pub(super) run: Step,
}

impl Workload {
    const fn new(name: &'static str, prepare: Step, run: Step) -> Self {
        Workload {
            name,
            target_ms: 25.0,
            delays_writes: false,
            has_control: true,
            prepare,
            reset: nothing,
            run,
        }
    }

    const fn storing(name: &'static str, prepare: Step, run: Step) -> Self {
        let reset = |target: Target| target.call("DEL {big}result");
        Workload { target_ms: 100.0, reset, ..Workload::new(name, prepare, run) }
    }

    const fn script(name: &'static str, run: Step) -> Self {
        Workload { has_control: false, ..Workload::new(name, nothing, run) }
    }
}

pub(super) const WORKLOADS: [Workload; 20] = [
    Workload::new("keys", add_keys, |target| target.call("KEYS *")),
    Workload::new("scan", add_keys, |target| target.call("SCAN 0 COUNT 1000000000")),
    Workload::new("lrange", add_list, |target| target.call("LRANGE {big} 0 -1")),
    Workload::new("hgetall", add_hash, |target| target.call("HGETALL {big}")),
    Workload::new("zrange", add_sorted_set, |target| target.call("ZRANGE {big} 0 -1")),
    Workload::new("sinter", add_set, |target| target.call("SINTER {big} {big}")),
    Workload::new("xrange", add_stream, |target| target.call("XRANGE {big} - +")),
    Workload::new("sort", add_list, |target| target.call("SORT {big}")),
    Workload::new("transaction", add_list, read_in_transaction),
    Workload::storing("sunionstore", add_set, |target| {
        target.call("SUNIONSTORE {big}result {big}")
    }),
    Workload::storing("zunionstore", add_sorted_set, |target| {
        target.call("ZUNIONSTORE {big}result 1 {big}")
    }),
    Workload::storing("sort-store", add_list, |target| target.call("SORT {big} STORE {big}result")),
    Workload { delays_writes: true, ..Workload::new("large-value", nothing, set_large_value) },
    Workload::new("pipeline-1", nothing, |target| pipeline(target, 1)),
    Workload::new("pipeline-500", nothing, |target| pipeline(target, 500)),
    Workload::new("unread-replies", add_short_list, ask_without_reading),
    Workload::script("long-script", run_long_script),
    Workload::script("endless-script", run_endless_script),
    Workload { target_ms: 100.0, ..Workload::new("connections", nothing, open_connections) },
    Workload { reset: add_expiring_keys, ..Workload::new("expiry", nothing, wait_for_expiry) },
];

impl Target {
    fn connect(self) -> Result<Connection> {
        Connection::with_timeout(REPLY_TIMEOUT, self.port)
    }

    fn call(self, line: &str) -> Result<()> {
        self.send(&requests([line]))
    }

    /// Sends one request, and reads its reply without decoding it.
    fn send(self, request: &[u8]) -> Result<()> {
        let mut connection = self.connect()?;
        connection.write_bytes(request)?;
        skip_replies(&mut connection, 1)
    }

    /// Sends `command` with the arguments of each element, for a [`CHUNK`] at a time.
    fn add(self, command: &str, arguments: fn(u64) -> String) -> Result<()> {
        let mut connection = self.connect()?;
        for first in (0..self.elements).step_by(CHUNK as usize) {
            let chunk = Vec::from_iter((first..self.elements.min(first + CHUNK)).map(arguments));
            connection.query(&format!("{command} {}", chunk.join(" ")))?;
        }
        Ok(())
    }
}

fn skip_replies(connection: &mut Connection, count: usize) -> Result<()> {
    for _ in 0..count {
        let reply = connection.raw_reply()?.context("the server closed the connection")?;
        ensure!(reply[0] != b'-', "{}", String::from_utf8_lossy(reply));
    }
    Ok(())
}

fn nothing(_: Target) -> Result<()> {
    Ok(())
}

fn add_keys(target: Target) -> Result<()> {
    target.add("MSET", |number| format!("{{{}}}{number} v", number / CHUNK))
}

fn add_list(target: Target) -> Result<()> {
    target.add("RPUSH {big}", |number| (number * 7919 % 10_000_019).to_string())
}

fn add_hash(target: Target) -> Result<()> {
    target.add("HSET {big}", |number| format!("field:{number} {number}"))
}

fn add_set(target: Target) -> Result<()> {
    target.add("SADD {big}", |number| format!("member:{number}"))
}

fn add_sorted_set(target: Target) -> Result<()> {
    target.add("ZADD {big}", |number| format!("{number} member:{number}"))
}

fn add_stream(target: Target) -> Result<()> {
    let mut connection = target.connect()?;
    let batch = ["XADD {big} * field value"; CHUNK as usize];
    (0..target.elements / CHUNK).try_for_each(|_| {
        connection.send(&batch)?;
        skip_replies(&mut connection, batch.len())
    })
}

/// A list of 1 MB.
fn add_short_list(target: Target) -> Result<()> {
    Target { elements: 10_000, ..target }.add("RPUSH {big}", |number| format!("{number:0100}"))
}

fn read_in_transaction(target: Target) -> Result<()> {
    let mut connection = target.connect()?;
    let lines = ["MULTI", "LRANGE {big} 0 -1", "PERSIST {big}", "EXEC"];
    connection.send(&lines)?;
    skip_replies(&mut connection, lines.len())
}

fn set_large_value(target: Target) -> Result<()> {
    target.send(&request(&["SET", "{big}", &"v".repeat(400_000_000)]))
}

/// Keeps up to a thousand SETs in flight on each connection.
fn pipeline(target: Target, connections: usize) -> Result<()> {
    let lines = Vec::from_iter((0..CHUNK).map(|number| format!("SET key:{number} value")));
    let batch = requests(lines.iter().map(String::as_str));
    let mut connections = (0..connections).map(|_| target.connect()).collect::<Result<Vec<_>>>()?;
    let began = Instant::now();
    connections.iter_mut().try_for_each(|connection| connection.write_bytes(&batch))?;
    while began.elapsed() < DURATION {
        for connection in &mut connections {
            connection.write_bytes(&batch)?;
            skip_replies(connection, lines.len())?;
        }
    }
    connections.iter_mut().try_for_each(|connection| skip_replies(connection, lines.len()))
}

/// Asks for a gigabyte.
fn ask_without_reading(target: Target) -> Result<()> {
    let mut connection = target.connect()?;
    connection.send(&["LRANGE {big} 0 -1"; 1000])?;
    sleep(DURATION);
    Ok(())
}

fn run_long_script(target: Target) -> Result<()> {
    let script = "local last = redis.call('TIME')[1] + 10
        repeat redis.call('INCR', KEYS[1]) for _ = 1, 1e5 do end
        until tonumber(redis.call('TIME')[1]) > last";
    target.send(&request(&["EVAL", script, "1", "{big}"]))
}

fn run_endless_script(target: Target) -> Result<()> {
    let mut connection = target.connect()?;
    let script = "redis.call('INCR', KEYS[1]) while true do end";
    connection.write_bytes(&request(&["EVAL", script, "1", "{big}"]))?;
    ensure!(matches!(connection.reply()?, Value::Error(_)), "the script has no error");
    ensure!(connection.query("EXISTS {big}")? == "0", "the script's write has remained");
    Ok(())
}

fn open_connections(target: Target) -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
    let mut connections = (0..5000).map(|_| target.connect()).collect::<Result<Vec<_>>>()?;
    connections.iter_mut().try_for_each(|connection| connection.send(&["GET key"]))?;
    connections.iter_mut().try_for_each(|connection| skip_replies(connection, 1))
}

/// Writes two thirds as many keys as the others write elements, and returns when they expire.
fn add_expiring_keys(target: Target) -> Result<()> {
    let keys = target.elements * 2 / 3;
    let expiry = SystemTime::now() + TIME_TO_LIVE_PER_KEY * keys as u32;
    let at = expiry.duration_since(SystemTime::UNIX_EPOCH)?.as_millis();
    let mut connection = target.connect()?;
    for first in (0..keys).step_by(10 * CHUNK as usize) {
        let numbers = first..keys.min(first + 10 * CHUNK);
        let lines = Vec::from_iter(numbers.map(|number| format!("SET key:{number} v PXAT {at}")));
        connection.send(&lines)?;
        skip_replies(&mut connection, lines.len())?;
    }
    sleep(expiry.duration_since(SystemTime::now()).context("the keys have expired too early")?);
    Ok(())
}

fn wait_for_expiry(target: Target) -> Result<()> {
    let mut connection = target.connect()?;
    try_wait_until("the keys expire", || Ok(connection.query("DBSIZE")?.parse::<u64>()? < CHUNK))
}
