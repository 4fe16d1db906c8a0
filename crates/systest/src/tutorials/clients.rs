//! Libraries by their names. Each finds the primary by Sentinels or in a cluster as its own
//! documentation has it, and goes on through a failover and deaths.
//!
//! A library has one program beside this file, which plays three parts at once. It is run as
//! `PROGRAM PART MODE KEY PORT…`: `push` pushes numbered jobs, tells each number to a channel and
//! looks at a session that has an end; `pop` takes the jobs; `hear` subscribes to the channel. On
//! lines of its own it says `pushed N` when that is acknowledged, `ends MS`, when the session would
//! end in Unix time, `popped N` and `heard N`; `subscribed`, when the program has done so and not
//! the library; and `error …` when it tries again.

mod libraries;
mod player;

use super::Tutorial;
use super::sentinels;
use super::stage::{PORTS, Side, Stage, covered, until};
use super::view::{linked, nodes, only_replica};
use anyhow::{Context, Result, ensure};
use libraries::{LIBRARIES, Library, Mode};
use player::Player;
use std::path::PathBuf;
use std::time::{Duration, Instant};

pub(crate) const TUTORIAL: Tutorial = Tutorial {
    name: "client-libraries",
    what: "clients by name",
    better: &["by Sentinels", "in a cluster"],
    compares: false,
    run,
};

/// For libraries that wait long before they connect again.
const TIMEOUT: Duration = Duration::from_secs(60);

fn run(stage: &mut Stage) -> Result<()> {
    let modules = libraries::modules();
    let mut installed = Vec::new();
    for library in &LIBRARIES {
        if let Some(version) = library.version(stage, &modules)? {
            installed.push((library, version));
        }
    }
    for (name, registry) in libraries::NEVER_TRIED {
        println!("not tried: {name}, which is had from {registry}");
    }
    ensure!(!installed.is_empty(), "there is nobody to play");
    let mut play = Play { installed, modules, players: Vec::new(), faults: Vec::new() };
    println!("\nby Sentinels");
    by_sentinels(stage, &mut play).context("by Sentinels")?;
    let mut faults = std::mem::take(&mut play.faults);
    stage.fact("by Sentinels", faults.join("; "));
    println!("\nin a cluster");
    in_a_cluster(stage, &mut play).context("in a cluster")?;
    stage.fact("in a cluster", play.faults.join("; "));
    faults.append(&mut play.faults);
    ensure!(stage.side == Side::Real || faults.is_empty(), "{}", faults.join("; "));
    Ok(())
}

/// All libraries at play.
struct Play {
    installed: Vec<(&'static Library, String)>,
    modules: PathBuf,
    players: Vec<Player>,
    /// What was wrong so far.
    faults: Vec<String>,
}

impl Play {
    fn start(&mut self, stage: &Stage, mode: Mode, ports: &[u16]) -> Result<()> {
        for (library, version) in &self.installed {
            if library.modes.contains(&mode) {
                let named = (*library, version.as_str());
                self.players.push(Player::start(stage, &self.modules, named, mode, ports)?);
            }
        }
        self.get_on("at first", false)
    }

