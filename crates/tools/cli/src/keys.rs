//! `--bigkeys`, `--memkeys` and `--hotkeys`: find the largest and most accessed keys.

use super::options::Options;
use super::scan::KeyScan;
use super::session::{Session, lost};
use std::collections::VecDeque;
use wire::value::Value;

/// What is measured.
#[derive(Clone, Copy)]
pub(super) enum Measure {
    /// Elements or bytes of a value.
    Length,
    /// Bytes of memory; `samples` elements of a collection are looked at.
    Memory { samples: Option<u32> },
}

/// Statistics for one value type.
struct TypeStats {
    name: String,
    /// The command that returns the length; empty for module types.
    command: &'static str,
    unit: &'static str,
    count: u64,
    total: u64,
    biggest: u64,
    /// In quotes.
    key: Option<String>,
}

impl TypeStats {
    fn new(name: &str, command: &'static str, unit: &'static str) -> Self {
        let name = name.to_string();
        TypeStats { name, command, unit, count: 0, total: 0, biggest: 0, key: None }
    }
}

/// The progress of a scan.
struct Progress {
    keys: u64,
    sampled: u64,
    /// Before the present step.
    percent: f64,
}

impl Progress {
    fn begin(session: &mut Session, what: &str) -> Result<Self, String> {
        let keys = match session.call(&[b"DBSIZE"]).map_err(lost)? {
            Value::Integer(keys) => keys.unsigned_abs(),
            Value::Error(text) => {
                return Err(format!(
                    "Couldn't determine DBSIZE: {}",
                    String::from_utf8_lossy(&text)
                ));
            }
            _ => return Err(String::from("Non INTEGER response from DBSIZE!")),
        };
        println!("\n# Scanning the entire keyspace to find {what} keys as well as");
        println!("# average sizes per key type.  You can use -i 0.1 to sleep 0.1 sec");
        println!("# per 100 SCAN commands (not usually needed).\n");
        Ok(Progress { keys, sampled: 0, percent: 0.0 })
    }

    fn step(&mut self) {
        self.percent = share(self.sampled, self.keys);
    }

    fn count(&mut self) {
        self.sampled += 1;
        if self.sampled.is_multiple_of(1_000_000) {
            println!("[{:05.2}%] Sampled {} keys so far", self.percent, self.sampled);
        }
    }

    fn summary(&self, walk: &KeyScan<'_>) {
        println!("\n-------- summary -------\n");
        if walk.is_stopped() {
            print!("[{:05.2}%] ", self.percent);
        }
        println!("Sampled {} keys in the keyspace!", self.sampled);
    }
}

fn share(part: u64, whole: u64) -> f64 {
    100.0 * mean(part, whole)
}

fn mean(total: u64, count: u64) -> f64 {
    if count == 0 { 0.0 } else { total as f64 / count as f64 }
}

fn quoted(key: &[u8]) -> String {
    let mut quoted = Vec::new();
    wire::words::quote(key, &mut quoted);
    String::from_utf8_lossy(&quoted).into_owned()
}

/// Finds the largest value of each type.
pub(super) fn biggest(
    session: &mut Session,
    options: &Options,
    measure: Measure,
) -> Result<(), String> {
    let mut kinds = vec![
        TypeStats::new("list", "LLEN", "items"),
        TypeStats::new("hash", "HLEN", "fields"),
        TypeStats::new("string", "STRLEN", "bytes"),
        TypeStats::new("stream", "XLEN", "entries"),
        TypeStats::new("set", "SCARD", "members"),
        TypeStats::new("zset", "ZCARD", "members"),
    ];
    let mut progress = Progress::begin(session, "biggest")?;
    let mut length = 0;
    let mut walk = KeyScan::new(options);
    while let Some(keys) = walk.next(session)? {
        progress.step();
        let types = types(session, &keys, &mut kinds)?;
        let sizes = sizes(session, &keys, &types, &kinds, measure)?;
        for ((key, kind), size) in keys.iter().zip(types).zip(sizes) {
            // The key was deleted during the scan.
            let Some(kind) = kind else { continue };
            length += key.len() as u64;
            note(&mut kinds[kind], key, size, measure, progress.percent);
            progress.count();
        }
        walk.rest(100);
    }
    progress.summary(&walk);
    let average = mean(length, progress.sampled);
    println!("Total key length in bytes is {length} (avg len {average:.2})\n");
    report(&kinds, &progress, measure);
    Ok(())
}

/// Adds a key to the statistics and prints it if it is the largest so far.
fn note(kind: &mut TypeStats, key: &[u8], size: u64, measure: Measure, percent: f64) {
    kind.total += size;
    kind.count += 1;
    if size > kind.biggest {
        let (name, unit, key) = (&kind.name, measure.unit(kind), quoted(key));
        println!("[{percent:05.2}%] Biggest {name:<6} found so far '{key}' with {size} {unit}");
        (kind.biggest, kind.key) = (size, Some(key));
    }
}

fn report(kinds: &[TypeStats], progress: &Progress, measure: Measure) {
    for kind in kinds {
        if let Some(key) = &kind.key {
            let (name, size, unit) = (&kind.name, kind.biggest, measure.unit(kind));
            println!("Biggest {name:>6} found '{key}' has {size} {unit}");
        }
    }
    println!();
    for kind in kinds {
        println!(
            "{} {}s with {} {} ({:05.2}% of keys, avg size {:.2})",
            kind.count,
            kind.name,
            kind.total,
            measure.unit(kind),
            share(kind.count, progress.sampled),
            mean(kind.total, kind.count),
        );
    }
}

