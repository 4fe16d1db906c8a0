//! `holdfast bench` against Holdfast and Redis, with redis-benchmark's tests.

use crate::support::bench::good;
use testkit::Program;

/// What redis-benchmark calls its tests.
const TITLES: [&str; 20] = [
    "PING_INLINE",
    "PING_MBULK",
    "SET",
    "GET",
    "INCR",
    "LPUSH",
    "RPUSH",
    "LPOP",
    "RPOP",
    "SADD",
    "HSET",
    "SPOP",
    "ZADD",
    "ZPOPMIN",
    "LPUSH (needed to benchmark LRANGE)",
    "LRANGE_100 (first 100 elements)",
    "LRANGE_300 (first 300 elements)",
    "LRANGE_500 (first 500 elements)",
    "LRANGE_600 (first 600 elements)",
    "MSET (10 keys)",
];
/// Commands that one test each sends.
const ONCE: &str = "set get incr rpush lpop rpop sadd hset spop zadd zpopmin mset";

#[test]
fn every_benchmark_sends_its_commands() {
    for program in [Program::Holdfast, Program::Redis] {
        let server = program.start();
        let mut client = server.client();
        for arguments in [&[][..], &["-P", "16"], &["-3"], &["--threads", "2"]] {
            client.line("CONFIG RESETSTAT");
            let printed = good(&server, &[&["-q"], arguments].concat());
            let lines: Vec<&str> = printed.lines().collect();
            assert_eq!(lines.len(), TITLES.len(), "{printed}");
            for (line, test) in lines.iter().zip(TITLES) {
                let metrics = line.strip_prefix(&format!("{test}: ")).expect(test);
                let (rate, p50) =
                    metrics.split_once(" requests per second, p50=").expect("the classic form");
                assert!(rate.parse::<f64>().expect("a rate") > 100.0, "{line}");
                let p50 = p50.strip_suffix(" msec").expect("a unit");
                assert!(p50.parse::<f64>().expect("a latency") > 0.0, "{line}");
            }
            let calls = client.call(&["INFO", "commandstats"]);
            for (commands, times) in [(ONCE, 2000), ("lpush", 4000), ("lrange", 8000)] {
                for command in commands.split(' ') {
                    let start = format!("cmdstat_{command}:calls={times},");
                    assert!(calls.contains(&start), "{program:?} {arguments:?}: {calls}");
                }
            }
        }
    }
}