    /// Waits until all get on; who does not is at fault.
    fn get_on(&mut self, when: &str, deaf: bool) -> Result<()> {
        let end = Instant::now() + TIMEOUT;
        while Instant::now() < end {
            self.players.iter_mut().try_for_each(Player::read)?;
            if self.players.iter().all(|player| player.stuck(deaf).is_empty()) {
                break;
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        println!("{when}: the longest pauses in seconds, of who pushes, pops and hears");
        for player in &self.players {
            let stuck = player.stuck(deaf);
            let [push, pop, hear] = player.pauses();
            println!("{:<20} {push:>6} {pop:>6} {hear:>6}", player.name);
            if !stuck.is_empty() {
                self.faults.push(format!("{when}, {} does not {}", player.name, stuck.join(", ")));
            }
        }
        Ok(())
    }

    fn mark(&mut self) -> Result<()> {
        self.players.iter_mut().try_for_each(Player::read)?;
        self.players.iter_mut().for_each(Player::mark);
        Ok(())
    }

    /// Ends all. Jobs that come out behind the last one have been lost.
    fn end(&mut self, stage: &Stage, port: u16) -> Result<()> {
        self.players.iter_mut().for_each(Player::close);
        for player in &self.players {
            let said = stage.say(port, &format!("-c lpush '{}jobs' 0", player.key))?;
            ensure!(said.parse::<u64>().is_ok(), "the last job: {said}");
        }
        until("the last job is taken", || {
            self.players.iter_mut().try_for_each(Player::read)?;
            Ok(self.players.iter().all(|player| player.has(0)))
        })?;
        println!(
            "{:<20} {:>6} {:>6} {:>6} {:>10} {:>6}  mostly",
            "", "jobs", "lost", "ms off", "subscribed", "errors"
        );
        self.faults.extend(self.players.drain(..).flat_map(|player| player.judge()));
        Ok(())
    }
}

fn by_sentinels(stage: &mut Stage, play: &mut Play) -> Result<()> {
    sentinels::group(stage)?;
    play.start(stage, Mode::Sentinel, &sentinels::SENTINELS)?;
    let first = primary(stage)?;
    play.mark()?;
    let said = stage.say(sentinels::SENTINELS[0], "sentinel failover mymaster")?;
    ensure!(said == "OK", "SENTINEL FAILOVER: {said}");
    until("another is the primary", || Ok(primary(stage)? != first))?;
    play.get_on("after SENTINEL FAILOVER", false)?;
    until("the old one follows", || Ok(stage.field(first, "master_link_status")? == "up"))?;
    let second = primary(stage)?;
    play.mark()?;
    stage.end(second);
    play.get_on("after the primary's death", false)?;
    let last = primary(stage)?;
    ensure!(last != second, "{second} is dead, and the primary");
    play.end(stage, last)?;
    for port in sentinels::SENTINELS.into_iter().chain(sentinels::SERVERS) {
        stage.end(port);
    }
    Ok(())
}

/// Where the Sentinels have the primary, when they agree.
fn primary(stage: &Stage) -> Result<u16> {
    let mut found = String::new();
    until("the Sentinels agree", || {
        let ask = |port| stage.say(port, "sentinel get-master-addr-by-name mymaster");
        let [one, two, three] = sentinels::SENTINELS.map(ask);
        found = one?;
        Ok(found == two? && found == three?)
    })?;
    let port = found.lines().nth(1).with_context(|| format!("no primary: {found}"))?;
    Ok(port.parse()?)
}

fn in_a_cluster(stage: &mut Stage, play: &mut Play) -> Result<()> {
    stage.cluster()?;
    let all: Vec<u16> = PORTS.collect();
    play.start(stage, Mode::Cluster, &all)?;
    let first = owner(stage, all[0])?;
    let heir = only_replica(stage, first)?;
    play.mark()?;
    let said = stage.say(heir, "cluster failover")?;
    ensure!(said == "OK", "CLUSTER FAILOVER: {said}");
    until("the replica has taken over", || Ok(owner(stage, heir)? == heir))?;
    play.get_on("after CLUSTER FAILOVER", false)?;
    linked(stage, first)?;
    // Whoever listens may do so anywhere: it goes on until every subscriber's node has died.
    let (mut next, mut bereaved) = (Some(heir), Vec::new());
    while let Some(port) = next {
        for player in &play.players {
            if listens(stage, port, player)? {
                bereaved.push(player.key.clone());
            }
        }
        die(stage, play, port)?;
        next = None;
        for player in play.players.iter().filter(|player| !bereaved.contains(&player.key)) {
            for port in PORTS {
                next = next.or(listens(stage, port, player)?.then_some(port));
            }
        }
    }
    play.end(stage, all[0])
}

/// Who owns the slot of all keys, as a node sees it.
fn owner(stage: &Stage, at: u16) -> Result<u16> {
    let slot = stage.say(at, &format!("cluster keyslot '{}'", player::TAG))?.parse()?;
    let owner = nodes(stage, at)?.into_iter().find(|node| node.is("master") && node.has(slot));
    Ok(owner.context("nobody has the slot")?.port)
}

fn listens(stage: &Stage, port: u16, player: &Player) -> Result<bool> {
    let said = stage.say(port, &format!("pubsub numsub '{}news'", player.key))?;
    let count = said.lines().nth(1).with_context(|| format!("PUBSUB NUMSUB: {said}"))?;
    Ok(count != "0")
}

/// A node dies and comes back; who has subscribed there hears again by then.
fn die(stage: &mut Stage, play: &mut Play, port: u16) -> Result<()> {
    play.mark()?;
    stage.end(port);
    play.get_on(&format!("after the death of {port}"), true)?;
    stage.serve_node(port, &[])?;
    covered()?;
    // Its primary may be the next to die.
    linked(stage, port)?;
    play.mark()?;
    play.get_on(&format!("after the return of {port}"), false)
}
