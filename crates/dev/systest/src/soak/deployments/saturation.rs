//! `cargo systest failover/saturation`: load alone must cause no failover.
//!
//! A replica set with three copies and default timeouts takes pipelined writes as fast as it can.
//! Meanwhile its servers save snapshots and rewrite their AOFs, and a replica resyncs in full.

use super::hosts::{self, COUNT, NamedHosts, PASSWORD, Shape};
use crate::lan::Lan;
use crate::options::Options;
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};
use testkit::connection::{Address, Connection};
use testkit::{in_parallel, with_load};
use wire::value::Value;

const CLIENTS: u64 = 16;
const PIPELINE: u64 = 32;
const VALUE_BYTES: usize = 200;
/// The interval between snapshots, and how many of them pass between full syncs.
const ROUND: Duration = Duration::from_secs(30);
const ROUNDS_PER_SYNC: usize = 20;

pub(crate) fn run(options: &Options) -> Result<()> {
    let lan = Lan::of(&hosts::ALL)?;
    let mut hosts = NamedHosts::new(&lan, &options.ours, Shape { shards: 1, replicas: 2 })?;
    let result = lan.inside(hosts::CLIENT, || saturate(&mut hosts, options));
    result.with_context(|| hosts.logs())
}

fn saturate(hosts: &mut NamedHosts<'_>, options: &Options) -> Result<()> {
    super::found(hosts)?;
    hosts.settle()?;
    let primary = hosts.count_primaries()?.iter().position(|count| *count > 0);
    let primary = primary.context("there is no primary")?;
    let (proxy, began) = (hosts.proxy_address(primary), Instant::now());
    let duration = Duration::from_secs_f64(options.hours * 3600.0);
    let clients = |stop: &AtomicBool| {
        in_parallel(0..CLIENTS, |client| write(proxy, client, options.keys, stop))
    };
    let (writes, removals) = with_load(clients, || disturb(hosts, primary, duration))?;
    let rate = writes.iter().sum::<u64>() / began.elapsed().as_secs().max(1);
    println!("{rate} writes per second, no failover, and three copies in sync at the end");
    println!("at {removals} of the checks, a copy was out of sync without a full sync");
    Ok(())
}

/// Returns how often it has found fewer than three copies in sync.
fn disturb(hosts: &mut NamedHosts<'_>, primary: usize, duration: Duration) -> Result<usize> {
    let (end, promotions) = (Instant::now() + duration, hosts.count_promotions());
    let mut removals = 0;
    for round in (0..).take_while(|_| Instant::now() < end) {
        sleep(ROUND);
        ensure!(hosts.count_promotions() == promotions, "a failover in round {round}");
        let is_whole = hosts.client(primary)?.info("lossless_copies")? == "3";
        removals += usize::from(!is_whole);
        if round % ROUNDS_PER_SYNC == 2 {
            let replica = (primary + 1) % COUNT;
            hosts.stop(|host| host == replica, Signal::KILL)?;
            hosts.wipe(replica)?;
            hosts.start(replica)?;
            hosts.wait_until_ready().context("after a full sync")?;
        } else {
            hosts.client(round % COUNT)?.query("BGSAVE SCHEDULE")?;
        }
    }
    hosts.settle().context("at the end")?;
    ensure!(hosts.count_promotions() == promotions, "a failover at the end");
    Ok(removals)
}

/// Writes until it is stopped, and returns the number of writes. All have to succeed.
fn write(proxy: Address, client: u64, keys: u64, stop: &AtomicBool) -> Result<u64> {
    let mut connection = Connection::with_timeout(Duration::from_secs(60), proxy)?;
    connection.query(&format!("AUTH {PASSWORD}"))?;
    let (value, mut count) = ("v".repeat(VALUE_BYTES), 0);
    while !stop.load(Relaxed) {
        let set = |number| format!("SET key:{} {value}", (number * CLIENTS + client) % keys);
        let lines: Vec<String> = (count..count + PIPELINE).map(set).collect();
        for reply in connection.pipeline(&lines)? {
            ensure!(!matches!(reply, Value::Error(_)), "{reply:?}");
        }
        count += PIPELINE;
    }
    Ok(count)
}
