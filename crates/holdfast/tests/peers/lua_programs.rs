//! Generated Lua 5.1 programs give the same results as on the `redis-server` in `PATH`.
//!
//! `LUA_PROGRAMS` sets their number for a longer run.

mod generator;

use crate::support::replication::start;
use generator::Generator;
use testkit::Program;
use testkit::client::escape;

/// Formats values as text. Holdfast words runtime errors differently, so only their occurrence is
/// compared.
const HARNESS: &str = include_str!("lua_programs/harness.lua");

#[test]
fn generated_programs_give_the_results_of_redis() {
    let count =
        std::env::var("LUA_PROGRAMS").map_or(5000, |count| count.parse().expect("a number"));
    let servers = [Program::Redis, Program::Holdfast].map(|program| start(program, &[]));
    let mut clients = servers.each_ref().map(|server| server.client());
    let (mut differences, mut completed) = (Vec::new(), 0);
    for seed in 0..count {
        let body = Generator::new(seed).program();
        let tail = b"\nend, 1, 'two', nil, 4.5))";
        let script = [HARNESS.as_bytes(), b"return report(pcall(function(...) ", &body, tail];
        let request: [&[u8]; 3] = [b"EVAL", &script.concat(), b"0"];
        let [theirs, ours] = clients.each_mut().map(|client| client.call(&request));
        completed += u64::from(theirs.starts_with("ok "));
        if theirs != ours {
            differences.push(format!("seed {seed}: {}\n  {theirs}\n  {ours}", escape(&body)));
        }
    }
    differences.sort_by_key(String::len);
    let shortest = differences[..differences.len().min(25)].join("\n");
    assert!(differences.is_empty(), "{} differ; Redis first:\n{shortest}", differences.len());
    assert!(completed > count / 2, "only {completed} programs ran to their end");
}
