//! `--collections`: CPU time per command on collections, bitmaps, HyperLogLogs and a script.
//! `--memory`: the memory usage of strings and collections.
//!
//! Replies vary in length, so the generator counts complete replies. Requests are encoded in
//! advance, so that the server waits as little as possible.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::load::{REPLY_TIMEOUT, transferred};
use super::options::Options;
use super::{batch, cpu, measure, peers, report};
use testkit::client::request;
use testkit::connection::Connection;
use testkit::measured::{connect, median};
use testkit::{Server, measured};
use wire::reply_scanner::ReplyScanner;

/// Commands in a pipeline.
const DEPTH: usize = 16;
/// The maximum CPU time, as a fraction of Valkey's.
const CPU_TARGET: f64 = 0.8;
/// The same for streams, bit fields, PFADD, GEOSEARCH and HEXPIRE.
const STRICT_TARGET: f64 = 0.75;
/// The same for commands in which both servers do much the same work, such as vector loops.
const PARITY: f64 = 1.0;
/// The maximum memory usage, as a fraction of Valkey's.
const MEMORY_TARGET: f64 = 0.95;
/// A collection of many elements.
const MILLION: u64 = 1_000_000;

/// A command to measure. In its arguments, `#` is a random twelve-digit number below `draw`, and
/// `@` is a counter. `%` is a random number without leading zeros, and `PREFIX_N` is the prefix
/// padded to N bytes. Commands separated by `;` alternate.
struct Case {
    name: &'static str,
    words: &'static str,
    draw: u64,
    /// Commands in a round.
    requests: u64,
    /// Setup commands for each round, with their repeat counts.
    before: &'static [(&'static str, u64)],
    /// The maximum CPU time, as a fraction of Valkey's.
    target: f64,
    /// Redis 7.0 has the command.
    in_redis: bool,
}

const fn case(name: &'static str, words: &'static str, draw: u64, requests: u64) -> Case {
    Case { name, words, draw, requests, before: &[], target: CPU_TARGET, in_redis: true }
}

impl Case {
    const fn after(mut self, before: &'static [(&'static str, u64)]) -> Self {
        self.before = before;
        self
    }

    const fn target(mut self, target: f64) -> Self {
        self.target = target;
        self
    }

    const fn not_in_redis(mut self) -> Self {
        self.in_redis = false;
        self
    }
}

