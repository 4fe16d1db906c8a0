//! `--proxies`: the CPU time of Holdfast's proxy and of nutcracker, in front of the same two
//! servers.

use anyhow::{Context, Result};

use super::measure::{self};
use super::options::{Case, Options};
use super::peers::ours;
use super::report;
use testkit::measured;
use testkit::measured::CommandLine;
use testkit::peers::on_path;

/// The maximum CPU time as a multiple of nutcracker's: without and with pipelining.
const TARGETS: [f64; 2] = [0.8, 0.5];

/// Measures both, prints them, and with `--gate` fails when a target is missed.
pub(crate) fn run(options: &Options, cases: &[Case]) -> Result<()> {
    let ours = ours(options)?;
    let nutcracker = on_path("nutcracker").context("no nutcracker on the PATH")?;
    let behind = measured::start_all(&[ours.clone(), ours.clone()])?;
    let ports = [behind[0].port, behind[1].port];
    let holdfast = format!("{} proxy", ours.command[0]);
    let nutcracker = format!("{} -s {{bus}} -c", nutcracker.display());
    let programs = [("ours", holdfast), ("nutcracker", nutcracker)]
        .map(|(name, command)| proxy(name, &command, ports));
    let mut proxies = measured::start_all(&programs)?;
    let cases: Vec<Case> = cases.iter().copied().filter(|case| case.depth <= 16).collect();
    let metrics = measure::rounds(&options.shape, &cases, &mut proxies)?;
    let names = ["CPU µs holdfast", "nutcracker"];
    let target = |case: &Case| TARGETS[usize::from(case.depth > 1)];
    report::compare_cpu(options, &cases, &metrics, names, |[ours, theirs]| ours / theirs, target)
}

/// The command line of a proxy that reads a `nutcracker.yml` in its own directory.
fn proxy(name: &str, command: &str, servers: [u16; 2]) -> CommandLine {
    let [one, two] = servers;
    let script = format!(
        "cat > nutcracker.yml <<END\n\
         pool:\n  listen: 127.0.0.1:{{port}}\n  redis: true\n  hash: fnv1a_64\n  \
         distribution: ketama\n  servers:\n   - 127.0.0.1:{one}:1 one\n   - 127.0.0.1:{two}:1 two\n\
         END\nexec {command} nutcracker.yml"
    );
    let command = ["sh", "-c", &script].map(String::from).to_vec();
    CommandLine { name: name.into(), command }
}
