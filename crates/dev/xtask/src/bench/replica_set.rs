//! The recommended deployment, compared with a Valkey primary and two replicas.
//!
//! With `--replica-set`, all servers and proxies share the server's core, and their CPU time is
//! added up. With `appendfsync always`, Valkey's clients wait for all fsyncs, as Holdfast's do.
//! With `everysec` they wait for no replica, as in most applications.
//!
//! With `--primary`, the primary has that core to itself, as on a host of its own, and only its
//! time counts. Holdfast's clients use a standalone proxy. Valkey's connect directly, and never
//! wait for a replica.

use super::batch::{self, Keys};
use super::load::{Load, Wait, Work};
use super::options::{Case, Operation, Options, Shape};
use super::{measure, peers, replica_work, report};
use anyhow::{Context, Result, ensure};
use hdrhistogram::Histogram;
use std::path::Path;
use std::process::Command;
use testkit::deployment::Deployment;
use testkit::measured::{self, median};
use testkit::peers::on_path;
use testkit::{Server, TestDir, cores, replication};

const POLICIES: [&str; 2] = ["everysec", "always"];
const CLIENTS: [usize; 3] = [1, 50, 1000];
const CASES: [Case; 3] = [
    Case { operation: Operation::Set, depth: 1 },
    Case { operation: Operation::Get, depth: 1 },
    Case { operation: Operation::Set, depth: 16 },
];
/// The speed of a virtual machine drifts, so the two sides take turns with short samples.
const PAIRS_PER_ROUND: usize = 2;
const SAMPLE_SHARE: f64 = 0.1;

/// Whose CPU time counts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    AllProcesses,
    Primary,
}

/// One line of the report.
#[derive(Clone, Copy)]
struct Row {
    scope: Scope,
    policy: &'static str,
    is_proxied: bool,
    clients: usize,
    case: Case,
}

impl Row {
    fn all(scope: Scope, policy: &'static str) -> Vec<Row> {
        let entries = [false, true].into_iter().flat_map(|own| CLIENTS.map(|count| (own, count)));
        let rows = |(is_proxied, clients)| {
            CASES.map(|case| Row { scope, policy, is_proxied, clients, case })
        };
        let is_new = |row: &Row| row.case.operation == Operation::Set || policy == POLICIES[0];
        let is_in_scope = |row: &Row| scope == Scope::AllProcesses || row.is_proxied;
        entries.flat_map(rows).filter(is_new).filter(is_in_scope).collect()
    }

    fn name(self) -> String {
        let entry = if self.is_proxied { "proxy" } else { "direct" };
        format!("{} {entry} {} clients={}", self.policy, self.case.name(), self.clients)
    }

    /// The maximum ratio of CPU time, if there is one.
    fn target(self) -> Option<f64> {
        let (is_set, is_always) = (self.case.operation == Operation::Set, self.policy == "always");
        match (self.scope, self.case.depth, self.clients) {
            (_, _, 1) => None,
            (_, 2.., _) => Some(0.55),
            (Scope::AllProcesses, ..) => Some(if is_set && !self.is_proxied { 0.85 } else { 1.0 }),
            (Scope::Primary, ..) if !is_set => Some(0.2),
            (Scope::Primary, _, 50) => Some(if is_always { 0.7 } else { 0.5 }),
            (Scope::Primary, ..) => Some(if is_always { 0.35 } else { 0.25 }),
        }
    }
}

/// Three servers, and possibly a proxy.
struct Side {
    processes: Vec<Server>,
    primary: usize,
    /// The port for the rows with a proxy.
    proxy_port: u16,
    wait: Option<Wait>,
}

/// CPU time per command in µs, commands per second, and the median and p99 latency in µs.
type Results = [f64; 4];

