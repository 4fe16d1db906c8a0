//! `--sweep`: the memory of each type over many sizes, compared with Valkey 9.1 and Redis 8.8.
//!
//! The measure is the growth of `allocator_resident` after MEMORY PURGE. Unlike the RSS, it does
//! not move in steps of huge pages, so small datasets suffice. It includes fragmentation.

use super::measure::send_all;
use super::options::Options;
use super::peers;
use anyhow::{Result, ensure};
use std::ops::Range;
use std::time::Duration;
use testkit::connection::Connection;
use testkit::in_parallel;
use testkit::measured::CommandLine;

const COUNTS: [usize; 6] = [1, 10, 100, 300, 1000, 10_000];
const SIZES: [usize; 5] = [8, 30, 100, 1000, 4096];
/// The limits of one dataset.
const BYTES: usize = 96 << 20;
const ELEMENTS: usize = 1_000_000;
const KEYS: usize = 200_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    String,
    List,
    Set,
    Zset,
    Hash,
    Stream,
}

/// The values of one dataset.
#[derive(Clone, Copy)]
struct Point {
    kind: Kind,
    /// The fields of a hash have TTLs, and otherwise the key.
    has_ttl: bool,
    count: usize,
    size: usize,
}

impl Point {
    fn all() -> Vec<Point> {
        let mut points = Vec::new();
        for kind in [Kind::String, Kind::List, Kind::Set, Kind::Zset, Kind::Hash, Kind::Stream] {
            for has_ttl in [false, true] {
                // A key's TTL costs the same for any value.
                let is_single = kind == Kind::String || has_ttl && kind != Kind::Hash;
                for &count in &COUNTS[..if is_single { 1 } else { COUNTS.len() }] {
                    points.extend(SIZES.map(|size| Point { kind, has_ttl, count, size }));
                }
            }
        }
        points
    }

    fn name(self) -> String {
        let ttl = if self.has_ttl { "-ttl" } else { "" };
        format!("{:?}{ttl}:{}x{}B", self.kind, self.count, self.size).to_lowercase()
    }

    /// The commands that add some elements to `KEY`.
    fn add(self, numbers: Range<usize>) -> Vec<String> {
        let numbers: Vec<usize> = numbers.collect();
        let batch = if self.kind == Kind::Stream { 1 } else { 20 };
        let command = |numbers: &[usize]| {
            let mut line = match (self.kind, self.has_ttl) {
                (Kind::String, _) => "SET KEY".into(),
                (Kind::List, _) => "RPUSH KEY".into(),
                (Kind::Set, _) => "SADD KEY".into(),
                (Kind::Zset, _) => "ZADD KEY".into(),
                (Kind::Hash, false) => "HSET KEY".into(),
                (Kind::Hash, true) => format!("HSETEX KEY EX 99999 FIELDS {}", numbers.len()),
                (Kind::Stream, _) => String::from("XADD KEY * field"),
            };
            for &number in numbers {
                line += &match self.kind {
                    Kind::Zset => format!(" {} {}", number * 7919 % 10_007, self.element(number)),
                    Kind::Hash => format!(" field{number} {}", self.element(number)),
                    _ => format!(" {}", self.element(number)),
                };
            }
            line
        };
        let expire = (self.has_ttl && self.kind != Kind::Hash).then(|| "EXPIRE KEY 99999".into());
        numbers.chunks(batch).map(command).chain(expire).collect()
    }

    /// The commands that replace the older half of the elements of `KEY`.
    fn churn(self) -> Vec<String> {
        let half = self.count.div_ceil(2);
        let each =
            |name: &dyn Fn(usize) -> String| (0..half).map(name).collect::<Vec<_>>().join(" ");
        let remove = match self.kind {
            Kind::String => "DEL KEY".into(),
            Kind::List => format!("LTRIM KEY {half} -1"),
            Kind::Set => format!("SREM KEY {}", each(&|number| self.element(number))),
            Kind::Zset => format!("ZREM KEY {}", each(&|number| self.element(number))),
            Kind::Hash => format!("HDEL KEY {}", each(&|number| format!("field{number}"))),
            Kind::Stream => format!("XTRIM KEY MAXLEN {}", self.count - half),
        };
        [vec![remove], self.add(self.count..self.count + half)].concat()
    }

    fn element(self, number: usize) -> String {
        let digits = number.to_string();
        "x".repeat(self.size - digits.len()) + &digits
    }

    /// A server's bytes per key, fresh and after churn. The first keys only warm it up.
    fn measure(self, program: &CommandLine) -> Result<[f64; 2]> {
        let keys = (BYTES / self.size).min(ELEMENTS).div_ceil(self.count).clamp(4, KEYS);
        let server = program.with("--hz 100").start()?;
        let (mut client, first, add) =
            (server.connect()?, keys.div_ceil(8), self.add(0..self.count));
        run_for_keys(&mut client, 0..first, &add)?;
        run_for_keys(&mut client, 0..first, &self.churn())?;
        let before = resident(&mut client)?;
        let measured = |commands: Vec<String>| {
            run_for_keys(&mut client, first..first + keys, &commands)?;
            anyhow::Ok((resident(&mut client)? - before) / keys as f64)
        };
        let [fresh, churned] = [add, self.churn()].map(measured);
        Ok([fresh?, churned?])
    }
}

/// Sends the commands for each key, which replaces `KEY` in them.
fn run_for_keys(client: &mut Connection, keys: Range<usize>, commands: &[String]) -> Result<()> {
    let lines = keys.flat_map(|number| {
        commands.iter().map(move |line| line.replacen("KEY", &format!("key:{number:012}"), 1))
    });
    send_all(client, lines)
}

fn resident(client: &mut Connection) -> Result<f64> {
    // The servers purge, and refresh their statistics, in the background.
    for _ in 0..2 {
        client.query("MEMORY PURGE")?;
        std::thread::sleep(Duration::from_millis(150));
    }
    Ok(client.info("allocator_resident")?.parse()?)
}

/// Prints each point whose name contains `--only`, and a summary.
pub(crate) fn run(options: &Options) -> Result<()> {
    let (programs, mut points) = (peers::with_redis_8(options)?, Point::all());
    points.retain(|point| point.name().contains(&options.only));
    ensure!(!points.is_empty(), "--only matches no point; an example is hash-ttl:10x100b");
    println!("{:22}  Holdfast    Valkey     Redis  ratio  after churn", "bytes per key");
    let mut ratios = Vec::new();
    for point in points {
        let bytes = in_parallel(&programs, |program| point.measure(program))?;
        let ratio = [0, 1].map(|at| bytes[0][at] / bytes[1][at].min(bytes[2][at]));
        let cells: String = bytes.iter().map(|[fresh, _]| format!("{fresh:10.0}")).collect();
        println!("{:22}{cells}{:7.2}{:13.2}", point.name(), ratio[0], ratio[1]);
        ratios.extend(ratio);
    }
    let mean = (ratios.iter().map(|ratio| ratio.ln()).sum::<f64>() / ratios.len() as f64).exp();
    let lost = ratios.iter().filter(|ratio| **ratio >= 1.005).count();
    println!("geometric mean {mean:.2}; {lost} of {} ratios are above 1.00", ratios.len());
    Ok(())
}
