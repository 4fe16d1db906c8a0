//! `cargo systest failover/sentinel-layouts`: the faults that each layout of `examples/sentinel`
//! survives.
//!
//! Hosts are network namespaces. In turn, every process is killed, every host is isolated and every
//! pair of hosts is partitioned, for [`FAULT`] each, while a client on its own host writes to the
//! primary that the Sentinels report. A layout survives a fault if writes resume during it. The
//! faults that it does not survive are listed in [`LAYOUTS`] and in the README of each example.
//!
//! Finally, [`address`] tests the virtual IP that `holdfast-vip` moves.

mod address;
pub(crate) mod isolated;
mod running;

use crate::lan::Host::{self, A, B, C};
use anyhow::{Result, ensure};
use running::{Role, RunningLayout, SENTINEL, SERVER, connect};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};
use testkit::{Writers, in_parallel, sentinel};

/// How long a fault lasts, and in which last part of it the client must have written.
const FAULT: Duration = Duration::from_secs(20);
const LAST: Duration = Duration::from_secs(4);
/// The name of the virtual IP test.
const ADDRESS: &str = "address";
/// The number of concurrent cases; they mostly wait.
const AT_ONCE: usize = 3;

/// What happens to a layout.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Killed(Host, Role),
    CutOff(Host),
    Apart([Host; 2]),
}

/// A layout's directory, its hosts with what runs there, and what it does not survive.
struct Layout {
    name: &'static str,
    servers: &'static [Host],
    sentinels: &'static [Host],
    fatal: &'static [Fault],
}

static LAYOUTS: [Layout; 4] = [
    Layout {
        name: "1-one-server",
        servers: &[A],
        sentinels: &[],
        fatal: &[Fault::Killed(A, Role::Server), Fault::CutOff(A)],
    },
    Layout {
        name: "2-pair-one-sentinel",
        servers: &[A, B],
        sentinels: &[C],
        // Clients ask the Sentinel where to write.
        fatal: &[Fault::Killed(C, Role::Sentinel), Fault::CutOff(C)],
    },
    Layout {
        name: "3-two-hosts",
        servers: &[A, B],
        sentinels: &[A, B],
        fatal: &[Fault::CutOff(A)],
    },
    Layout { name: "4-three-hosts", servers: &[A, B, C], sentinels: &[A, B, C], fatal: &[] },
];

impl Layout {
    fn faults(&self) -> Vec<Fault> {
        let mut hosts: Vec<Host> = self.servers.iter().chain(self.sentinels).copied().collect();
        hosts.sort();
        hosts.dedup();
        let killed = |hosts: &[Host], kind| {
            hosts.iter().map(move |host| Fault::Killed(*host, kind)).collect::<Vec<_>>()
        };
        let mut faults = killed(self.servers, Role::Server);
        faults.extend(killed(self.sentinels, Role::Sentinel));
        faults.extend(hosts.iter().map(|host| Fault::CutOff(*host)));
        for (index, host) in hosts.iter().enumerate() {
            faults.extend(hosts[index + 1..].iter().map(|other| Fault::Apart([*host, *other])));
        }
        faults
    }
}

impl Fault {
    fn name(self) -> String {
        match self {
            Fault::Killed(host, kind) => format!("{} on {host:?} killed", kind.name()),
            Fault::CutOff(host) => format!("host {host:?} cut off"),
            Fault::Apart([one, two]) => format!("{one:?} and {two:?} apart"),
        }
    }
}

/// Runs the cases that match `--only`: the faults first, then the virtual IP.
pub(crate) fn run(options: &super::Options) -> Result<()> {
    let only = options.only.as_str();
    if only != ADDRESS {
        survive(only)?;
    }
    if ADDRESS.contains(only) {
        address::run()?;
    }
    Ok(())
}

/// Runs the faults, and prints a row for each.
fn survive(only: &str) -> Result<()> {
    let mut cases: Vec<(&'static Layout, Fault)> = Vec::new();
    for layout in &LAYOUTS {
        cases.extend(layout.faults().into_iter().map(|fault| (layout, fault)));
    }
    cases.retain(|(layout, fault)| format!("{} {}", layout.name, fault.name()).contains(only));
    ensure!(!cases.is_empty(), "there is no such row");
    println!("{:<21} {:<24} {:<9} {:>11} {:>5}", "layout", "fault", "survives", "no write", "lost");
    let next = AtomicUsize::new(0);
    let failures = in_parallel(0..AT_ONCE, |_| {
        let mut failures = Vec::new();
        while let Some((layout, fault)) = cases.get(next.fetch_add(1, Relaxed)) {
            let name = format!("{:<21} {:<24}", layout.name, fault.name());
            failures
                .extend(play(layout, *fault, &name).err().map(|error| format!("{name} {error:#}")));
        }
        Ok(failures)
    })?;
    super::report(&failures.concat())
}

/// Runs a fault until all is well again, and prints its row. Fails unless it is as documented.
fn play(layout: &'static Layout, fault: Fault, name: &str) -> Result<()> {
    let mut running = RunningLayout::start(layout, |_| Ok(()))?;
    running.settle()?;
    let sentinels = layout.sentinels.iter().map(|host| running.address(*host, SENTINEL));
    let sentinels = sentinels.collect::<Result<Vec<_>>>()?;
    let first_server = running.address(layout.servers[0], SERVER)?;
    let connect_to_primary = || {
        if sentinels.is_empty() {
            connect(first_server)
        } else {
            sentinel::connect_to_primary(&sentinels, connect)
        }
    };
    let lan = Arc::clone(&running.lan);
    let writers = Writers::new(|_| lan.inside(Host::D, connect_to_primary))
        .pause(Duration::from_millis(20))
        .reconnect_after(Duration::from_secs(1));
    let (history, (period, primary)) = writers.during(|history| {
        history.wait_for_writes(20)?;
        let began = Instant::now();
        running.inject(fault)?;
        thread::sleep(FAULT);
        let period = began..Instant::now();
        running.repair(fault)?;
        Ok((period, running.settle()?))
    })?;
    let lost = history.count_lost(&mut running.connect(primary, SERVER)?)?;
    let survived = history.has_write_in(period.end - LAST..period.end);
    let outage = format!("{:.1} s", history.longest_outage(period).as_secs_f64());
    let (word, outage) = if survived { ("yes", &*outage) } else { ("no", "-") };
    println!("{name} {word:<9} {outage:>11} {lost:>5}");
    ensure!(survived != layout.fatal.contains(&fault), "is not as the README of the example says");
    Ok(())
}
