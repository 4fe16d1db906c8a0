//! A replica is attached to a million keys under paced writes. The longest event-loop iteration of
//! the measured end must stay under two milliseconds, and both must be equal in the end.

use super::{LONGEST, StringWriter, longest_during, ours, poll, print_longest_pause};
use crate::options::Options;
use anyhow::{Result, ensure};
use std::thread;
use std::time::{Duration, Instant};
use testkit::Server;
use testkit::cores::on_server_core;
use testkit::replication::wait_for_replica;

pub(crate) fn run(options: &Options) -> Result<()> {
    (0..options.rounds).try_for_each(|_| full_sync(options))
}

fn full_sync(options: &Options) -> Result<()> {
    let program = ours(options).with("--enable-debug-command yes");
    // Each end gets a core; the writer shares that of the end which is not being measured.
    let (measured, other) = (on_server_core(|| program.start())?, program.start()?);
    let is_primary = !options.measure_replica;
    let (primary, replica) = if is_primary { (measured, other) } else { (other, measured) };
    let mut writer = StringWriter::fill(primary.port, options, 32)?;
    let (paced, (took, of_primary, of_replica)) =
        writer.during(options.rate / 100, || attach(&primary, &replica))?;
    wait_for_replica(&primary, &replica)?;
    let digest = primary.query("DEBUG DIGEST")?;
    ensure!(replica.query("DEBUG DIGEST")? == digest, "the replica has other data");
    println!("synced in {took:.1?} under {} writes", paced.writes);
    println!("longest iteration: primary {of_primary} µs, replica {of_replica} µs");
    print_longest_pause(Duration::from_secs(5))?;
    let longest = if is_primary { of_primary } else { of_replica };
    ensure!(longest <= LONGEST, "an iteration of the measured server took over {LONGEST} µs");
    Ok(())
}

/// Attaches the replica, and returns the sync time and each server's longest event-loop iteration.
fn attach(primary: &Server, replica: &Server) -> Result<(Duration, u64, u64)> {
    let (mut took, mut of_replica) = (Duration::ZERO, 0);
    // The writer has found its pace.
    thread::sleep(Duration::from_secs(1));
    let of_primary = longest_during(&mut primary.connect()?, |_| {
        of_replica = longest_during(&mut replica.connect()?, |client| {
            let began = Instant::now();
            client.query(&format!("REPLICAOF 127.0.0.1 {}", primary.port))?;
            poll("the replica does not come up", || {
                Ok(client.info_in("replication", "master_link_status")?.as_deref() == Some("up"))
            })?;
            took = began.elapsed();
            // The replica catches up with the writes of that time.
            thread::sleep(Duration::from_secs(1));
            Ok(())
        })?;
        Ok(())
    })?;
    Ok((took, of_primary, of_replica))
}
