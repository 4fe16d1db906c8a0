//! Scenarios in plain text, and the transcripts they must give.
//!
//! A file has a `deployment` line and then steps, one a line, in the order of time; `#` begins a
//! comment. Times are counted from when the cluster was formed.
//!
//! ```text
//! deployment seed=1 primaries=3 replicas=1 node-timeout=2000
//! at 5s kill 1
//! when 4 logs "Starting a failover election" cut 4 from 2
//! within 3s 4 writes
//! expect epoch 7
//! ```

mod transcript;

use crate::deployment::{Deployment, DeploymentSpec, Health, Outcome};
use crate::server::{PORT, Settings, Tuning, ip};
use machine::Span;
use node::config::Aof;
use sim::InboundPolicy;
use sim::local_client::show;
use std::fmt::Write;

/// How long a `when` waits.
const WHEN_TIMEOUT: Span = Span::secs(60);

/// Runs a scenario. Returns its transcript, even if it fails, and the outcome.
pub(crate) fn play(text: &str) -> (String, Outcome<()>) {
    let mut lines = text.lines().map(|line| line.split('#').next().unwrap_or("").trim());
    let first = lines.find(|line| !line.is_empty()).unwrap_or_default();
    let (seed, shape) = match deployment(first) {
        Ok(read) => read,
        Err(why) => return (String::new(), Err(why)),
    };
    let mut scenario = Scenario { deployment: Deployment::new(seed, shape), backup: Vec::new() };
    let outcome = scenario.steps(lines.filter(|line| !line.is_empty()));
    (transcript::timeline(&scenario.deployment), outcome)
}

struct Scenario {
    deployment: Deployment,
    /// The dump that `backup` copied.
    backup: Vec<u8>,
}

/// `deployment name=value ...`
pub(crate) fn deployment(line: &str) -> Outcome<(u64, DeploymentSpec)> {
    let words = line.strip_prefix("deployment").ok_or("the first line must be a deployment")?;
    let (mut seed, mut common) = (1, Vec::new());
    let mut shape = DeploymentSpec {
        primaries: 3,
        replicas: 1,
        spare: 0,
        joiners: 0,
        clients: 2,
        latency: Span::micros(500),
        message_delay: Span::micros(50),
        think_time: Span::millis(50),
        reads: false,
        lossless: None,
        settings: Settings {
            node_timeout: 2000,
            save: String::new(),
            full_coverage: false,
            backlog: 1 << 20,
            validity: 10,
            tuning: Tuning::default(),
            aof: Aof::default(),
            standalone: false,
            overrides: Vec::new(),
        },
    };
    for word in words.split_whitespace() {
        let (name, value) = word.split_once('=').ok_or_else(|| format!("what is '{word}'?"))?;
        let number = || value.parse::<u64>().map_err(|_| format!("'{value}' is no number"));
        match name {
            "seed" => seed = number()?,
            "primaries" => shape.primaries = number()?.clamp(1, 20) as usize,
            "replicas" => shape.replicas = number()?.min(4) as usize,
            "spare" => shape.spare = number()?.min(20) as usize,
            "node-timeout" => shape.settings.node_timeout = number()?,
            "save" => shape.settings.save = value.replace(',', " "),
            "validity" => shape.settings.validity = number()?,
            "appendfsync" => {
                shape.settings.aof = Aof { on: true, fsync: value.into(), ..Aof::default() };
            }
            "full-coverage" => shape.settings.full_coverage = value == "yes",
            "witnesses" => {
                let address = |word| Ok(format!("{}:{PORT}", ip(self::number(word, 100)?)));
                let addresses = value.split(',').map(address).collect::<Outcome<Vec<_>>>()?;
                common.extend([
                    ("lossless-witnesses", addresses.join(" ")),
                    ("lossless", "yes".into()),
                ]);
            }
            "lease" => common.push(("lossless-lease", value.into())),
            _ => return Err(format!("what is '{name}'?")),
        }
    }
    shape.settings.overrides = vec![common; shape.primaries * (1 + shape.replicas) + shape.spare];
    Ok((seed, shape))
}

fn span(word: &str) -> Outcome<Span> {
    let (digits, unit) = match word.strip_suffix("ms") {
        Some(digits) => (digits, 1),
        None => (word.strip_suffix('s').unwrap_or(word), 1000),
    };
    let number: f64 = digits.parse().map_err(|_| format!("'{word}' is no time"))?;
    Ok(Span::millis((number * f64::from(unit)).round() as u64))
}