const CASES: [Case; 46] = [
    case("lpush", "LPUSH l xxx", 1, 300_000).after(&[("DEL l", 1)]),
    case("rpush", "RPUSH l xxx", 1, 300_000).after(&[("DEL l", 1)]),
    case("lpop", "LPOP l", 1, 300_000).after(&[("DEL l", 1), ("RPUSH l xxx", 320_000)]),
    case("rpop", "RPOP l", 1, 300_000).after(&[("DEL l", 1), ("RPUSH l xxx", 320_000)]),
    case("sadd", "SADD s element:#", 100_000, 300_000),
    case("sismember", "SISMEMBER s element:#", 100_000, 300_000),
    case("spop", "SPOP t", 1, 200_000).after(&[("DEL t", 1), ("SADD t element:@", 220_000)]),
    case("hset", "HSET h element:# xxx", 100_000, 300_000),
    case("hget", "HGET h element:#", 100_000, 300_000),
    case("zadd", "ZADD z # element:#", 100_000, 300_000),
    case("zpopmin", "ZPOPMIN y", 1, 200_000)
        .after(&[("DEL y", 1), ("ZADD y # element:@", 220_000)]),
    case("zrange-10", "ZRANGE z 0 9", 1, 150_000),
    case("lrange-100", "LRANGE r 0 99", 1, 50_000).after(&[("DEL r", 1), ("RPUSH r xxx", 1000)]),
    case("lrange-600", "LRANGE r 0 599", 1, 10_000).after(&[("DEL r", 1), ("RPUSH r xxx", 1000)]),
    case(
        "mset-10",
        "MSET key:# xxx key:# xxx key:# xxx key:# xxx key:# xxx key:# xxx key:# xxx key:# xxx \
         key:# xxx key:# xxx",
        100_000,
        50_000,
    ),
    case("zunionstore", "ZUNIONSTORE u 2 u1 u2", 1, 5000)
        .after(&[("DEL u1 u2", 1), ("ZADD u1 % a:@ ; ZADD u2 % b:@", 600)])
        .target(PARITY),
    case("zscan", "ZSCAN small 0", 1, 30_000)
        .after(&[("ZADD small 0.% element:@", 100)])
        .target(PARITY),
    case("hexpire-50", EXPIRE_50, 10_000, 30_000)
        .after(&[(SET_50, 10_000)])
        .target(PARITY)
        .not_in_redis(),
    case("config", "CONFIG SET timeout 0 ; CONFIG GET timeout", 1, 50_000).target(PARITY),
    case(
        "hsetex-8",
        "HSETEX ttl:# EX 9999 FIELDS 8 a 1 b 1 c 1 d 1 e 1 f 1 g 1 h 1",
        100_000,
        100_000,
    )
    .not_in_redis(),
    case("httl-8", "HTTL ttl:# FIELDS 8 a b c d e f g h", 100_000, 100_000).not_in_redis(),
    case("hset-new", "HSET new a v_100 b v_100 c v_100 d v_100 e v_100 ; DEL new", 1, 100_000),
    case("sadd-new", "SADD new % % % % % % % % % % % % % % % % ; DEL new", MILLION, 100_000),
    case(
        "zadd-new",
        "ZADD new 0.% a 0.% b 0.% c 0.% d 0.% e 0.% f 0.% g ; DEL new",
        MILLION,
        100_000,
    ),
    case("zrangestore", "ZRANGESTORE u Z 0 1000", 1, 2000),
    case("zincrby-ties", "ZINCRBY ties 1 element:#", 100_000, 200_000)
        .after(&[("ZADD ties 0 element:@", 100_000)])
        .target(PARITY),
    case("info", "INFO everything", 1, 10_000).target(PARITY),
    case("client-kill", "CLIENT KILL ADDR 192.0.2.1:1", 1, 50_000).target(PARITY),
    // A script of three commands, known by its digest.
    case(
        "evalsha",
        "EVALSHA 84c0bb3fef5c2818ae572040f39ab8483ed68c81 1 key:# xxx",
        100_000,
        200_000,
    )
    .after(&[(SCRIPT, 1)]),
    case("stream-xadd", "XADD x * sensor 1234 value reading:#", MILLION, 300_000)
        .after(&[("DEL x", 1)])
        .target(STRICT_TARGET),
    case(
        "stream-xadd-capped",
        "XADD c MAXLEN ~ 10000 * sensor 1234 value reading:#",
        MILLION,
        300_000,
    )
    .target(STRICT_TARGET),
    // The group is ahead by more than all pipelines hold: each XACK finds its entry pending.
    case(
        "stream-read-ack",
        "XREADGROUP GROUP g c:# COUNT 1 STREAMS q > ; XACK q g 1-1@",
        10,
        200_000,
    )
    .after(&[
        ("DEL q", 1),
        ("XGROUP CREATE q g 0 MKSTREAM", 1),
        ("XSETID q 1-999999999999", 1),
        ("XADD q 1-* sensor 1234 value reading:#", 120_000),
        ("XREADGROUP GROUP g first COUNT 1 STREAMS q >", 5000),
    ])
    .target(STRICT_TARGET),
    case("hset-1m", "HSET H element:# yyy", MILLION, 300_000),
    case("hget-1m", "HGET H element:#", MILLION, 300_000),
    case("zadd-1m", "ZADD Z # element:#", MILLION, 300_000),
    case("zscore-1m", "ZSCORE Z element:#", MILLION, 300_000),
    case("zrank-1m", "ZRANK Z element:#", MILLION, 200_000),
    case("setbit", "SETBIT bits % 1 ; SETBIT bits % 0", 8 * MILLION, 300_000).target(STRICT_TARGET),
    case("bitfield", "BITFIELD fields INCRBY u16 % 1", 8 * MILLION, 300_000).target(STRICT_TARGET),
    case("bitcount-1mb", "BITCOUNT count", 1, 4000)
        .after(&[("SETBIT count 8388607 1", 1), ("SETBIT count % 1", 10_000)])
        .target(PARITY),
    case("pfadd-dense", "PFADD dense element:@", 1, 300_000).target(STRICT_TARGET),
    // Each key gets some 300 elements.
    case("pfadd-sparse", "PFADD sparse:# element:@", 1000, 300_000)
        .after(&[("DEL sparse:@", 1000)])
        .target(STRICT_TARGET),
    case("pfmerge", "PFMERGE merged p1 p2 p3", 1, 20_000)
        .after(&[("PFADD p1 a:# ; PFADD p2 b:# ; PFADD p3 c:#", 60_000)])
        .target(PARITY),
    case("pfcount", "PFCOUNT p1 p2 p3", 1, 20_000)
        .after(&[("PFADD p1 a:# ; PFADD p2 b:# ; PFADD p3 c:#", 60_000)])
        .target(PARITY),
    // Some 30 of the 100,000 members are inside.
    case(
        "geosearch",
        "GEOSEARCH places FROMLONLAT 13.% 38.% BYRADIUS 1 km ASC COUNT 10",
        MILLION,
        50_000,
    )
    .after(&[("GEOADD places 13.% 38.% place:@", 100_000)])
    .target(STRICT_TARGET),
    case("hexpire", "HEXPIRE e 3600 FIELDS 1 element:#", 100_000, 300_000)
        .after(&[("HSET e element:@ xxx", 100_000)])
        .target(STRICT_TARGET)
        .not_in_redis(),
];