impl Side {
    fn holdfast(executable: &Path, scope: Scope, policy: &str) -> Result<Self> {
        let directives =
            format!("appendonly yes\nappendfsync {policy}\nauto-aof-rewrite-percentage 0");
        let deployment =
            cores::on_server_core(|| Deployment::start_for_measurement(executable, &directives))?;
        let primary = deployment.try_primary()?;
        let start_proxy = || replica_work::start_proxy(executable, &deployment, &[]);
        let proxy = (scope == Scope::Primary).then(|| cores::on_server_core(start_proxy));
        let proxy = proxy.transpose()?;
        let proxy_port = proxy.as_ref().map_or(deployment.proxy(primary + 1), |proxy| proxy.port);
        let processes = deployment.servers.into_iter().chain(proxy).collect();
        Ok(Side { processes, primary, proxy_port, wait: None })
    }

    fn valkey(options: &Options, scope: Scope, policy: &str) -> Result<Self> {
        let arguments =
            format!("--appendonly yes --appendfsync {policy} --auto-aof-rewrite-percentage 0");
        let program = peers::for_replication(&peers::any_valkey(options)?).with(&arguments);
        let mut processes = measured::start_all(&vec![program; 3])?;
        replication::form(&processes)?;
        if scope == Scope::Primary {
            return Ok(Side { proxy_port: processes[0].port, processes, primary: 0, wait: None });
        }
        processes.push(cores::on_server_core(|| haproxy(processes[0].port))?);
        let (proxy_port, wait) =
            (processes[3].port, (policy == "always").then_some(Wait::THREE_DISKS));
        Ok(Side { processes, primary: 0, proxy_port, wait })
    }

    fn isolate_primary(&self) -> Result<()> {
        let others = self.processes.iter().enumerate().filter(|(index, _)| *index != self.primary);
        others.map(|(_, other)| other.pid()).try_for_each(cores::move_off_server_core)
    }

    fn connect(&self, is_proxied: bool, clients: usize) -> Result<Load> {
        let port = if is_proxied { self.proxy_port } else { self.processes[self.primary].port };
        let mut load = Load::connect(port, clients, None)?;
        (load.wait, load.latencies) = (self.wait, Some(Histogram::new(3)?));
        Ok(load)
    }

    /// Asynchronous replicas may lag, and their work belongs to the sample.
    fn wait_for_replicas(&self) -> Result<()> {
        let mut replicas = (1..3).map(|number| &self.processes[(self.primary + number) % 3]);
        let primary = &self.processes[self.primary];
        replicas.try_for_each(|replica| replication::wait_for_replica(primary, replica))
    }

    fn sample(&self, shape: &Shape, row: Row, load: &mut Load, seed: u64) -> Result<Results> {
        let (value, mut keys) = (batch::value(shape.size), Keys::random(shape.keys, seed));
        let mut work = Work { case: row.case, value: &value, keys: &mut keys };
        load.shares_core = row.scope == Scope::Primary;
        load.verify(&mut work)?;
        // The rates of the rows differ a thousandfold, so the warm-up also measures the rate.
        let least = (row.case.depth * (4 * row.clients).max(100)) as u64;
        let (commands, elapsed) = load.run(&mut work, least)?;
        let requests = commands as f64 / elapsed.as_secs_f64() * shape.seconds * SAMPLE_SHARE;
        self.wait_for_replicas()?;
        let measured = match row.scope {
            Scope::AllProcesses => &self.processes[..],
            Scope::Primary => &self.processes[self.primary..=self.primary],
        };
        let sample = measure::sample_during(measured, || {
            let result = load.run(&mut work, least.max(requests as u64))?;
            self.wait_for_replicas().map(|()| result)
        })?;
        let latencies = load.latencies.as_ref().context("no latencies")?;
        let latency = |quantile| latencies.value_at_quantile(quantile) as f64 / 1000.0;
        Ok([sample.cpu, sample.throughput, latency(0.5), latency(0.99)])
    }
}

