//! `--overload`: how long the other clients wait while one client overloads a deployment.
//!
//! The deployments have their default settings. The control is a Valkey primary with two replicas.

mod bystander;
mod workloads;

use super::options::Options;
use super::{peers, report};
use anyhow::{Result, ensure};
use bystander::Waits;
use std::path::Path;
use std::time::Instant;
use testkit::deployment::{Deployment, TOPOLOGIES};
use testkit::measured::CommandLine;
use testkit::{Server, replication};
use workloads::{Target, WORKLOADS, Workload};

/// A primary with two replicas, and the ports at which clients reach it.
struct Setup {
    servers: Vec<Server>,
    primary: usize,
    entries: Vec<(String, u16)>,
}

struct Measurement {
    waits: Waits,
    seconds: f64,
    /// By how much the primary's resident memory has grown at its peak.
    mebibytes: u64,
}

/// Prints the rows whose names have all words of `--only`.
pub(crate) fn run(options: &Options) -> Result<()> {
    let (ours, valkey) = (peers::ours(options)?, peers::any_valkey(options)?);
    let head = ["one client", "entry", "GET ms", "INCR ms", "target", "seconds", "extra MiB"];
    let (mut table, mut missed) = (vec![Vec::from(head.map(String::from))], Vec::new());
    let mut failures = Vec::new();
    for workload in &WORKLOADS {
        let is_selected = |entry: &str| {
            let name = format!("{} {entry}", workload.name);
            options.only.split_whitespace().all(|word| name.split(' ').any(|own| own == word))
        };
        for setup in setups(ours.command[0].as_ref(), &valkey, workload, &is_selected) {
            let setup = setup?;
            let port = setup.servers[setup.primary].port;
            (workload.prepare)(Target { port, elements: options.shape.keys })?;
            for (entry, port) in setup.entries.iter().filter(|(entry, _)| is_selected(entry)) {
                let name = format!("{}, {entry}", workload.name);
                eprintln!("measuring {name}");
                let target = Target { port: *port, elements: options.shape.keys };
                let result = setup.measure(workload, target);
                let is_met = |Measurement { waits, .. }: &Measurement| {
                    waits.read_ms <= workload.target_ms
                        && (workload.delays_writes || waits.write_ms <= workload.target_ms)
                };
                if entry != "valkey" && !result.as_ref().is_ok_and(is_met) {
                    missed.push(name.clone());
                }
                match result {
                    Ok(measurement) => table.push(measurement.row(workload, entry)),
                    Err(error) => failures.push(format!("{name} has failed: {error:#}")),
                }
            }
        }
    }
    let has_rows = table.len() > 1 || !failures.is_empty();
    ensure!(has_rows, "--only matches no row, such as `lrange cluster proxy`");
    report::table(&table);
    for failure in failures {
        println!("{failure}");
    }
    report::check_targets(options, &missed)
}

/// Starts the selected setups one after the other, so that only one of them runs at a time.
fn setups(
    holdfast: &Path,
    valkey: &CommandLine,
    workload: &Workload,
    is_selected: &impl Fn(&str) -> bool,
) -> impl Iterator<Item = Result<Setup>> {
    let deployments = TOPOLOGIES
        .into_iter()
        .filter(|(topology, _)| entry_names(topology).iter().any(|name| is_selected(name)))
        .map(|(topology, directives)| Setup::holdfast(holdfast, topology, directives));
    let has_control = workload.has_control && is_selected("valkey");
    deployments.chain(has_control.then_some(valkey).into_iter().map(Setup::valkey))
}

fn entry_names(topology: &str) -> [String; 2] {
    ["direct", "proxy"].map(|entry| format!("{topology} {entry}"))
}

impl Setup {
    /// The proxy is a replica's.
    fn holdfast(executable: &Path, topology: &str, directives: &str) -> Result<Self> {
        // With 20,000 file descriptors, the default leaves the proxy too few for `connections`.
        let directives = format!("deployment-replicas 2\nmaxclients 6000\n{directives}");
        let mut declared = Deployment::declare_without_password(3, &directives);
        declared.executable = Some(executable.into());
        let deployment = declared.try_start()?;
        let primary = deployment.try_primary()?;
        let ports = [deployment.servers[primary].port, deployment.proxy(primary + 1)];
        let entries = entry_names(topology).into_iter().zip(ports).collect();
        Ok(Setup { servers: deployment.servers, primary, entries })
    }

    fn valkey(program: &CommandLine) -> Result<Self> {
        let program = peers::for_replication(program);
        let servers = (0..3).map(|_| program.start()).collect::<Result<Vec<_>>>()?;
        replication::form(&servers)?;
        let entries = vec![("valkey".into(), servers[0].port)];
        Ok(Setup { servers, primary: 0, entries })
    }

    fn measure(&self, workload: &Workload, target: Target) -> Result<Measurement> {
        let primary = &self.servers[self.primary];
        (workload.reset)(target)?;
        self.wait_until_idle()?;
        let before = primary.reset_peak_memory()?;
        let (waits, seconds) = bystander::during(target.port, || {
            let began = Instant::now();
            (workload.run)(target)?;
            Ok(began.elapsed().as_secs_f64())
        })?;
        ensure!(primary.has_role("master"), "the workload has caused a failover");
        Ok(Measurement { waits, seconds, mebibytes: primary.peak_mebibytes() - before })
    }

    /// Waits for the replicas, and for the rewrites that the preparation has caused.
    fn wait_until_idle(&self) -> Result<()> {
        for (index, server) in self.servers.iter().enumerate() {
            if index != self.primary {
                replication::wait_for_replica(&self.servers[self.primary], server)?;
            }
            server.try_wait_for_info("aof_rewrite_in_progress", "0")?;
            server.try_wait_for_info("rdb_bgsave_in_progress", "0")?;
        }
        Ok(())
    }
}

impl Measurement {
    fn row(&self, workload: &Workload, entry: &str) -> Vec<String> {
        vec![
            workload.name.into(),
            entry.into(),
            format!("{:.0}", self.waits.read_ms),
            format!("{:.0}", self.waits.write_ms),
            format!("{:.0}", workload.target_ms),
            format!("{:.2}", self.seconds),
            self.mebibytes.to_string(),
        ]
    }
}