impl Measure {
    fn unit(self, kind: &TypeStats) -> &'static str {
        match self {
            Measure::Length => kind.unit,
            Measure::Memory { .. } => "bytes",
        }
    }
}

/// Pipelines one request per key and returns the replies in order.
fn ask<'k>(
    session: &mut Session,
    requests: impl Iterator<Item = Vec<&'k [u8]>>,
) -> Result<Vec<Value>, String> {
    let connection = session.connection().map_err(lost)?;
    let requests: Vec<Vec<&[u8]>> = requests.collect();
    connection.send_all(requests.iter().map(Vec::as_slice)).map_err(lost)?;
    requests.iter().map(|_| connection.receive().map_err(lost)).collect()
}

/// The type of each key as an index into `kinds`; `None` if the key is gone.
fn types(
    session: &mut Session,
    keys: &[Vec<u8>],
    kinds: &mut Vec<TypeStats>,
) -> Result<Vec<Option<usize>>, String> {
    let replies = ask(session, keys.iter().map(|key| vec![&b"TYPE"[..], key]))?;
    let mut types = Vec::with_capacity(keys.len());
    for reply in replies {
        let name = match &reply {
            Value::Simple(name) => String::from_utf8_lossy(name),
            Value::Error(text) => {
                let text = String::from_utf8_lossy(text);
                return Err(format!("TYPE returned an error: {text}"));
            }
            _ => return Err(String::from("Invalid reply type for TYPE!")),
        };
        let known = kinds.iter().position(|kind| kind.name == name);
        types.push(known.or_else(|| {
            (name != "none").then(|| {
                kinds.push(TypeStats::new(&name, "", "?"));
                kinds.len() - 1
            })
        }));
    }
    Ok(types)
}

fn sizes(
    session: &mut Session,
    keys: &[Vec<u8>],
    types: &[Option<usize>],
    kinds: &[TypeStats],
    measure: Measure,
) -> Result<Vec<u64>, String> {
    let samples = match measure {
        Measure::Memory { samples } => samples.filter(|samples| *samples > 0),
        Measure::Length => None,
    };
    let samples = samples.map(|samples| samples.to_string().into_bytes());
    let request = |at: usize| -> Option<Vec<&[u8]>> {
        let (kind, key) = (&kinds[types[at]?], &keys[at][..]);
        match (measure, &samples) {
            (Measure::Length, _) if kind.command.is_empty() => None,
            (Measure::Length, _) => Some(vec![kind.command.as_bytes(), key]),
            (_, None) => Some(vec![b"MEMORY", b"USAGE", key]),
            (_, Some(samples)) => Some(vec![b"MEMORY", b"USAGE", key, b"SAMPLES", samples]),
        }
    };
    let mut replies = ask(session, (0..keys.len()).filter_map(request))?.into_iter();
    let size = |at: usize| {
        let Some(request) = request(at) else { return 0 };
        match replies.next() {
            Some(Value::Integer(size)) => size.unsigned_abs(),
            // The key's type may have changed between the two requests.
            _ => {
                let command = String::from_utf8_lossy(request[0]);
                let key = String::from_utf8_lossy(&keys[at]);
                warn!("Warning:  {command} on '{key}' failed (may have changed type)");
                0
            }
        }
    };
    Ok((0..keys.len()).map(size).collect())
}

/// How many hot keys are kept.
const HOT: usize = 16;

/// Finds the keys that are used most, as far as the server counts that.
pub(super) fn hottest(session: &mut Session, options: &Options) -> Result<(), String> {
    let mut progress = Progress::begin(session, "hot")?;
    // The hottest last.
    let mut hot: VecDeque<(u64, String)> = VecDeque::new();
    let mut walk = KeyScan::new(options);
    while let Some(keys) = walk.next(session)? {
        progress.step();
        let requests = keys.iter().map(|key| vec![&b"OBJECT"[..], b"FREQ", key]);
        for (reply, key) in ask(session, requests)?.into_iter().zip(&keys) {
            progress.count();
            let uses = match reply {
                Value::Integer(uses) => uses.unsigned_abs(),
                Value::Error(text) => {
                    return Err(format!("Error: {}", String::from_utf8_lossy(&text)));
                }
                _ => {
                    let key = quoted(key);
                    warn!("Warning: OBJECT freq on '{key}' failed (may have been deleted)");
                    0
                }
            };
            let at = hot.partition_point(|(others, _)| *others < uses);
            if uses == 0 || (hot.len() == HOT && at == 0) {
                continue;
            }
            let key = quoted(key);
            println!(
                "[{:05.2}%] Hot key '{key}' found so far with counter {uses}",
                progress.percent
            );
            hot.insert(at, (uses, key));
            if hot.len() > HOT {
                hot.pop_front();
            }
        }
        walk.rest(100);
    }
    progress.summary(&walk);
    for (uses, key) in hot.iter().rev() {
        println!("hot key found with counter: {uses}\tkeyname: {key}");
    }
    Ok(())
}