fn haproxy(primary: u16) -> Result<Server> {
    let program = on_path("haproxy").context("--replica-set needs haproxy on the PATH")?;
    let dir = TestDir::new();
    let file = dir.path("haproxy.cfg");
    let configuration = format!(
        "global
         nbthread 1
         maxconn 2000
         listen valkey
         mode tcp
         bind 127.0.0.1:\"$PORT\"
         timeout connect 5s
         timeout client 1h
         timeout server 1h
         server primary 127.0.0.1:{primary}\n"
    );
    std::fs::write(&file, configuration)?;
    Server::try_run(dir, |_, port| {
        let mut command = Command::new(program);
        command.args(["-db", "-f"]).arg(file).env("PORT", port.to_string());
        command
    })
}

/// Returns the medians of both sides, and the median of the ratios of their CPU times.
fn compare(sides: &[Side; 2], shape: &Shape, row: Row) -> Result<([Results; 2], f64)> {
    let connect = |side: &Side| side.connect(row.is_proxied, row.clients);
    let (mut loads, mut pairs) = ([connect(&sides[0])?, connect(&sides[1])?], Vec::new());
    for number in 0..shape.rounds * PAIRS_PER_ROUND {
        let mut pair = [Results::default(); 2];
        for index in [number % 2, 1 - number % 2] {
            pair[index] = sides[index].sample(shape, row, &mut loads[index], number as u64 + 1)?;
        }
        pairs.push(pair);
    }
    let of_side = |side: usize| {
        std::array::from_fn(|column| median(pairs.iter().map(|pair| pair[side][column])))
    };
    Ok(([0, 1].map(of_side), median(pairs.iter().map(|[ours, theirs]| ours[0] / theirs[0]))))
}

/// `--replica-set`.
pub(crate) fn run(options: &Options) -> Result<()> {
    print_rows(options, Scope::AllProcesses)
}

/// `--primary`.
pub(crate) fn run_for_primary(options: &Options) -> Result<()> {
    print_rows(options, Scope::Primary)
}

/// Prints the rows whose names have all words of `--only`.
fn print_rows(options: &Options, scope: Scope) -> Result<()> {
    let (ours, shape) = (peers::ours(options)?, &options.shape);
    let head =
        ["", "CPU µs", "valkey", "commands/s", "valkey", "p50 µs", "valkey", "p99 µs", "valkey"];
    let head = head.into_iter().chain(["CPU ratio", "target"]);
    let (mut table, mut missed) = (vec![Vec::from_iter(head.map(String::from))], Vec::new());
    for policy in POLICIES {
        let mut rows = Row::all(scope, policy);
        rows.retain(|row| {
            let name = row.name();
            options.only.split_whitespace().all(|word| name.split(' ').any(|own| own == word))
        });
        if rows.is_empty() {
            continue;
        }
        let sides = [
            Side::holdfast(ours.command[0].as_ref(), scope, policy)?,
            Side::valkey(options, scope, policy)?,
        ];
        for side in &sides {
            measure::preload(&mut side.connect(false, 50)?, shape.keys, &batch::value(shape.size))?;
            if scope == Scope::Primary {
                side.isolate_primary()?;
            }
        }
        for row in rows {
            eprintln!("measuring {}", row.name());
            let ([ours, theirs], ratio) =
                compare(&sides, shape, row).with_context(|| row.name())?;
            missed.extend(row.target().filter(|target| ratio > *target).map(|_| row.name()));
            let cells = [1, 0, 0, 0].into_iter().enumerate().flat_map(|(column, digits)| {
                [ours[column], theirs[column]].map(|number| format!("{number:.digits$}"))
            });
            let ratios = [Some(ratio), row.target()]
                .map(|number| number.map_or("-".into(), |number| format!("{number:.2}")));
            table.push([row.name()].into_iter().chain(cells).chain(ratios).collect());
        }
    }
    ensure!(table.len() > 1, "--only matches no row, such as `always proxy set-1 clients=50`");
    report::table(&table);
    report::check_targets(options, &missed)
}