const SET_50: &str = "\
    HSET fields:@ a 1 b 1 c 1 d 1 e 1 f 1 g 1 h 1 i 1 j 1 k 1 l 1 m 1 n 1 o 1 p 1 q \
    1 r 1 s 1 t 1 u 1 v 1 w 1 x 1 y 1 z 1 A 1 B 1 C 1 D 1 E 1 F 1 G 1 H 1 I 1 J 1 K \
    1 L 1 M 1 N 1 O 1 P 1 Q 1 R 1 S 1 T 1 U 1 V 1 W 1 X 1";
const EXPIRE_50: &str = "\
    HEXPIRE fields:# 9999 FIELDS 50 a b c d e f g h i j k l m n o p q r s t u v w x \
    y z A B C D E F G H I J K L M N O P Q R S T U V W X";

/// The script has no spaces, because spaces separate arguments.
const SCRIPT: &str = "SCRIPT LOAD redis.call('get',KEYS[1])redis.call('set',KEYS[1],ARGV[1])\
                      return(redis.call('expire',KEYS[1],100))";

/// What is loaded once, for the cases that need a large value.
const LOADED: [(&str, u64); 3] = [
    ("HSET H element:@ xxx", MILLION),
    ("ZADD Z # element:@", MILLION),
    ("SADD s element:@", 100_000),
];

/// Connections with equal pipelines.
struct Links {
    links: Vec<Link>,
    /// The state of the random numbers.
    random: u64,
    count: u64,
}

impl Links {
    fn connect(port: u16, connections: usize) -> Result<Self> {
        let links = (0..connections).map(|_| Link::connect(port)).collect::<Result<_>>()?;
        Ok(Links { links, random: 1, count: 0 })
    }

    /// Replaces the placeholder in an argument of a [`Case`].
    fn expand(&mut self, word: &str, draw: u64) -> String {
        if word.contains('#') {
            word.replace('#', &format!("{:012}", batch::below(&mut self.random, draw)))
        } else if word.contains('%') {
            word.replace('%', &batch::below(&mut self.random, draw).to_string())
        } else if word.contains('@') {
            self.count += 1;
            word.replace('@', &format!("{:012}", self.count - 1))
        } else if let Some((prefix, len)) = word.split_once('_')
            && let Ok(len) = len.parse()
        {
            format!("{prefix:x<len$}")
        } else {
            word.to_string()
        }
    }

    /// Encodes pipelines with `requests` commands in total.
    fn prepare(&mut self, words: &str, draw: u64, requests: u64) -> Vec<Pipeline> {
        let mut pipelines = Vec::new();
        for first in (0..requests as usize).step_by(DEPTH) {
            let (depth, mut bytes) = (DEPTH.min(requests as usize - first), Vec::new());
            for command in words.split(';').cycle().take(depth) {
                let arguments = command.split_whitespace().map(|word| self.expand(word, draw));
                bytes.extend(request(&Vec::from_iter(arguments)));
            }
            pipelines.push(Pipeline { bytes, depth });
        }
        pipelines
    }

    /// Sends commands and awaits the replies.
    fn run(&mut self, words: &str, draw: u64, requests: u64) -> Result<()> {
        /// The number of requests that are encoded at a time.
        const CHUNK: u64 = 400_000;
        for first in (0..requests).step_by(CHUNK as usize) {
            let pipelines = self.prepare(words, draw, CHUNK.min(requests - first));
            self.send(&pipelines).with_context(|| words.to_string())?;
        }
        Ok(())
    }

