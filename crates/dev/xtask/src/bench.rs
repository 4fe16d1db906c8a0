//! `cargo xtask bench`: compares Holdfast with Valkey and Redis, in interleaved rounds.
//!
//! The server under test runs on core 0 and the load generator on core 1. Servers are ranked by CPU
//! time per command, because with deep pipelines the generator limits the throughput.

mod backup;
mod batch;
mod cluster;
mod collections;
mod commands;
mod cpu;
mod deployed;
mod load;
mod lossless;
mod measure;
mod messages;
mod migration;
mod modules;
mod options;
mod overload;
mod peers;
mod proxies;
mod release;
mod replica_set;
mod replica_work;
mod report;
mod scheduled_writer;
mod sweep;
mod tail_latency;
mod threads;
mod workloads;

pub(crate) use options::Options;

use options::Instead;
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
        Instead { workloads: true, .. } => workloads::run(options),
        Instead { release: Some(release), .. } => release::run(options, release),
        Instead { replica_set: true, .. } => replica_set::run(options),
        Instead { replica_work: true, .. } => replica_work::run(options),
        Instead { primary: true, .. } => replica_set::run_for_primary(options),
        Instead { commands: true, .. } => commands::run(options),
        Instead { modules: true, .. } => modules::run(options),
        Instead { overload: true, .. } => overload::run(options),
        Instead { sweep: true, .. } => sweep::run(options),
        Instead { deployed: true, .. } => deployed::run(options),
        Instead { migration: true, .. } => migration::run(options),
        Instead { backup: true, .. } => backup::run(options),
        Instead { messages: true, .. } => messages::run(options),
        Instead { memory: true, .. } => collections::memory(options),
        Instead { collections: true, .. } => collections::run(options),
        Instead { threads: Some(threads), .. } => {
            threads::run(options, &options.cases()?, *threads)
        }
        Instead { cluster: true, .. } => cluster::run(options, &options.cases()?),
        Instead { proxies: true, .. } => proxies::run(options, &options.cases()?),
        Instead { lossless: true, .. } => lossless::run(options, &options.cases()?),
        _ => set_and_get(options),
    }
}

fn set_and_get(options: &Options) -> Result<()> {
    let cases = options.cases()?;
    let mut programs = peers::programs(options)?;
    let certificates = options.shape.tls.then(Certificates::shared);
    if let Some(certificates) = &certificates {
        for program in &mut programs {
            peers::require_tls(program, certificates);
        }
    }
    let mut servers = measured::start_all(&programs)?;
    let metrics = measure::rounds(&options.shape, &cases, &mut servers)?;
    report::print(&cases, &metrics);
    if options.gate { report::gate(options, &cases, &metrics) } else { Ok(()) }
}
