//! `--sweep`: the memory of each type over many sizes, compared with Valkey 9.1 and Redis 8.8.
//!
//! The measure is the growth of `allocator_resident` after MEMORY PURGE. Unlike the RSS, it does
//! not move in steps of huge pages, so small datasets suffice. It includes fragmentation.

use super::options::Options;
use super::peers;
use anyhow::{Result, ensure};
use std::ops::Range;
use std::time::Duration;
use testkit::Program;
use testkit::connection::Connection;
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

    /// The commands that add some of a key's elements.
    fn add(self, numbers: Range<usize>) -> Vec<Vec<String>> {
        let numbers: Vec<usize> = numbers.collect();
        let batch = if self.kind == Kind::Stream { 1 } else { 20 };
        let command = |numbers: &[usize]| {
            let mut line = match (self.kind, self.has_ttl) {
                (Kind::String, _) => "SET".into(),
                (Kind::List, _) => "RPUSH".into(),
                (Kind::Set, _) => "SADD".into(),
                (Kind::Zset, _) => "ZADD".into(),
                (Kind::Hash, false) => "HSET".into(),
                (Kind::Hash, true) => format!("HSETEX EX 99999 FIELDS {}", numbers.len()),
                (Kind::Stream, _) => String::from("XADD * field"),
            };
            for &number in numbers {
                line += &match self.kind {
                    Kind::Zset => format!(" {} {}", number * 7919 % 10_007, self.element(number)),
                    Kind::Hash => format!(" field{number} {}", self.element(number)),
                    _ => format!(" {}", self.element(number)),
                };
            }
            words(&line)
        };
        let expire = (self.has_ttl && self.kind != Kind::Hash).then(|| words("EXPIRE 99999"));
        numbers.chunks(batch).map(command).chain(expire).collect()
    }

    /// The commands that replace the older half of a key's elements.
    fn churn(self) -> Vec<Vec<String>> {
        let half = self.count.div_ceil(2);
        let each =
            |name: &dyn Fn(usize) -> String| (0..half).map(name).collect::<Vec<_>>().join(" ");
        let remove = match self.kind {
            Kind::String => "DEL".into(),
            Kind::List => format!("LTRIM {half} -1"),
            Kind::Set => format!("SREM {}", each(&|number| self.element(number))),
            Kind::Zset => format!("ZREM {}", each(&|number| self.element(number))),
            Kind::Hash => format!("HDEL {}", each(&|number| format!("field{number}"))),
            Kind::Stream => format!("XTRIM MAXLEN {}", self.count - half),
        };
        [vec![words(&remove)], self.add(self.count..self.count + half)].concat()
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
        let measured = |commands: Vec<Vec<String>>| {
            run_for_keys(&mut client, first..first + keys, &commands)?;
            anyhow::Ok((resident(&mut client)? - before) / keys as f64)
        };
        let [fresh, churned] = [add, self.churn()].map(measured);
        Ok([fresh?, churned?])
    }
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(String::from).collect()
}

/// Sends the commands for each key, which becomes their first argument.
fn run_for_keys(
    client: &mut Connection,
    keys: Range<usize>,
    commands: &[Vec<String>],
) -> Result<()> {
    let bulk = |word: &String| format!("${}\r\n{word}\r\n", word.len());
    let encode = |words: &Vec<String>| {
        let head = format!("*{}\r\n{}$16\r\n", words.len() + 1, bulk(&words[0]));
        (head, words[1..].iter().map(bulk).collect::<String>())
    };
    let (encoded, mut batch, mut count) =
        (commands.iter().map(encode).collect::<Vec<_>>(), Vec::new(), 0);
    for number in keys.clone() {
        let key = format!("key:{number:012}\r\n");
        for (index, (head, tail)) in encoded.iter().enumerate() {
            [head, &key, tail].iter().for_each(|part| batch.extend_from_slice(part.as_bytes()));
            count += 1;
            if batch.len() < 32 << 10 && (number + 1, index + 1) != (keys.end, encoded.len()) {
                continue;
            }
            client.write_bytes(&std::mem::take(&mut batch))?;
            for _ in 0..std::mem::take(&mut count) {
                let reply = client.raw_reply()?.unwrap_or(b"-the connection was closed");
                ensure!(reply[0] != b'-', "a command failed: {}", reply.escape_ascii());
            }
        }
    }
    Ok(())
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
    let redis = CommandLine::server(Program::Redis88, Program::Redis88.locate()?);
    let programs = [peers::ours(options)?, peers::any_valkey(options)?, redis];
    let only = options.only.as_deref().unwrap_or_default();
    let points: Vec<_> = Point::all().into_iter().filter(|it| it.name().contains(only)).collect();
    ensure!(!points.is_empty(), "--only matches no point; an example is hash-ttl:10x100b");
    println!("{:22}  Holdfast    Valkey     Redis  ratio  after churn", "bytes per key");
    let mut ratios = Vec::new();
    for point in points {
        let [ours, valkey, redis] = std::thread::scope(|scope| {
            let threads = programs.each_ref().map(|it| scope.spawn(|| point.measure(it)));
            threads.map(|thread| thread.join().expect("a measurement does not panic"))
        });
        let bytes = [ours?, valkey?, redis?];
        let ratio = [0, 1].map(|at| bytes[0][at] / bytes[1][at].min(bytes[2][at]));
        let cells = bytes.map(|[fresh, _]| format!("{fresh:10.0}")).concat();
        println!("{:22}{cells}{:7.2}{:13.2}", point.name(), ratio[0], ratio[1]);
        ratios.extend(ratio);
    }
    let mean = (ratios.iter().map(|ratio| ratio.ln()).sum::<f64>() / ratios.len() as f64).exp();
    let lost = ratios.iter().filter(|ratio| **ratio >= 1.005).count();
    println!("geometric mean {mean:.2}; {lost} of {} ratios are above 1.00", ratios.len());
    Ok(())
}