    /// Sends pipelines over all connections, with one in flight on each. It does no other work: an
    /// idle server would sleep, and the wakeups would add to its CPU time.
    fn send(&mut self, pipelines: &[Pipeline]) -> Result<()> {
        let (mut unsent, mut left, mut since) = (pipelines.iter(), pipelines.len(), Instant::now());
        while left > 0 {
            for link in &mut self.links {
                if link.wanted > 0 && link.read()? {
                    (left, since) = (left - 1, Instant::now());
                }
                if link.wanted == 0
                    && let Some(pipeline) = unsent.next()
                {
                    link.begin(pipeline)?;
                }
            }
            ensure!(since.elapsed() <= REPLY_TIMEOUT, "no reply in {REPLY_TIMEOUT:?}");
        }
        Ok(())
    }
}

/// A connection and the replies received so far for its pipeline.
struct Link {
    stream: TcpStream,
    wanted: usize,
    buffer: Vec<u8>,
    have: usize,
    /// Up to where replies have been counted.
    at: usize,
}

impl Link {
    fn connect(port: u16) -> Result<Self> {
        let stream = connect(port)?;
        stream.set_nonblocking(true)?;
        Ok(Link { stream, wanted: 0, buffer: vec![0; 256 << 10], have: 0, at: 0 })
    }

    fn begin(&mut self, pipeline: &Pipeline) -> Result<()> {
        (self.wanted, self.have, self.at) = (pipeline.depth, 0, 0);
        let mut bytes = pipeline.bytes.as_slice();
        while !bytes.is_empty() {
            bytes = &bytes[transferred(self.stream.write(bytes))?.unwrap_or(0)..];
        }
        Ok(())
    }

    /// Whether the last reply has come.
    fn read(&mut self) -> Result<bool> {
        if self.have == self.buffer.len() {
            self.buffer.copy_within(self.at..self.have, 0);
            (self.have, self.at) = (self.have - self.at, 0);
        }
        let Some(count) = transferred(self.stream.read(&mut self.buffer[self.have..]))? else {
            return Ok(false);
        };
        self.have += count;
        while self.wanted > 0 {
            let unread = &self.buffer[self.at..self.have];
            let found = ReplyScanner::default().find(unread).ok().context("a reply is not RESP")?;
            let Some(len) = found else { break };
            ensure!(unread[0] != b'-', "{}", unread[..len].escape_ascii());
            self.at += len;
            self.wanted -= 1;
        }
        Ok(self.wanted == 0)
    }
}

/// A connection's next commands.
struct Pipeline {
    bytes: Vec<u8>,
    depth: usize,
}

/// Rounds of all cases on all servers.
pub(crate) fn run(options: &Options) -> Result<()> {
    let programs = peers::programs(options)?;
    let cases: Vec<&Case> = CASES.iter().filter(|case| case.name.contains(&options.only)).collect();
    let servers = measured::start_all(&programs)?;
    let mut links = Vec::new();
    for server in &servers {
        let mut one = Links::connect(server.port, options.shape.connections)?;
        for (words, count) in LOADED {
            one.count = 0;
            one.run(words, MILLION, count)?;
        }
        links.push(one);
    }
    let mut samples = vec![vec![Vec::new(); servers.len()]; cases.len()];
    for round in 0..options.shape.rounds {
        eprintln!("round {} of {}", round + 1, options.shape.rounds);
        for (case, samples) in cases.iter().zip(&mut samples) {
            for ((server, links), samples) in servers.iter().zip(&mut links).zip(samples) {
                if case.in_redis || server.name != "redis" {
                    samples.push(sample(case, server, links)?);
                }
            }
        }
    }
    let mut rows = vec![["case", "server", "CPU µs", "to valkey"].map(str::to_string).to_vec()];
    let mut missed = Vec::new();
    for (case, samples) in cases.iter().zip(samples) {
        let measured = servers.iter().zip(samples).filter(|(_, samples)| !samples.is_empty());
        let times = Vec::from_iter(measured.map(|(server, all)| (server, vec![median(all)])));
        if add_rows(&mut rows, case.name, &times, 3) > Some(case.target) {
            missed.push(case.name.to_string());
        }
    }
    report::table(&rows);
    report::check_targets(options, &missed)
}