/// The steps.
impl Scenario {
    fn steps<'a>(&mut self, lines: impl Iterator<Item = &'a str>) -> Outcome<()> {
        self.deployment.form()?;
        for line in lines {
            self.step(line).map_err(|why| format!("{line}: {why}"))?;
        }
        Ok(())
    }

    fn step(&mut self, line: &str) -> Outcome<()> {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        match word {
            "at" => {
                let (time, action) = rest.split_once(' ').ok_or("at TIME ACTION")?;
                let at = self.deployment.formed + span(time)?.0;
                let left =
                    at.checked_sub(self.deployment.world.time()).ok_or("that time is past")?;
                self.deployment.run(Span(left))?;
                self.act(action)
            }
            "when" => {
                let (server, rest) = rest.split_once(" logs \"").ok_or("when N logs \"TEXT\"")?;
                let (text, action) = rest.split_once("\" ").ok_or("when N logs \"TEXT\" ACTION")?;
                let (server, text) = (self.server(server)?, text.to_owned());
                let from = self.deployment.world.transcript().len();
                let host = format!("s{server}");
                self.deployment.wait("the line", WHEN_TIMEOUT, |d| {
                    let news = &d.world.transcript()[from..];
                    news.iter().any(|entry| entry.host == host && entry.text.contains(&text))
                })?;
                self.act(action)
            }
            "within" => {
                let (time, condition) = rest.split_once(' ').ok_or("within TIME CONDITION")?;
                let words: Vec<String> = condition.split_whitespace().map(String::from).collect();
                holds(&self.deployment, &words)?;
                self.deployment.wait(condition, span(time)?, |d| holds(d, &words) == Ok(true))?;
                self.note(&format!("{condition}: yes"));
                Ok(())
            }
            "expect" => {
                let words: Vec<String> = rest.split_whitespace().map(String::from).collect();
                if holds(&self.deployment, &words)? {
                    Ok(())
                } else {
                    Err(String::from("it is not so"))
                }
            }
            _ => Err(format!("what is '{word}'?")),
        }
    }

    fn server(&self, word: &str) -> Outcome<usize> {
        number(word, self.deployment.servers.len())
    }

    fn note(&mut self, text: &str) {
        self.deployment.world.note(&format!("* {text}"));
    }

    fn act(&mut self, action: &str) -> Outcome<()> {
        let words: Vec<&str> = action.split_whitespace().collect();
        if words == ["show"] {
            self.show();
            return Ok(());
        }
        self.note(action);
        let d = &mut self.deployment;
        let count = d.servers.len();
        match &words[..] {
            ["heal"] => d.world.heal_all(),
            ["quiet"] => d.journal.borrow_mut().writes_paused = true,
            ["kill", servers @ ..] => {
                for word in servers {
                    d.kill(number(word, count)?);
                }
            }
            ["restart", servers @ ..] => {
                for word in servers {
                    d.restart(number(word, count)?);
                }
            }
            ["failover", server, option @ ..] => {
                let server = number(server, count)?;
                d.expect_ok(server, &format!("CLUSTER FAILOVER {}", option.join(" ")))?;
            }
            ["lose", server, file] => {
                let host = d.servers[number(server, count)?].host;
                d.world.remove_file(host, file);
            }
            ["stall", server] => {
                let node = d.servers[number(server, count)?].node;
                d.world.pause(node);
            }
            ["unstall", server] => {
                let node = d.servers[number(server, count)?].node;
                d.world.resume(node);
            }
            ["stop", server] => d.pause(number(server, count)?),
            ["continue", server] => d.resume(number(server, count)?),
            ["crash", servers @ ..] => {
                for word in servers {
                    d.crash(number(word, count)?);
                }
            }
            ["power", servers @ ..] => {
                for word in servers {
                    d.power_on(number(word, count)?);
                }
            }
            _ => return self.act_as_operator(&words),
        }
        Ok(())
    }

    /// What an operator does with commands and files.
    fn act_as_operator(&mut self, words: &[&str]) -> Outcome<()> {
        let d = &mut self.deployment;
        let count = d.servers.len();
        match words {
            ["displace", server] => d.displace(number(server, count)?),
            ["terminate", server] => d.terminate(number(server, count)?)?,
            ["send", server, command @ ..] => {
                let mut command = command.join(" ");
                for (number, id) in (0..count).filter_map(|index| Some((index, id(d, index)?))) {
                    command = command.replace(&format!("<{number}>"), id.as_str());
                }
                d.expect_reply(number(server, count)?, &command)?;
            }
            ["verify", server, command @ .., "=", expected] => {
                let reply = show(&d.expect_reply(number(server, count)?, &command.join(" "))?);
                if reply != *expected {
                    return Err(format!("the reply is {reply}"));
                }
            }
            ["verify", server, command @ .., "has", expected] => {
                let reply = show(&d.expect_reply(number(server, count)?, &command.join(" "))?);
                if !reply.lines().any(|line| line == *expected) {
                    return Err(format!("the reply is {reply}"));
                }
            }
            ["backup", server] => {
                let server = number(server, count)?;
                d.expect_ok(server, "SAVE")?;
                let dump = d.world.file(d.servers[server].host, "dump.rdb");
                self.backup = dump.ok_or("there is no dump")?.to_vec();
            }
            ["restore", server] => {
                let host = d.servers[number(server, count)?].host;
                d.world.write_file(host, "dump.rdb", &self.backup);
            }
            _ => return self.act_on_network(words),
        }
        Ok(())
    }

    /// What happens to hosts' links rather than to processes.
    fn act_on_network(&mut self, words: &[&str]) -> Outcome<()> {
        let d = &mut self.deployment;
        let count = d.servers.len();
        match words {
            ["reset", a, b] => {
                let (a, b) = (number(a, count)?, number(b, count)?);
                let (a, b) = (d.servers[a].host, d.servers[b].host);
                d.world.reset(a, b);
            }
            ["cut", a, "from", b] => {
                let (a, b) = (number(a, count)?, number(b, count)?);
                let (a, b) = (d.servers[a].host, d.servers[b].host);
                d.world.cut(a, b);
            }
            ["cut", side @ ..] => {
                let mut hosts = Vec::new();
                for word in side {
                    hosts.push(match word.strip_prefix("client") {
                        Some(word) => d.clients[number(word, d.clients.len())?],
                        None => d.servers[number(word, count)?].host,
                    });
                }
                d.partition(&hosts);
            }
            ["move", server] => d.relocate(number(server, count)?),
            ["door", server, how] => {
                let door = match *how {
                    "open" => InboundPolicy::Open,
                    "shut" => InboundPolicy::Shut,
                    "answered" => InboundPolicy::Answered,
                    _ => return Err(format!("what is '{how}'?")),
                };
                let host = d.servers[number(server, count)?].host;
                d.world.set_inbound_policy(host, door);
            }
            _ => return Err(String::from("an unknown action")),
        }
        Ok(())
    }

    /// Adds each server's own view of roles, slots and states to the transcript.
    fn show(&mut self) {
        let mut lines = Vec::new();
        for number in 0..self.deployment.servers.len() {
            lines.push(format!("| {number}  {}", self.row(number)));
        }
        let d = &self.deployment;
        let journal = d.journal.borrow();
        let lost = d.invariants.acknowledged.lost;
        lines.push(format!("| clients: {} writes acknowledged, {lost} lost", journal.acks.len()));
        drop(journal);
        for line in &lines {
            self.deployment.world.note(line);
        }
    }

    /// How a server takes itself and the others.
    fn row(&self, number: usize) -> String {
        let d = &self.deployment;
        let server = &d.servers[number];
        let view = server.view.borrow();
        let (true, Some(topology)) = (server.health != Health::Dead, &view.topology) else {
            return String::from("dead");
        };
        let me = topology.me();
        let mut row = match me.primary {
            Some(primary) => format!("replica of <{primary}>"),
            None => String::from("primary"),
        };
        for (first, last) in topology.ranges(me.id) {
            write!(row, " {first}-{last}").expect("a string takes everything");
        }
        let state = if topology.ok { "ok" } else { "fail" };
        write!(row, ", epoch {}, state {state}", me.config_epoch).expect("a string");
        let now = d.world.time();
        if me.primary.is_none() && view.lease.allows(machine::Instant(now)) {
            row.push_str(", has a lease");
        }
        if server.health == Health::Paused {
            row.push_str(", stopped");
        }
        if me.primary.is_some() && !d.invariants.offsets.is_linked(number) {
            row.push_str(", link down");
        }
        for node in topology.nodes.iter().filter(|node| node.fail || node.pfail) {
            let how = if node.fail { "fail" } else { "fail?" };
            write!(row, ", <{}> {how}", node.id).expect("a string");
        }
        row
    }
}

