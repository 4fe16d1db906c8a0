//! `cargo systest failover/sick-hosts`: for how long writes pause while one host of a deployment
//! has a bad disk or a bad link.
//!
//! Each round starts a deployment with three copies and default timeouts. One client for each
//! shard increments a counter through the proxy port of a healthy host. The control is Valkey with
//! three Sentinels, behind `holdfast proxy --sentinel`.

use super::hosts::{self, COUNT, NamedHosts, PASSWORD, Shape};
use crate::lan::{Host, Lan};
use crate::options::Options;
use crate::soak::clients::servers::{self, ProxiedServers};
use crate::soak::disk::Disk;
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::thread::sleep;
use std::time::{Duration, Instant};
use testkit::Writers;
use testkit::connection::{Address, Connection};

/// A longer time without an acknowledged write is a pause, in seconds.
const PAUSE: f64 = 0.1;
/// One key for each of three shards.
const KEYS: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    FullDisk,
    /// The filesystem has become read-only after an error.
    FailedDisk,
    StalledDisk,
    /// The disk stalls again and again, for 500 ms.
    SlowDisk,
    /// 30% in each direction.
    PacketLoss,
    /// 100 ms in each direction.
    Delay,
    /// The host is cut off for 2 s in every 5.
    Flapping,
    Silence,
}

/// Each fault with its name, how long it lasts, and for how long in all writes may pause, in
/// seconds.
const FAULTS: [(Fault, &str, u64, f64); 8] = [
    (Fault::FullDisk, "full disk", 15, 2.0),
    (Fault::FailedDisk, "failed disk", 15, 2.0),
    (Fault::StalledDisk, "stalled disk", 15, 5.0),
    (Fault::SlowDisk, "slow disk", 15, 5.0),
    (Fault::PacketLoss, "packet loss", 60, 3.0),
    (Fault::Delay, "delay", 60, 3.0),
    (Fault::Flapping, "flapping link", 60, 3.0),
    (Fault::Silence, "silence", 7, 0.3),
];

/// The sick host's name in the table, the number of shards, and whether the host has a primary.
const VICTIMS: [(&str, usize, bool); 3] =
    [("primary", 1, true), ("replica", 1, false), ("cluster", 3, true)];

/// The faults of the control's primary, which last for longer than `down-after-milliseconds`.
const CONTROLS: [(Fault, &str); 2] =
    [(Fault::FullDisk, "valkey: full disk"), (Fault::PacketLoss, "valkey: packet loss")];
const CONTROL_DURATION: Duration = Duration::from_secs(60);

/// What a round has cost.
struct Outcome {
    /// In seconds, in the shard that has paused for longest.
    pauses: Vec<f64>,
    failovers: usize,
    /// The primaries that the sick host had.
    primaries: usize,
}

/// Runs the rows that match `--only`, and prints them.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut misses = Vec::new();
    println!("{:<24}  paused  limit  failovers  pauses", "fault");
    for (fault, fault_name, seconds, limit) in FAULTS {
        for (victim, shards, has_primary) in VICTIMS {
            let name = format!("{victim}: {fault_name}");
            // `failover/lossless` has the silent primaries.
            if !name.contains(&options.only) || fault == Fault::Silence && has_primary {
                continue;
            }
            for _ in 0..options.rounds {
                let lan = Lan::of(&hosts::ALL)?;
                let mut hosts =
                    NamedHosts::new(&lan, &options.ours, Shape { shards, replicas: 2 })?;
                let duration = Duration::from_secs(seconds);
                let round = || measure(&lan, &mut hosts, fault, duration, has_primary);
                let outcome = lan.inside(hosts::CLIENT, round);
                let Outcome { pauses, failovers, primaries } =
                    outcome.with_context(|| format!("{name}\n{}", hosts.logs()))?;
                let paused = total(&pauses);
                println!("{name:<24}  {paused:>6.2}  {limit:>5.1}  {failovers:>9}  {pauses:.2?}");
                if paused > limit || failovers > primaries {
                    misses.push(format!("{name}\n{}", hosts.logs()));
                }
            }
        }
    }
    for (fault, name) in CONTROLS.into_iter().filter(|(_, name)| name.contains(&options.only)) {
        for _ in 0..options.rounds {
            let lan = Lan::of(&servers::HOSTS)?;
            let round = || measure_control(&lan, options, fault);
            let Outcome { pauses, failovers, .. } =
                lan.inside(servers::CLIENT, round).context(name)?;
            let (paused, count) = (total(&pauses), pauses.len());
            println!("{name:<24}  {paused:>6.2}  {:>5}  {failovers:>9}  {count} in all", "none");
        }
    }
    ensure!(misses.is_empty(), "over the target: {}", misses.join("\n"));
    Ok(())
}

