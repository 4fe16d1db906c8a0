//! Runs real applications on a standalone server and, if they support it, on a six-node cluster,
//! while a primary is killed. `--server redis` runs them on Debian's redis-server, to identify
//! failures that are not specific to Holdfast.
//!
//! Each application in [`rows`] verifies its own work and prints metrics. Those in [`FAULTS`] must
//! be zero. Pub/sub messages may be lost around the kill. Finally, the packages' Lua scripts are
//! run on both this server and Redis, and compared.

mod rows;

use super::Options;
use super::mixed::cluster::{Cluster, Settings};
use super::servers::server;
use anyhow::{Context, Result, bail};
use rows::{ALL, Application, FAULTS, NODE_PACKAGES, PYTHON_PACKAGES};
use std::path::PathBuf;
use std::process::Command;
use testkit::{Program, Script, checked_output, npm, pip};

/// The name of the row that compares Lua scripts.
const SCRIPTS: &str = "scripts of packages";

/// Where packages are.
struct Packages {
    node: PathBuf,
    python: PathBuf,
}

/// Runs the selected applications, and prints a row for each.
pub(crate) fn run(options: &Options) -> Result<()> {
    let kind = options.server;
    kind.locate()?;
    let cache = testkit::tree::target_dir().join("tmp");
    let node = npm::modules(&cache, &NODE_PACKAGES)?;
    let packages = Packages { node, python: pip::packages(&cache, &PYTHON_PACKAGES)? };
    let rows: Vec<_> = everywhere().filter(|(name, ..)| name.contains(&options.only)).collect();
    let compares = SCRIPTS.contains(&options.only);
    let Some(width) = rows.iter().map(|(name, ..)| name.len()).chain(compares.then_some(0)).max()
    else {
        bail!("there is no such program");
    };
    let (mut faults, mut head) = (Vec::new(), None);
    for (name, program, in_cluster) in &rows {
        if head.replace(program.metrics) != Some(program.metrics) {
            println!("{:<width$}{}", kind.name(), cells(program.metrics, str::to_string));
        }
        match play(program, &packages, kind, *in_cluster) {
            Ok(said) => {
                let show = |metric: &str| self::metric(&said, metric).unwrap_or_else(|| "-".into());
                println!("{name:<width$}{}", cells(program.metrics, show));
                let wrong = FAULTS.iter().filter(|fault| !["-", "0"].contains(&&*show(fault)));
                faults.extend(wrong.map(|fault| format!("{name}: {fault}")));
            }
            Err(error) => {
                println!("{name:<width$}  failed");
                faults.push(format!("{name}: {error:#}"));
            }
        }
    }
    if compares {
        match compare_scripts(kind, &packages) {
            Ok(said) => println!("{}: {said}", SCRIPTS),
            Err(error) => faults.push(format!("{}: {error:#}", SCRIPTS)),
        }
    }
    super::report(&faults)
}

/// Each named combination of application and deployment, and whether that is a cluster.
fn everywhere() -> impl Iterator<Item = (String, &'static Application, bool)> {
    let places = [("one server", false), ("cluster", true)];
    ALL.iter().flat_map(move |program| {
        let known = places.into_iter().filter(move |(_, cluster)| program.clusters || !cluster);
        known.map(move |(deployment, in_cluster)| {
            (format!("{}, {deployment}", program.name), program, in_cluster)
        })
    })
}

/// Runs an application while a primary is killed, and returns its line of metrics.
fn play(
    program: &Application,
    packages: &Packages,
    kind: Program,
    in_cluster: bool,
) -> Result<String> {
    let (file, more) = program.command.split_first().context("it has a file")?;
    let mut command = interpreter(file);
    command.env("NODE_PATH", &packages.node).env("PYTHONPATH", &packages.python);
    command.arg(testkit::tree::root().join("crates/holdfast/tests/programs").join(file));
    let mut start = |port: u16, topology: &str| {
        let script = Script::start(command.args([&port.to_string(), topology]).args(more))?;
        script.line("working").map(|_| script)
    };
    let finish = |mut script: Script| {
        script.line("back")?;
        script.send_line("well")?;
        script.line("figures")
    };
    if !in_cluster {
        // Most applications need their data after a kill.
        let mut server = server(kind).args(&["--appendonly", "yes"]).try_start()?;
        let mut script = start(server.port, "single")?;
        server.process.kill();
        script.send_line("killed")?;
        server.try_restart()?;
        return finish(script);
    }
    let mut cluster = Cluster::start(Settings::DEFAULT, &[kind; 3], &[kind; 3], None)?;
    let mut script = start(cluster.port(0), "cluster")?;
    cluster.nodes[0].server.process.kill();
    script.send_line("killed")?;
    // Before the failover, a Redis node would return as an empty primary.
    cluster.promoted(3)?;
    cluster.restart(0)?;
    cluster.settle()?;
    finish(script)
}

/// Runs the packages' Lua scripts on Redis and on this program with scripts.py, which reports any
/// differences. Returns its summary.
fn compare_scripts(program: Program, packages: &Packages) -> Result<String> {
    let servers = [server(Program::Redis).try_start()?, server(program).try_start()?];
    let mut command = python();
    command.arg(testkit::tree::root().join("crates/dev/systest/src/soak/applications/scripts.py"));
    command.args(servers.iter().map(|server| server.port.to_string()));
    command.args([&packages.node, &packages.python]);
    // Where Debian puts Sidekiq and php-redis.
    command.args(["/usr/share/rubygems-integration/all/gems", "/usr/lib/php"]);
    Ok(checked_output(&mut command)?.lines().last().unwrap_or_default().to_string())
}

/// What runs a program.
fn interpreter(file: &str) -> Command {
    match file.rsplit_once('.') {
        Some((_, "py")) => python(),
        Some((_, "rb")) => Command::new("ruby"),
        _ => Command::new("node"),
    }
}

/// Debian's Python, which leaves nothing beside the scripts.
fn python() -> Command {
    let mut python = Command::new("/usr/bin/python3");
    python.arg("-B");
    python
}

/// A field of a line of JSON.
fn metric(said: &str, name: &str) -> Option<String> {
    let json = said.trim_start_matches("figures");
    Some(serde_json::from_str::<serde_json::Value>(json).ok()?.get(name)?.to_string())
}

/// Formats aligned table cells.
fn cells(names: &[&str], show: impl Fn(&str) -> String) -> String {
    names.iter().map(|name| format!("  {:>1$}", show(name), name.len().max(7))).collect()
}