fn number(word: &str, count: usize) -> Outcome<usize> {
    let number = word.parse().ok().filter(|number| *number < count);
    number.ok_or_else(|| format!("'{word}' is none of {count}"))
}

/// Whether a condition holds now; an error if it is none.
fn holds(d: &Deployment, words: &[String]) -> Outcome<bool> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let count = d.servers.len();
    let running = |n: usize| d.servers[n].health == Health::Running;
    let primary = |n: usize| d.servers[n].view.borrow().primary();
    match &words[..] {
        ["whole"] => Ok(d.is_healthy()),
        [server, "primary"] => {
            let server = number(server, count)?;
            Ok(running(server) && primary(server).is_none())
        }
        [server, "replica", "of", of] => {
            let (server, of) = (number(server, count)?, number(of, count)?);
            let followed = primary(server).is_some() && primary(server) == id(d, of);
            Ok(running(server) && followed && d.invariants.offsets.is_linked(server))
        }
        [server, "writes"] => {
            let server = number(server, count)?;
            Ok((0..16384).any(|slot| d.servers[server].writes(slot, d.world.time())))
        }
        [server, "writes", "nothing"] => {
            let server = number(server, count)?;
            Ok((0..16384).all(|slot| !d.servers[server].writes(slot, d.world.time())))
        }
        [server, "has", file] => {
            Ok(d.world.file(d.servers[number(server, count)?].host, file).is_some())
        }
        [server, "logged", text @ ..] => {
            let (host, text) = (format!("s{}", number(server, count)?), text.join(" "));
            Ok(d.world
                .transcript()
                .iter()
                .any(|entry| entry.host == host && entry.text.contains(&text)))
        }
        ["epoch", epoch] => {
            let epoch: u64 = epoch.parse().map_err(|_| "epoch NUMBER")?;
            let current =
                |view: &crate::server::NodeView| view.topology.as_ref().map(|t| t.current_epoch);
            Ok((0..count)
                .all(|n| !running(n) || current(&d.servers[n].view.borrow()) == Some(epoch)))
        }
        ["lost", lost] => Ok(d.invariants.acknowledged.lost.to_string() == **lost),
        _ => Err(String::from("an unknown condition")),
    }
}

