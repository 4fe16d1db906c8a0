//! `--commands`: the CPU time and the peak memory of every data command, on keys of three sizes,
//! compared with the better of Valkey 9.1 and Redis 8.8.
//!
//! A command whose time grows faster than its peers' shows as a ratio that rises with the size.

mod calls;
mod datasets;

use super::options::Options;
use super::{measure, peers, report};
use anyhow::{Context, Result, ensure};
use calls::{Call, Random};
use std::time::{Duration, Instant};
use testkit::{Server, measured};

/// The elements of a key.
const SIZES: [u64; 3] = [10, 10_000, 100_000];
/// The most CPU time, as a multiple of the better peer's.
const TARGET: f64 = 1.1;
/// A call that can be repeated is repeated for at least this long.
const SAMPLE_TIME: Duration = Duration::from_millis(8);
/// A call that uses up its keys gets new ones, with this many elements in all calls of a sample.
const FRESH_ELEMENTS: u64 = 20_000;

/// What one call costs on one server.
#[derive(Clone, Copy)]
struct Cost {
    micros: f64,
    /// The growth of the resident memory at its peak.
    mebibytes: u64,
}

/// Prints each call that contains `--only`, and a summary.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut calls = calls::all();
    calls.retain(|call| call.text().to_lowercase().contains(&options.only.to_lowercase()));
    ensure!(!calls.is_empty(), "--only matches no call; an example is zrange");
    let servers = measured::start_all(&peers::with_redis_8(options)?)?;
    for server in &servers {
        datasets::load_scripts(&mut server.connect()?)?;
    }
    let head = ["call", "µs at 10", "ratio", "at 10,000", "ratio", "at 100,000", "ratio"];
    let head = head.into_iter().chain(["peak MiB", "peer"]);
    let (mut table, mut missed) = (vec![Vec::from_iter(head.map(String::from))], Vec::new());
    let mut all_ratios = Vec::new();
    for call in &calls {
        eprintln!("measuring {}", call.text());
        let (row, ratios) = compare(call, &servers, options.shape.rounds)?;
        missed.extend(ratios.iter().any(|ratio| *ratio > TARGET).then(|| call.text().to_string()));
        all_ratios.extend(ratios);
        table.push(row);
    }
    report::table(&table);
    let count = all_ratios.len();
    let mean = (all_ratios.iter().map(|ratio| ratio.ln()).sum::<f64>() / count as f64).exp();
    let above = all_ratios.iter().filter(|ratio| **ratio > TARGET).count();
    println!("geometric mean {mean:.2}; {above} of {count} ratios are above {TARGET}");
    report::check_targets(options, &missed)
}

/// Returns the call's row of the table, and its ratios.
fn compare(call: &Call, servers: &[Server], rounds: usize) -> Result<(Vec<String>, Vec<f64>)> {
    let (mut row, mut ratios) = (vec![call.text().to_string()], Vec::new());
    let sizes = if call.depends_on_size() { &SIZES[..] } else { &SIZES[..1] };
    for &size in sizes {
        let measure = |server| cost(call, size, server, rounds);
        let ours = measure(&servers[0]).with_context(|| call.text().to_string())?;
        // A peer rejects the commands that it does not have.
        let peers = Vec::from_iter(servers[1..].iter().filter_map(|peer| measure(peer).ok()));
        let best = peers.iter().map(|peer| peer.micros).min_by(f64::total_cmp);
        let ratio = best.map(|best| ours.micros / best);
        row.push(format!("{:.2}", ours.micros));
        row.push(ratio.map_or("-".into(), |ratio| format!("{ratio:.2}")));
        ratios.extend(ratio);
        if Some(&size) == SIZES.last() {
            let least = peers.iter().map(|peer| peer.mebibytes).min();
            row.push(ours.mebibytes.to_string());
            row.push(least.map_or("-".into(), |least| least.to_string()));
        }
    }
    Ok((row, ratios))
}

/// The fastest of the rounds, because other work on the machine can only add time.
fn cost(call: &Call, size: u64, server: &Server, rounds: usize) -> Result<Cost> {
    let (mut client, mut random) = (server.connect()?, Random::new(size));
    let instances = if call.uses_up_keys() { FRESH_ELEMENTS.div_ceil(size) } else { 1 };
    let mut dump = datasets::load(&mut client, call, size, instances)?;
    let resident = server.reset_peak_memory()?;
    // A single call shows the memory of the command, without that of a pipeline's replies.
    measure::send_encoded(&mut client, call.requests(0, size, &dump, &mut random))?;
    let mebibytes = server.peak_mebibytes().saturating_sub(resident);
    let (mut count, mut micros, mut samples) = (instances, f64::MAX, 0);
    while samples < rounds {
        if call.uses_up_keys() {
            dump = datasets::load(&mut client, call, size, instances)?;
        }
        let each = |number| call.requests(number % instances, size, &dump, &mut random);
        let requests = Vec::from_iter((0..count).flat_map(each));
        let (before, start) = (measure::settled(server.pid())?, Instant::now());
        measure::send_encoded(&mut client, &requests)?;
        if !call.uses_up_keys() && samples == 0 && start.elapsed() < SAMPLE_TIME {
            count *= 4;
            continue;
        }
        let used = measure::settled(server.pid())?.saturating_sub(before);
        micros = micros.min(used.as_secs_f64() * 1e6 / count as f64);
        samples += 1;
    }
    Ok(Cost { micros, mebibytes })
}