fn measure_control(lan: &Lan, options: &Options, fault: Fault) -> Result<Outcome> {
    let servers = ProxiedServers::start_with_disk(lan, &options.ours)?;
    let pauses = measure_pauses(servers::PORT.into(), None, &KEYS[..1], || {
        sleep(Duration::from_secs(1));
        keep_up(lan, servers::HOSTS[0], &Vec::from_iter(&servers.disk), fault, CONTROL_DURATION)
    })
    .with_context(|| servers.logs())?;
    let failovers = (1..COUNT).filter(|replica| servers.is_primary(*replica)).count();
    Ok(Outcome { pauses, failovers, primaries: 1 })
}

fn measure(
    lan: &Lan,
    hosts: &mut NamedHosts<'_>,
    fault: Fault,
    duration: Duration,
    has_primary: bool,
) -> Result<Outcome> {
    hosts.mount_disks()?;
    super::found(hosts)?;
    super::populate(hosts)?;
    // Servers may have been slow while they took the keys, and remember that for ten seconds.
    sleep(Duration::from_secs(11));
    let primaries = hosts.count_primaries()?;
    let victim = primaries.iter().position(|count| (*count > 0) == has_primary);
    let victim = victim.context("no host has that role")?;
    let (proxy, promotions) = (hosts.proxy_address((victim + 1) % COUNT), hosts.count_promotions());
    let keys = &KEYS[..hosts.shape.shards];
    let pauses = measure_pauses(proxy, Some(PASSWORD), keys, || {
        sleep(Duration::from_secs(1));
        keep_up(lan, hosts::ALL[victim], &Vec::from_iter(hosts.disks_of(victim)), fault, duration)
    })?;
    let failovers = hosts.count_promotions() - promotions;
    repair(lan, hosts, victim, fault)?;
    hosts.wait_until_ready().context("after the repair")?;
    Ok(Outcome { pauses, failovers, primaries: primaries[victim] })
}

fn total(pauses: &[f64]) -> f64 {
    pauses.iter().sum()
}

fn keep_up(lan: &Lan, host: Host, disks: &[&Disk], fault: Fault, duration: Duration) -> Result<()> {
    let end = Instant::now() + duration;
    let mut _relay = None;
    match fault {
        Fault::FullDisk => disks.iter().try_for_each(|disk| disk.fill())?,
        Fault::FailedDisk => disks.iter().try_for_each(|disk| disk.remount("abort"))?,
        Fault::StalledDisk => stall(disks, duration)?,
        Fault::SlowDisk => {
            while Instant::now() < end {
                stall(disks, Duration::from_millis(500))?;
            }
        }
        Fault::PacketLoss => _relay = Some(lan.degrade(host, 30, 0)?),
        Fault::Delay => _relay = Some(lan.degrade(host, 0, 100)?),
        Fault::Flapping => {
            while Instant::now() < end {
                lan.unplug(host)?;
                sleep(Duration::from_secs(2));
                lan.plug(host)?;
                sleep(Duration::from_secs(3));
            }
        }
        Fault::Silence => lan.unplug(host)?,
    }
    sleep(end.saturating_duration_since(Instant::now()));
    Ok(())
}

fn stall(disks: &[&Disk], time: Duration) -> Result<()> {
    let Some((first, others)) = disks.split_first() else {
        sleep(time);
        return Ok(());
    };
    first.stall(|| stall(others, time))
}

fn repair(lan: &Lan, hosts: &mut NamedHosts<'_>, victim: usize, fault: Fault) -> Result<()> {
    match fault {
        Fault::FullDisk => hosts.disks_of(victim).try_for_each(Disk::empty),
        // A filesystem that is in use cannot be mounted again.
        Fault::FailedDisk => {
            hosts.stop(|host| host == victim, Signal::TERM)?;
            hosts.disks_of(victim).try_for_each(Disk::repair)?;
            hosts.start(victim)
        }
        _ => lan.plug(hosts::ALL[victim]),
    }
}

/// Increments each key with a client of its own while `action` runs. Returns the pauses, in
/// seconds, of the client that has paused the longest in total.
fn measure_pauses(
    proxy: Address,
    password: Option<&str>,
    keys: &[&str],
    action: impl FnOnce() -> Result<()>,
) -> Result<Vec<f64>> {
    let connect = |_| {
        let mut connection = Connection::with_timeout(Duration::from_secs(10), proxy)?;
        if let Some(password) = password {
            connection.expect_ok(&["AUTH", password])?;
        }
        Ok(connection)
    };
    let writers = Writers::new(connect)
        .count(keys.len())
        .increment(keys.iter().copied())
        .stay_after_error_reply()
        .pause(Duration::from_millis(5));
    let began = Instant::now();
    let (history, ()) = writers.during(|_| action())?;
    let gaps = history.gaps(began..Instant::now());
    history.check_increments()?;
    let failures = history.failures();
    ensure!(failures.connects == 0, "the proxy of a healthy host refused a client: {failures:?}");
    let pauses = |gaps: &Vec<Duration>| {
        Vec::from_iter(gaps.iter().map(Duration::as_secs_f64).filter(|gap| *gap > PAUSE))
    };
    Ok(gaps.iter().map(pauses).max_by(|a, b| total(a).total_cmp(&total(b))).unwrap_or_default())
}