fn id(d: &Deployment, server: usize) -> Option<cluster::NodeId> {
    d.servers[server].view.borrow().id()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::Path;

    /// Every scenario gives the outline in its golden file. `UPDATE=1` rewrites these files.
    #[test]
    fn scenarios_give_their_golden_transcripts() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
        let mut differing = Vec::new();
        let mut played = 0;
        for entry in fs::read_dir(&dir).expect("the directory is there") {
            let path = entry.expect("an entry").path();
            if path.extension().is_none_or(|extension| extension != "txt") {
                continue;
            }
            played += 1;
            let text = fs::read_to_string(&path).expect("a scenario");
            let (transcript, outcome) = play(&text);
            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            if let Err(why) = outcome {
                differing.push(format!("{name}: {why}\n{transcript}"));
                continue;
            }
            let transcript = transcript::outline(&transcript);
            let golden = path.with_extension("golden");
            if std::env::var_os("UPDATE").is_some() {
                fs::write(&golden, &transcript).expect("a place for the transcript");
            }
            let kept = fs::read_to_string(&golden).unwrap_or_default();
            if let Some(differs) = difference(&kept, &transcript) {
                differing.push(format!("{name}: {differs}"));
            }
        }
        assert!(played >= 9, "only {played} scenarios were found");
        assert!(differing.is_empty(), "{}", differing.join("\n"));
    }

    /// The first line that differs.
    fn difference(kept: &str, now: &str) -> Option<String> {
        if kept == now {
            return None;
        }
        let (mut kept, mut now) = (kept.lines(), now.lines());
        for number in 1.. {
            let (was, is) = (kept.next(), now.next());
            if was != is || was.is_none() {
                let (was, is) = (was.unwrap_or("(the end)"), is.unwrap_or("(the end)"));
                return Some(format!("line {number}\n  was: {was}\n  is:  {is}"));
            }
        }
        None
    }

    #[test]
    fn the_same_scenario_is_the_same_to_the_byte() {
        let text = "deployment seed=7\nat 1s kill 0\nwithin 10s 3 writes\nat 12s show\n";
        let (first, outcome) = play(text);
        assert_eq!(outcome, Ok(()));
        assert!(first.contains("Failover election won"));
        assert_eq!(play(text).0, first);
        assert!(play("at 1s kill 0").1.is_err());
        assert!(play("deployment seed=1\nat 1s fly 0").1.is_err());
    }
}
