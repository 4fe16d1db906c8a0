//! Numbered transactions on all data types. Each group of keys counts its own, so its correct
//! content follows from that count.

use anyhow::{Context, Result, ensure};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, SystemTime};
use testkit::connection::{Connection, text};
use testkit::{Program, Server, ServerOptions};

const GROUPS: usize = 64;
/// Runs a command and counts it, if the count is `ARGV[1]`. It has no space, to be one word.
const ONCE: &str = "if(redis.call('GET',KEYS[1])or'0')==ARGV[1]then--[[]]\
                    redis.call(unpack(ARGV,2));redis.call('INCR',KEYS[1])end";

pub(super) fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

pub(super) fn format_time(millis: u64) -> Result<String> {
    let time = format!("@{}.{:03}", millis / 1000, millis % 1000);
    let arguments = ["-u", "-d", &time, "+%F %T.%3N"];
    Ok(testkit::checked_output(std::process::Command::new("date").args(arguments))?.trim().into())
}

/// The command of the transaction with this number in a group.
fn command(group: usize, number: usize) -> String {
    let (key, n, m) = (format!("{{{group}}}"), number + 1, number % 97);
    match (number * 7 + group) % 13 {
        0 => format!("APPEND {key}string {n}"),
        1 | 2 => format!("LPUSH {key}list {n}"),
        3 => format!("LMOVE {key}list {key}done RIGHT LEFT"),
        4 => format!("HINCRBY {key}hash {m} {n}"),
        5 => format!("HPEXPIREAT {key}hash 9999999999999 FIELDS 1 {m}"),
        6 => format!("SADD {key}set {n}"),
        7 => format!("ZINCRBY {key}ranks {n} {m}"),
        8 => format!("XADD {key}stream MAXLEN 50 {n}-1 field {n}"),
        9 => format!("SET {key}key:{m} {n} PXAT 9999999999999"),
        10 => format!("DEL {key}key:{m} {key}key:{}", m / 2),
        11 => format!("SETBIT {key}bits {m} {}", n % 2),
        _ => format!("ZUNIONSTORE {key}union 2 {key}ranks {key}union AGGREGATE MAX"),
    }
}

/// How many transactions of each group a server has.
pub(super) fn counts(server: &mut Connection) -> Result<Vec<usize>> {
    let lines: Vec<String> = (0..GROUPS).map(|group| format!("GET {{{group}}}count")).collect();
    let count = |reply: &wire::value::Value| match reply {
        wire::value::Value::Error(_) => Err(anyhow::anyhow!(text(reply))),
        _ => Ok(text(reply).parse().unwrap_or(0)),
    };
    server.pipeline(&lines)?.iter().map(count).collect()
}

pub(super) struct Workload {
    ports: Vec<u16>,
    /// For each transaction of each group: when it was first sent, and when it was known to exist.
    times: Mutex<Vec<Vec<[u64; 2]>>>,
}

impl Workload {
    pub(super) fn new(ports: Vec<u16>) -> Self {
        Workload { ports, times: Mutex::new(vec![Vec::new(); GROUPS]) }
    }

    fn times(&self) -> MutexGuard<'_, Vec<Vec<[u64; 2]>>> {
        self.times.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    pub(super) fn total(&self) -> usize {
        self.times().iter().map(Vec::len).sum()
    }

    pub(super) fn run(&self, stop: &AtomicBool) -> Result<()> {
        for port in self.ports.iter().cycle().take_while(|_| !stop.load(Relaxed)) {
            // After an error, the counts show which transactions have run.
            drop(Connection::open(*port).and_then(|mut server| self.write(&mut server, stop)));
            thread::sleep(Duration::from_millis(200));
        }
        Ok(())
    }

    fn write(&self, server: &mut Connection, stop: &AtomicBool) -> Result<()> {
        while !stop.load(Relaxed) {
            let (counts, mut lines) = (counts(server)?, Vec::new());
            for (group, (times, count)) in self.times().iter_mut().zip(counts).enumerate() {
                if let Some([_, known]) = times.iter_mut().take(count).next_back() {
                    *known = now().min(*known);
                }
                times.resize(times.len().max(count + 1), [now(), u64::MAX]);
                // An earlier attempt may still be on its way.
                let write = command(group, count);
                lines.push(format!("EVAL {ONCE} 1 {{{group}}}count {count} {write}"));
            }
            server.pipeline(&lines)?;
            thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    /// Checks that `counts` include all transactions up to `oldest`, and none after `newest`.
    pub(super) fn check(&self, counts: &[usize], oldest: u64, newest: u64) -> Result<()> {
        for (group, (times, count)) in self.times().iter().zip(counts).enumerate() {
            let least = times.partition_point(|[_, known]| *known <= oldest);
            let most = times.partition_point(|[sent, _]| *sent <= newest);
            ensure!(
                (least..=most).contains(count),
                "group {group} has {count}, not {least} to {most}"
            );
        }
        Ok(())
    }
}

/// A single server.
pub(super) struct Model(Server);

impl Model {
    pub(super) fn start() -> Result<Self> {
        ServerOptions::new(Program::Holdfast)
            .args(&["--enable-debug-command", "yes"])
            .try_start()
            .map(Model)
    }

    pub(super) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.0.port)
    }

    pub(super) fn counts(&self) -> Result<Vec<usize>> {
        counts(&mut self.0.connect()?)
    }

    /// Runs the transactions up to `counts`, and compares the digests.
    pub(super) fn compare(&self, wanted: &[usize], other: &Model) -> Result<()> {
        let mut server = self.0.connect()?;
        for (group, (from, to)) in self.counts()?.into_iter().zip(wanted).enumerate() {
            let mut lines: Vec<String> = (from..*to).map(|n| command(group, n)).collect();
            lines.push(format!("INCRBY {{{group}}}count {}", to.saturating_sub(from)));
            server.pipeline(&lines)?;
        }
        let digest = other.0.connect()?.query("DEBUG DIGEST").context("no digest")?;
        ensure!(server.query("DEBUG DIGEST")? == digest, "it differs from the model");
        Ok(())
    }
}