/// Adds a row with each server's results, of which the last is compared with Valkey's. Returns the
/// ratio of Holdfast, the first server.
fn add_rows(
    rows: &mut Vec<Vec<String>>,
    name: &str,
    results: &[(&Server, Vec<f64>)],
    decimals: usize,
) -> Option<f64> {
    let valkey = results.iter().find(|(server, _)| server.name == "valkey");
    let ratio = |values: &[f64]| Some(values.last()? / valkey?.1.last()?);
    for (server, values) in results {
        let mut row = vec![name.to_string(), server.name.clone()];
        row.extend(values.iter().map(|value| format!("{value:.decimals$}")));
        row.push(ratio(values).map_or("-".into(), |ratio| format!("{ratio:.2}")));
        rows.push(row);
    }
    ratio(&results[0].1)
}

fn sample(case: &Case, server: &Server, links: &mut Links) -> Result<f64> {
    for (words, count) in case.before {
        links.count = 0;
        links.run(words, MILLION, *count)?;
    }
    links.run(case.words, case.draw, case.requests / 20)?;
    let pipelines = links.prepare(case.words, case.draw, case.requests);
    let before = cpu::used_by(server.pid())?;
    links.send(&pipelines).with_context(|| case.name.to_string())?;
    let used = measure::settled(server.pid())?.saturating_sub(before);
    Ok(used.as_secs_f64() * 1e6 / case.requests as f64)
}

/// The dataset that Redis 7.0 cannot hold.
const TTLS: &str = "hashes of 5 with TTLs";

/// The datasets of `--memory`: name, command and repeat count.
const FILLS: [(&str, &str, u64); 15] = [
    ("strings of 32 bytes", "SET key:@ _32", MILLION),
    ("hashes of 5", "HSET hash:@ name alice age 30 city paris role admin score 17", MILLION),
    ("lists of 10", "RPUSH list:@ a1 b2 c3 d4 e5 f6 g7 h8 i9 j10", MILLION),
    ("zsets of 5", "ZADD zset:@ 1 one 2 two 3 three 4 four 5 five", MILLION),
    ("sets of 5", "SADD set:@ red green blue white black", MILLION),
    ("long: strings with a TTL", "SET string:@ _100 EX 9999", MILLION / 2),
    ("long: hashes of 1", "HSET hash:@ a _100", MILLION / 2),
    ("long: hashes of 5", "HSET hash:@ a _100 b _100 c _100 d _100 e _100", MILLION / 2),
    ("long: sets of 3", "SADD set:@ a_80 b_80 c_80", MILLION / 2),
    ("long: zsets of 3", "ZADD zset:@ 1 a_80 2 b_80 3 c_80", MILLION / 2),
    (TTLS, "HSETEX hash:@ EX 9999 FIELDS 5 a _10 b _10 c _10 d _10 e _10", MILLION / 2),
    ("a hash of 1 M", "HSET hash element:@ value:@", MILLION),
    ("a zset of 1 M", "ZADD zset # element:@", MILLION),
    ("streams of 1", "XADD stream:@ * sensor 1234 value reading:#", MILLION),
    ("a stream of 5 M", "XADD stream * sensor 1234 value reading:#", 5 * MILLION),
];

/// Prints the bytes per key or element, as RSS and as `used_memory`.
pub(crate) fn memory(options: &Options) -> Result<()> {
    let programs = peers::programs(options)?;
    let head = ["filled with", "server", "RSS B", "used B", "to valkey"];
    let mut rows = vec![head.map(str::to_string).to_vec()];
    let mut missed = Vec::new();
    for (name, words, count) in FILLS.into_iter().filter(|fill| fill.0.contains(&options.only)) {
        let servers = measured::start_all(&programs)?;
        let mut metrics = Vec::new();
        for server in servers.iter().filter(|server| name != TTLS || server.name != "redis") {
            let mut links = Links::connect(server.port, options.shape.connections)?;
            links.run("SET warm up", 1, 1)?;
            let before = used(server)?;
            links.run(words, MILLION, count)?;
            let after = used(server)?;
            let each = |at: usize| (after[at] - before[at]) as f64 / count as f64;
            metrics.push((server, vec![each(0), each(1)]));
        }
        if add_rows(&mut rows, name, &metrics, 1) > Some(MEMORY_TARGET) {
            missed.push(name.to_string());
        }
    }
    report::table(&rows);
    report::check_targets(options, &missed)
}

/// Resident bytes, and `used_memory`.
fn used(server: &Server) -> Result<[i64; 2]> {
    let resident = server.resident() as i64;
    // Holdfast reports the memory of its other threads with a short delay.
    std::thread::sleep(Duration::from_millis(300));
    let used = Connection::open(server.port)?.info_in("memory", "used_memory")?;
    Ok([resident, used.context("no used_memory")?.parse()?])
}
