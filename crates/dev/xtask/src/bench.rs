//! `cargo xtask bench`: compares Holdfast with Valkey and Redis, in interleaved rounds.
//!
//! The server under test runs on core 0 and the load generator on core 1. Servers are ranked by CPU
//! time per command, because with deep pipelines the generator limits the throughput.

mod backup;
mod batch;
mod cluster;
mod collections;
mod cpu;
mod deployed;
mod load;
mod lossless;
mod measure;
mod messages;
mod migration;
mod options;
mod peers;
mod proxies;
mod report;
mod scheduled_writer;
mod sweep;
mod tail_latency;
mod threads;
mod workloads;

pub(crate) use options::Options;

use std::fs::File;

use anyhow::{Context, Result};
use testkit::{Certificates, cores, measured};

/// Warns if the machine is busy: other processes use both cores and evict the CPU caches.
fn warn_if_busy() -> Result<()> {
    let load = cpu::machine_load()?;
    if load > 0.5 {
        eprintln!("the machine is busy (load {load:.1}): results will be inflated and noisy");
    }
    Ok(())
}

/// Waits for any other benchmark on this machine to end: both would use the same two cores.
fn lock_benchmark() -> Result<File> {
    let path = std::env::temp_dir().join("holdfast-bench.lock");
    let file = File::create(&path).with_context(|| path.display().to_string())?;
    if file.try_lock().is_err() {
        eprintln!("waiting for another benchmark to end");
        file.lock()?;
    }
    Ok(file)
}

/// Runs the variant of the benchmark that the options ask for.
pub(crate) fn run(options: &Options) -> Result<()> {
    cores::check()?;
    let _turn = lock_benchmark()?;
    warn_if_busy()?;
    match &options.instead {
        instead if instead.workloads => workloads::run(options),
        instead if instead.sweep => sweep::run(options),
        instead if instead.deployed => deployed::run(options),
        instead if instead.migration => migration::run(options),
        instead if instead.backup => backup::run(options),
        instead if instead.messages => messages::run(options),
        instead if instead.memory => collections::memory(options),
        instead if instead.collections => collections::run(options),
        _ => run_cases(options),
    }
}

/// Runs a variant that sends requests in the shape of the options.
fn run_cases(options: &Options) -> Result<()> {
    let cases = options.cases()?;
    if let Some(threads) = options.instead.threads {
        return threads::run(options, &cases, threads);
    }
    if options.instead.cluster {
        return cluster::run(options, &cases);
    }
    if options.instead.proxies {
        return proxies::run(options, &cases);
    }
    if options.instead.lossless {
        return lossless::run(options, &cases);
    }
    let mut programs = peers::programs(options)?;
    let certificates = options.shape.tls.then(Certificates::shared);
    if let Some(certificates) = &certificates {
        for program in &mut programs {
            peers::require_tls(program, certificates);
        }
    }
    let mut servers = measured::start_all(&programs)?;
    let metrics = measure::rounds(&options.shape, &cases, &mut servers)?;
    report::print(options, &cases, &metrics)?;
    if options.gate { report::gate(options, &cases, &metrics) } else { Ok(()) }
}
