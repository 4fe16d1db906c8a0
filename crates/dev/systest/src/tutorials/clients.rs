//! Third-party client libraries. Each finds the primary through Sentinel or in a cluster, as its
//! documentation describes, and must keep working through a failover and node kills.
//!
//! Each library has one program, run as `PROGRAM PART MODE KEY PORT…`. `push` pushes numbered jobs,
//! publishes each number and reads the TTL of a session key; `pop` pops the jobs; `hear`
//! subscribes. The program prints these lines: `pushed N` once acknowledged; `ends MS`, the
//! session's expiry in Unix time; `popped N`; `heard N`; `subscribed` when the program rather than
//! the library has subscribed; and `error …` when it retries.

mod libraries;
mod runner;

use super::sandbox::{PORTS, Sandbox, until};
use super::sentinels::{self, primary};
use super::view::{linked, only_replica, owner, whole};
use anyhow::{Context, Result, ensure};
use libraries::{LIBRARIES, Library};
use runner::{Runner, TAG};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use testkit::Program;

/// For libraries that wait long before they connect again.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    let modules = libraries::modules();
    let mut installed = Vec::new();
    for library in &LIBRARIES {
        if let Some(version) = library.version(sandbox, &modules)? {
            installed.push((library, version));
        }
    }
    println!("not tried: StackExchange.Redis, which needs NuGet");
    ensure!(!installed.is_empty(), "no client library is installed");
    let mut play = Scenario { installed, modules, runners: Vec::new(), faults: Vec::new() };
    println!("\nby Sentinels");
    by_sentinels(sandbox, &mut play).context("by Sentinels")?;
    let mut faults = std::mem::take(&mut play.faults);
    sandbox.fact("by Sentinels", faults.join("; "));
    println!("\nin a cluster");
    in_a_cluster(sandbox, &mut play).context("in a cluster")?;
    sandbox.fact("in a cluster", play.faults.join("; "));
    faults.append(&mut play.faults);
    ensure!(sandbox.side == Program::Redis || faults.is_empty(), "{}", faults.join("; "));
    Ok(())
}

/// All running libraries.
struct Scenario {
    installed: Vec<(&'static Library, String)>,
    modules: PathBuf,
    runners: Vec<Runner>,
    /// What was wrong so far.
    faults: Vec<String>,
}

impl Scenario {
    fn start(&mut self, sandbox: &Sandbox, mode: &str, ports: &[u16]) -> Result<()> {
        for (library, version) in &self.installed {
            if library.modes.contains(&mode) {
                let named = (*library, version.as_str());
                self.runners.push(Runner::start(sandbox, &self.modules, named, mode, ports)?);
            }
        }
        self.get_on("at first", false)
    }

