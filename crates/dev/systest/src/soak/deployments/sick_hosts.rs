//! `cargo systest failover/sick-hosts`: for how long writes pause while one host of a deployment
//! has a bad disk or a bad link.
//!
//! Each round starts a deployment with three copies and default timeouts. One client for each
//! shard increments a counter through the proxy port of a healthy host. The control is Valkey with
//! three Sentinels, behind `holdfast proxy --sentinel`.

use super::hosts::{self, COUNT, Hosts, PASSWORD, Shape};
use crate::lan::{Host, Lan};
use crate::options::Options;
use crate::soak::clients::site::{self, Site};
use crate::soak::disk::Disk;
use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};
use testkit::connection::{Address, Connection};
use testkit::{in_parallel, with_load};
use wire::value::Value;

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
                let mut hosts = Hosts::new(&lan, &options.ours, Shape { shards, replicas: 2 })?;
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
            let lan = Lan::of(&site::HOSTS)?;
            let round = || measure_control(&lan, options, fault);
            let Outcome { pauses, failovers, .. } =
                lan.inside(site::CLIENT, round).context(name)?;
            let (paused, count) = (total(&pauses), pauses.len());
            println!("{name:<24}  {paused:>6.2}  {:>5}  {failovers:>9}  {count} in all", "none");
        }
    }
    ensure!(misses.is_empty(), "over the target: {}", misses.join("\n"));
    Ok(())
}

fn measure_control(lan: &Lan, options: &Options, fault: Fault) -> Result<Outcome> {
    let site = Site::start_with_disk(lan, &options.ours)?;
    let client = |stop: &AtomicBool| increment(site::PORT.into(), None, KEYS[0], stop);
    let (pauses, ()) = with_load(client, || {
        sleep(Duration::from_secs(1));
        keep_up(lan, site::HOSTS[0], &Vec::from_iter(&site.disk), fault, CONTROL_DURATION)
    })
    .with_context(|| site.logs())?;
    let failovers = (1..COUNT).filter(|replica| site.is_primary(*replica)).count();
    Ok(Outcome { pauses, failovers, primaries: 1 })
}

fn measure(
    lan: &Lan,
    hosts: &mut Hosts<'_>,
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
    let clients =
        |stop: &AtomicBool| in_parallel(keys, |key| increment(proxy, Some(PASSWORD), key, stop));
    let (pauses, ()) = with_load(clients, || {
        sleep(Duration::from_secs(1));
        keep_up(lan, hosts::ALL[victim], &Vec::from_iter(hosts.disks_of(victim)), fault, duration)
    })?;
    let failovers = hosts.count_promotions() - promotions;
    repair(lan, hosts, victim, fault)?;
    hosts.wait_until_ready().context("after the repair")?;
    let pauses = pauses.into_iter().max_by(|a, b| total(a).total_cmp(&total(b)));
    Ok(Outcome { pauses: pauses.unwrap_or_default(), failovers, primaries: primaries[victim] })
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

fn repair(lan: &Lan, hosts: &mut Hosts<'_>, victim: usize, fault: Fault) -> Result<()> {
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

/// Increments a counter until it is stopped, and returns the pauses in seconds.
fn increment(
    proxy: Address,
    password: Option<&str>,
    key: &str,
    stop: &AtomicBool,
) -> Result<Vec<f64>> {
    let (mut connection, mut highest) = (None, 0);
    let (mut pauses, mut served) = (Vec::new(), Instant::now());
    let pause_since = |time: Instant| Some(time.elapsed().as_secs_f64()).filter(|gap| *gap > PAUSE);
    while !stop.load(Relaxed) {
        let client = match &mut connection {
            Some(client) => client,
            None => {
                let mut client = Connection::with_timeout(Duration::from_secs(10), proxy)?;
                if let Some(password) = password {
                    client.query(&format!("AUTH {password}"))?;
                }
                connection.insert(client)
            }
        };
        match client.call(&format!("INCR {key}")) {
            Ok(Value::Integer(count)) if count <= highest => bail!("{count} follows {highest}"),
            Ok(Value::Integer(count)) => {
                pauses.extend(pause_since(served));
                (highest, served) = (count, Instant::now());
            }
            Ok(_) => {}
            Err(_) => connection = None,
        }
        sleep(Duration::from_millis(5));
    }
    pauses.extend(pause_since(served));
    Ok(pauses)
}
