//! `cargo systest failover/clients`: client libraries and job queues with default settings work
//! through a proxy on their own host, while the primary fails again and again.
//!
//! Behind `holdfast proxy --deployment` they must see nothing. The control is Valkey with three
//! Sentinels, behind `holdfast proxy --sentinel`, which only forwards bytes.

mod programs;
pub(super) mod servers;

use super::Options;
use crate::lan::Lan;
use anyhow::{Context, Result, ensure};
use programs::{Figures, Packages, Run};
use servers::{CLIENT, Fault, ProxiedServers, Topology};
use std::fmt::Write;
use testkit::in_parallel;

pub(crate) fn run(options: &Options) -> Result<()> {
    let packages = Packages::install()?;
    let all = Topology::ALL.into_iter().flat_map(|own| Fault::ALL.map(|fault| (own, fault)));
    let is_selected = |(topology, fault): &(Topology, Fault)| {
        format!("{}, {}", topology.name(), fault.name()).contains(&options.only)
    };
    let selected = Vec::from_iter(all.filter(is_selected));
    ensure!(!selected.is_empty(), "there is no such row");
    let groups = Vec::from_iter(selected.chunk_by(|one, other| one.0 == other.0));
    let run_group = |group: &[(Topology, Fault)]| {
        let faults = group.iter().map(|&(topology, fault)| {
            let name = format!("{}, {}", topology.name(), fault.name());
            let rows = measure(options, &packages, topology, fault).context(name.clone())?;
            print!("{}", table(&name, &rows));
            let noticed = rows.into_iter().filter(|(_, figures)| !figures.is_clean());
            let noticed = noticed.filter(|_| topology != Topology::Valkey);
            Ok(Vec::from_iter(noticed.map(|(program, _)| format!("{name}: {program}"))))
        });
        faults.collect::<Result<Vec<_>>>()
    };
    super::report(&in_parallel(groups, run_group)?.concat().concat())
}

fn measure(
    options: &Options,
    packages: &Packages,
    topology: Topology,
    fault: Fault,
) -> Result<Vec<(&'static str, Figures)>> {
    let lan = Lan::of(&servers::HOSTS)?;
    lan.inside(CLIENT, || {
        let mut servers = ProxiedServers::start(&lan, &options.ours, topology)?;
        let programs = programs::ALL.iter();
        let programs = programs.filter(|own| own.suits_clusters || topology != Topology::Cluster);
        let mut runs: Vec<Run<'_>> =
            programs.map(|own| Run::start(own, &lan, packages)).collect::<Result<_>>()?;
        for round in 1..=options.rounds {
            runs.iter_mut().try_for_each(Run::await_progress)?;
            servers
                .replace_primary(fault)
                .with_context(|| format!("round {round}\n{}", servers.logs()))?;
        }
        runs.iter_mut().try_for_each(Run::await_progress)?;
        runs.iter_mut().for_each(Run::stop_requests);
        Ok(runs.into_iter().map(Run::finish).collect())
    })
}

fn table(name: &str, rows: &[(&str, Figures)]) -> String {
    let mut text = format!("\n{name:<24} requests  errors  duplicates    lost   exits\n");
    for (program, Figures { requests, errors, duplicates, lost, exits }) in rows {
        let cells = format!("{requests:>9}{errors:>8}{duplicates:>12}{lost:>8}{exits:>8}");
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{program:<24}{cells}");
    }
    text
}