    /// Waits until all libraries make progress, and records a failure for any that does not.
    fn get_on(&mut self, when: &str, deaf: bool) -> Result<()> {
        let end = Instant::now() + TIMEOUT;
        while Instant::now() < end {
            self.runners.iter_mut().try_for_each(Runner::read)?;
            if self.runners.iter().all(|runner| runner.stuck(deaf).is_empty()) {
                break;
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        println!("{when}: the longest pauses in seconds, of producer, consumer, subscriber");
        for runner in &self.runners {
            let stuck = runner.stuck(deaf);
            let [push, pop, hear] = runner.pauses();
            println!("{:<20} {push:>6} {pop:>6} {hear:>6}", runner.name);
            if !stuck.is_empty() {
                self.faults.push(format!("{when}, {} does not {}", runner.name, stuck.join(", ")));
            }
        }
        Ok(())
    }

    fn mark(&mut self) -> Result<()> {
        self.runners.iter_mut().try_for_each(Runner::mark)
    }

    /// Ends all. Jobs that come out behind the last one have been lost.
    fn end(&mut self, sandbox: &Sandbox, port: u16) -> Result<()> {
        for runner in &mut self.runners {
            runner.close();
            let said = sandbox.query(port, &format!("-c lpush '{}jobs' 0", runner.key))?;
            ensure!(said.parse::<u64>().is_ok(), "the last job: {said}");
        }
        until("the last job is taken", || {
            self.runners.iter_mut().try_for_each(Runner::read)?;
            Ok(self.runners.iter().all(|runner| runner.has(0)))
        })?;
        println!(
            "{:<20} {:>6} {:>6} {:>6} {:>10} {:>6}  mostly",
            "", "jobs", "lost", "ms off", "subscribed", "errors"
        );
        self.faults.extend(self.runners.drain(..).flat_map(|runner| runner.judge()));
        Ok(())
    }
}

fn by_sentinels(sandbox: &mut Sandbox, play: &mut Scenario) -> Result<()> {
    sentinels::group(sandbox)?;
    play.start(sandbox, "sentinel", &sentinels::SENTINELS)?;
    let first = primary(sandbox)?;
    play.mark()?;
    sandbox.expect(sentinels::SENTINELS[0], "sentinel failover mymaster", "OK")?;
    until("another is the primary", || Ok(primary(sandbox)? != first))?;
    play.get_on("after SENTINEL FAILOVER", false)?;
    until("the old one follows", || Ok(sandbox.field(first, "master_link_status")? == "up"))?;
    let second = primary(sandbox)?;
    play.mark()?;
    sandbox.kill(second);
    play.get_on("after the primary's death", false)?;
    let last = primary(sandbox)?;
    ensure!(last != second, "{second} is dead, and the primary");
    play.end(sandbox, last)?;
    for port in sentinels::SENTINELS.into_iter().chain(sentinels::SERVERS) {
        sandbox.kill(port);
    }
    Ok(())
}

fn in_a_cluster(sandbox: &mut Sandbox, play: &mut Scenario) -> Result<()> {
    sandbox.cluster()?;
    let all: Vec<u16> = PORTS.collect();
    play.start(sandbox, "cluster", &all)?;
    let first = owner(sandbox, all[0], TAG)?;
    let heir = only_replica(sandbox, first)?;
    play.mark()?;
    sandbox.expect(heir, "cluster failover", "OK")?;
    until("the replica has taken over", || Ok(owner(sandbox, heir, TAG)? == heir))?;
    play.get_on("after CLUSTER FAILOVER", false)?;
    linked(sandbox, first)?;
    // Subscribers may use any node, so this continues until each subscriber's node has been killed.
    let (mut next, mut bereaved) = (Some(heir), Vec::new());
    while let Some(port) = next {
        for runner in &play.runners {
            if listens(sandbox, port, runner)? {
                bereaved.push(runner.key.clone());
            }
        }
        die(sandbox, play, port)?;
        next = None;
        for runner in play.runners.iter().filter(|runner| !bereaved.contains(&runner.key)) {
            for port in PORTS {
                next = next.or(listens(sandbox, port, runner)?.then_some(port));
            }
        }
    }
    play.end(sandbox, all[0])
}

fn listens(sandbox: &Sandbox, port: u16, runner: &Runner) -> Result<bool> {
    let said = sandbox.query(port, &format!("pubsub numsub '{}news'", runner.key))?;
    let count = said.lines().nth(1).with_context(|| format!("PUBSUB NUMSUB: {said}"))?;
    Ok(count != "0")
}

/// Kills and restarts a node. Its subscribers must be receiving messages again by then.
fn die(sandbox: &mut Sandbox, play: &mut Scenario, port: u16) -> Result<()> {
    play.mark()?;
    sandbox.kill(port);
    play.get_on(&format!("after the death of {port}"), true)?;
    sandbox.serve_node(port, &[])?;
    // Its primary may be the next to die.
    whole(sandbox, PORTS)?;
    play.mark()?;
    play.get_on(&format!("after the return of {port}"), false)
}
