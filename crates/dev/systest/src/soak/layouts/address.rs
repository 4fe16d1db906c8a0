//! The virtual IP that `holdfast-vip` moves. Requests to it, with a one-second timeout, must resume
//! after a partition of its host, a kill of its server, or a manual failover.

use super::running::{Role, RunningLayout, SENTINEL, SERVER, connect};
use super::{Fault, LAYOUTS};
use crate::lan::{Host, Lan};
use anyhow::{Result, ensure};
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::connection::{Address, Connection};
use testkit::sentinel::NAME;
use testkit::{Writers, holdfast, try_until, try_wait_until};

const ADDRESS: &str = "10.0.0.100";
const SCRIPT: &str = include_str!("../../../../../holdfast/src/share/holdfast-vip");
/// The loop must go on within this.
const TARGET: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(50);

/// Runs the three faults, and prints a row for each.
pub(super) fn run() -> Result<()> {
    println!("\n{:<46} {:>11}", format!("requests to {ADDRESS}"), "no answer");
    let mut running = RunningLayout::start(&LAYOUTS[3], prepare)?;
    running.settle()?;
    let mut slow = 0;
    for what in ["its host is cut off", "its server is killed", "SENTINEL FAILOVER"] {
        let old = try_until("one host has the address", || Ok(holder(&running)))?;
        let gap = during(&running.lan.clone(), || {
            let fault = match what {
                "its host is cut off" => Fault::CutOff(old),
                "its server is killed" => Fault::Killed(old, Role::Server),
                _ => {
                    running.connect(old, SENTINEL)?.ask(&format!("SENTINEL FAILOVER {NAME}"))?;
                    return moved(&running, old);
                }
            };
            running.inject(fault)?;
            moved(&running, old)?;
            running.repair(fault)?;
            running.settle().map(drop)
        })?;
        let late = if gap > TARGET { "  <- too long" } else { "" };
        slow += usize::from(gap > TARGET);
        println!("{what:<46} {:>9.1} s{late}", gap.as_secs_f64());
        running.settle()?;
    }
    ensure!(slow == 0, "{slow} times the address was away for more than {TARGET:?}");
    Ok(())
}

/// Gives each host its own script and configuration file, because the script locks that file.
fn prepare(dir: &Path) -> Result<()> {
    symlink(holdfast(), dir.join("holdfast"))?;
    for host in 1..=3 {
        // Sentinel sets the environment of scripts, so the script itself names its file.
        let settings = dir.join(format!("vip{host}.conf"));
        fs::write(&settings, format!("{NAME} {ADDRESS}\n"))?;
        let named = format!("settings={}", settings.display());
        let text = SCRIPT.replace("settings=${HOLDFAST_VIP_CONF:-/etc/holdfast/vip.conf}", &named);
        ensure!(text != SCRIPT, "the script reads its settings elsewhere");
        let script = dir.join(format!("holdfast-vip{host}"));
        fs::write(&script, text)?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
        let file = dir.join(format!("host{host}/sentinel.conf"));
        let mut file = OpenOptions::new().append(true).open(file)?;
        for kind in ["notification-script", "client-reconfig-script"] {
            writeln!(file, "sentinel {kind} {NAME} {}", script.display())?;
        }
    }
    Ok(())
}

/// The host that has the address, if only one has.
fn holder(running: &RunningLayout) -> Option<Host> {
    let has = |host: &&Host| {
        let mut show = Command::new("ip");
        show.args(["-o", "addr", "show", "to", ADDRESS]);
        let shown = running.lan.command(**host, &show).output();
        shown.is_ok_and(|shown| !shown.stdout.is_empty())
    };
    match running.layout.servers.iter().filter(has).collect::<Vec<_>>()[..] {
        [host] => Some(*host),
        _ => None,
    }
}

/// Waits until another host answers at the address, and `old` has removed it, even if partitioned.
fn moved(running: &RunningLayout, old: Host) -> Result<()> {
    try_wait_until("another host answers at the address", || {
        let answers = running.lan.inside(Host::D, || {
            let mut connection = connect_to_address()?;
            Ok(connection.info("role")? == "master" && connection.ask("SET moved 1")? == "OK")
        });
        let has_moved = holder(running).is_some_and(|host| host != old);
        Ok(answers.unwrap_or(false) && has_moved)
    })
}

/// The longest time without an answer at the address while `work` runs.
fn during(lan: &Lan, work: impl FnOnce() -> Result<()>) -> Result<Duration> {
    let writers = Writers::new(|_| lan.inside(Host::D, connect_to_address))
        .pause(PAUSE)
        .reconnect_after(Duration::ZERO);
    let began = Instant::now();
    let (history, ()) = writers.during(|history| {
        work()?;
        history.wait_for_writes(1)
    })?;
    Ok(history.longest_outage(began..Instant::now()))
}

fn connect_to_address() -> Result<Connection> {
    connect(Address(SocketAddr::new(ADDRESS.parse()?, SERVER)))
}
