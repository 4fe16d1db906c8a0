//! A primary that is partitioned together with a client: `min-replicas-max-lag` stops its writes.

use super::running::{RunningLayout, SERVER, connect};
use super::{Fault, LAYOUTS};
use anyhow::{Result, ensure};
use std::thread;
use std::time::{Duration, Instant};
use testkit::try_until;

/// The examples' `min-replicas-max-lag`, and what the count of replicas may lie behind.
const LAG: Duration = Duration::from_secs(12);
const PAUSE: Duration = Duration::from_millis(10);

/// Runs the test, and reports how long writes were accepted and how many were lost.
pub(crate) fn run() -> Result<()> {
    let mut running = RunningLayout::start(&LAYOUTS[3], |_| Ok(()))?;
    let old = running.settle()?;
    let address = running.address(old, SERVER)?;
    running.inject(Fault::CutOff(old))?;
    let began = Instant::now();
    let (written, refusal) = running.lan.inside(old, || {
        let mut connection = connect(address)?;
        for written in 0.. {
            let said = connection.ask(&format!("SET isolated:{written} 1"))?;
            if said != "OK" || began.elapsed() > LAG * 2 {
                return Ok((written, said));
            }
            thread::sleep(PAUSE);
        }
        Ok((0, String::new()))
    })?;
    let took = began.elapsed();
    ensure!(refusal.starts_with("-NOREPLICAS") && took <= LAG, "{refusal} after {took:?}");
    try_until("another is the primary", || {
        let role = |host| running.connect(host, SERVER)?.info("role");
        let others = running.layout.servers.iter().filter(|host| **host != old);
        Ok(others.into_iter().any(|host| role(*host).is_ok_and(|is| is == "master")).then_some(()))
    })?;
    running.repair(Fault::CutOff(old))?;
    let primary = running.settle()?;
    ensure!(primary != old, "the old primary is the new one");
    let left = running.connect(primary, SERVER)?.ask("KEYS isolated:*")?;
    let seconds = took.as_secs_f64();
    println!("a primary that was cut off took {written} writes in {seconds:.1} s, then refused");
    ensure!(left == "Array([])", "writes of the old primary are there: {left}");
    Ok(())
}
