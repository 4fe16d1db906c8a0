//! `--release`: the CPU time per request of a deployment, compared with that of another build.
//!
//! All three servers share the server's core, and their CPU time is added up. The speed of a
//! virtual machine drifts by more than the differences that matter here. So the two builds take
//! turns with short samples, and the result is the median of the ratios of those pairs.

use super::load::Load;
use super::options::{Case, Operation, Options, Shape};
use super::{batch, measure, peers, report};
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use testkit::connection::Connection;
use testkit::deployment::{Deployment, TOPOLOGIES};
use testkit::measured::median;
use testkit::{cores, eventually};

/// Each round of `--rounds` has this many pairs of samples, each of this part of `--seconds`.
const PAIRS_PER_ROUND: usize = 8;
const SAMPLE_SHARE: f64 = 0.03;

/// Where the clients connect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Entry {
    Direct,
    OwnProxy,
    ReplicaProxy,
}

impl Entry {
    const ALL: [Entry; 3] = [Entry::Direct, Entry::OwnProxy, Entry::ReplicaProxy];

    fn name(self) -> &'static str {
        ["client port", "primary's proxy port", "replica's proxy port"][self as usize]
    }

    /// The maximum ratio to the other build.
    fn target(self) -> f64 {
        if self == Entry::Direct { 1.02 } else { 1.15 }
    }

    fn port(self, deployment: &Deployment) -> Result<u16> {
        let primary = deployment.try_primary()?;
        Ok(match self {
            Entry::Direct => deployment.servers[primary].port,
            Entry::OwnProxy => deployment.proxy(primary),
            Entry::ReplicaProxy => deployment.proxy(primary + 1),
        })
    }
}

/// Prints a row for each topology and port that `--only` selects.
pub(crate) fn run(options: &Options, release: &Path) -> Result<()> {
    let release = release.canonicalize().with_context(|| release.display().to_string())?;
    let executables = [PathBuf::from(&peers::ours(options)?.command[0]), release];
    let cases = Case::all(&[Operation::Set, Operation::Get, Operation::Mixed], &[1, 16]);
    let shape = Shape { seconds: options.shape.seconds * SAMPLE_SHARE, ..options.shape.clone() };
    let names = cases.iter().map(|case| case.name());
    let mut rows =
        vec![Vec::from_iter(["".into()].into_iter().chain(names).chain(["target".into()]))];
    let mut missed = Vec::new();
    for ((topology, directives), entry) in
        TOPOLOGIES.into_iter().flat_map(|own| Entry::ALL.map(|entry| (own, entry)))
    {
        let name = format!("{topology}, {}", entry.name());
        if name.contains(&options.only) {
            eprint!("measuring {name}: ");
            let ratios = ratios(&executables, directives, entry, &shape, &cases)?;
            eprintln!("{ratios:.2?}");
            let high = cases.iter().zip(&ratios).filter(|(_, ratio)| **ratio > entry.target());
            missed.extend(high.map(|(case, _)| format!("{name}: {}", case.name())));
            let numbers = ratios.into_iter().chain([entry.target()]).map(|own| format!("{own:.2}"));
            rows.push([name].into_iter().chain(numbers).collect());
        }
    }
    ensure!(rows.len() > 1, "--only matches no row, such as `cluster, client port`");
    report::table(&rows);
    report::check_targets(options, &missed)
}

/// For each case, the CPU time of the first executable divided by that of the second.
fn ratios(
    executables: &[PathBuf; 2],
    directives: &str,
    entry: Entry,
    shape: &Shape,
    cases: &[Case],
) -> Result<Vec<f64>> {
    let value = batch::value(shape.size);
    let start = |executable| -> Result<(Deployment, Load)> {
        let deployment =
            cores::on_server_core(|| Deployment::start_for_measurement(executable, directives))?;
        let port = entry.port(&deployment)?;
        eventually("it accepts writes", || Connection::open(port)?.query("SET ready 1"))?;
        let mut load = Load::connect(port, shape.connections, None)?;
        measure::preload(&mut load, shape.keys, &value)?;
        Ok((deployment, load))
    };
    let mut builds = [start(&executables[0])?, start(&executables[1])?];
    let mut pair = |case: Case, first: usize| -> Result<f64> {
        let mut cpu = [0.0; 2];
        for index in [first, 1 - first] {
            let (deployment, load) = &mut builds[index];
            cpu[index] = measure::sample(shape, case, &value, &deployment.servers, load)?.cpu;
        }
        Ok(cpu[0] / cpu[1])
    };
    let of_case = |case: &Case| {
        let pairs = (0..shape.rounds * PAIRS_PER_ROUND).map(|number| pair(*case, number % 2));
        pairs.collect::<Result<Vec<f64>>>().map(median)
    };
    cases.iter().map(of_case).collect()
}
