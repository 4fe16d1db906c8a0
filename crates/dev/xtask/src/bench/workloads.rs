//! `--workloads`: memory and CPU time of workloads other than serving requests.
//!
//! Every row starts new servers, one program after the other. Lower is better in all of them.

use super::measure::send_all;
use super::options::Options;
use super::{cpu, peers, report};
use anyhow::{Result, ensure};
use std::thread::sleep;
use std::time::{Duration, Instant};
use testkit::connection::Connection;
use testkit::measured::CommandLine;
use testkit::{Server, cluster, try_wait_until};

/// The names of a workload's rows, and how to measure them.
type Workload = (&'static [&'static str], fn(&CommandLine) -> Result<Vec<f64>>);

const WORKLOADS: [Workload; 6] = [
    (&["defrag: RSS after 30 s, MB"], defragmented),
    (&["compressed list: MB"], compressed_list),
    (&["stream: BGSAVE, s", "stream: replica's CPU, s", "stream: replica's peak, MB"], stream),
    (&["keys: CPU, s"], keys),
    (&["groups: MB"], groups),
    (&["idle cluster: % of a core"], idle_cluster),
];

/// Prints Holdfast's and Valkey's result for each workload that `--only` selects.
pub(crate) fn run(options: &Options) -> Result<()> {
    let (ours, valkey) = (peers::ours(options)?, peers::any_valkey(options)?);
    let mut rows = vec![["workload", "Holdfast", "Valkey", "ratio"].map(String::from).to_vec()];
    for (names, measure) in WORKLOADS.iter().filter(|(names, _)| names[0].contains(&options.only)) {
        for (name, (own, peer)) in names.iter().zip(measure(&ours)?.iter().zip(measure(&valkey)?)) {
            let metrics = [*own, peer, own / peer].map(|metric| format!("{metric:.2}"));
            rows.push([name.to_string()].into_iter().chain(metrics).collect());
        }
    }
    ensure!(rows.len() > 1, "--only matches no workload");
    report::table(&rows);
    Ok(())
}

fn start(program: &CommandLine, arguments: &str) -> Result<(Server, Connection)> {
    let server = program.with(arguments).start()?;
    let client = Connection::open(server.port)?;
    Ok((server, client))
}

fn used_megabytes(client: &mut Connection) -> Result<f64> {
    Ok(client.info("used_memory")?.parse::<f64>()? / 1e6)
}

/// 200,000 keys of 300 bytes, of which 90% are deleted.
fn defragmented(program: &CommandLine) -> Result<Vec<f64>> {
    let (server, mut client) =
        start(program, "--activedefrag yes --active-defrag-ignore-bytes 1mb")?;
    let value = "v".repeat(300);
    send_all(&mut client, (0..200_000).map(|n| format!("SET key:{n} {value}")))?;
    send_all(&mut client, (0..200_000).filter(|n| n % 10 != 0).map(|n| format!("DEL key:{n}")))?;
    sleep(Duration::from_secs(30));
    Ok(vec![server.resident() as f64 / 1e6])
}

/// 50,000 similar jobs with `list-compress-depth 1`.
fn compressed_list(program: &CommandLine) -> Result<Vec<f64>> {
    let (_server, mut client) = start(program, "--list-compress-depth 1")?;
    let job = |n| format!("RPUSH jobs id={n};class=Mailer;queue=default;retry=true;args=welcome");
    send_all(&mut client, (0..50_000).map(job))?;
    Ok(vec![client.query("MEMORY USAGE jobs SAMPLES 0")?.parse::<f64>()? / 1e6])
}

/// A stream of 2 million entries is saved, and then sent to a new replica.
fn stream(program: &CommandLine) -> Result<Vec<f64>> {
    let (server, mut client) = start(program, "--repl-diskless-sync-delay 0")?;
    let entry = |n| {
        format!("XADD events * sensor s{} temperature {} note reading-{n:016}", n % 1000, n % 97)
    };
    send_all(&mut client, (0..2_000_000).map(entry))?;
    let began = Instant::now();
    client.query("BGSAVE")?;
    try_wait_until("the save ends", || Ok(client.info("rdb_bgsave_in_progress")? == "0"))?;
    let saving = began.elapsed().as_secs_f64();
    let (replica, mut client) = start(program, &format!("--replicaof 127.0.0.1 {}", server.port))?;
    try_wait_until("the sync ends", || Ok(client.info("master_link_status")? == "up"))?;
    let peak = (replica.peak_mebibytes() << 20) as f64 / 1e6;
    Ok(vec![saving, cpu::used_by(replica.pid())?.as_secs_f64(), peak])
}

/// KEYS over 2 million keys, of which none matches.
fn keys(program: &CommandLine) -> Result<Vec<f64>> {
    let (server, mut client) = start(program, "")?;
    send_all(&mut client, (0..2_000_000).map(|n| format!("SET key:{n} value")))?;
    let before = cpu::used_by(server.pid())?;
    client.call("KEYS other:*")?;
    Ok(vec![(cpu::used_by(server.pid())? - before).as_secs_f64()])
}

/// 100,000 consumer groups with one consumer each.
fn groups(program: &CommandLine) -> Result<Vec<f64>> {
    let (_server, mut client) = start(program, "")?;
    let before = used_megabytes(&mut client)?;
    let group = |n| format!("XGROUP CREATE events group:{n} $ MKSTREAM");
    let consumer = |n| format!("XGROUP CREATECONSUMER events group:{n} worker");
    send_all(&mut client, (0..100_000).map(group).chain((0..100_000).map(consumer)))?;
    Ok(vec![used_megabytes(&mut client)? - before])
}

/// Three primaries and three replicas without clients, for 10 s.
fn idle_cluster(program: &CommandLine) -> Result<Vec<f64>> {
    const PERIOD: Duration = Duration::from_secs(10);
    let node = program.with("--cluster-enabled yes --cluster-port {bus}");
    let servers: Vec<Server> = (0..6).map(|_| node.start()).collect::<Result<_>>()?;
    cluster::form(&Vec::from_iter(&servers), 3)?;
    for primary in 0..3 {
        cluster::replicate(&servers[primary + 3], &servers[primary])?;
    }
    servers[3..].iter().try_for_each(|node| node.try_wait_for_info("master_link_status", "up"))?;
    sleep(Duration::from_secs(3));
    let used = || servers.iter().map(|node| cpu::used_by(node.pid())).sum::<Result<Duration>>();
    let before = used()?;
    sleep(PERIOD);
    Ok(vec![(used()? - before).div_duration_f64(PERIOD) * 100.0])
}
