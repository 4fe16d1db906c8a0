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
use config::Aof;
use machine::Span;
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
    let mut shape = DeploymentSpec::default();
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
                let servers = value.split(',').map(|word| self::number(word, 100));
                shape.witnesses = servers.collect::<Outcome<_>>()?;
            }
            "lease" => common.push(("lossless-lease", value.into())),
            _ => return Err(format!("what is '{name}'?")),
        }
    }
    shape.settings.overrides = vec![common; shape.founders()];
    Ok((seed, shape))
}

fn span(word: &str) -> Outcome<Span> {
    let duration = humantime::parse_duration(word).map_err(|_| format!("'{word}' is no time"))?;
    Ok(Span::millis(duration.as_millis() as u64))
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
                let server = number(server, self.deployment.servers.len())?;
                let from = self.deployment.world.transcript().len();
                self.deployment
                    .wait("the line", WHEN_TIMEOUT, |d| has_logged(d, server, from, text))?;
                self.act(action)
            }
            "within" => {
                let (time, condition) = rest.split_once(' ').ok_or("within TIME CONDITION")?;
                holds(&self.deployment, condition)?;
                self.deployment
                    .wait(condition, span(time)?, |d| holds(d, condition) == Ok(true))?;
                self.note(&format!("{condition}: yes"));
                Ok(())
            }
            "expect" if holds(&self.deployment, rest)? => Ok(()),
            "expect" => Err(String::from("it is not so")),
            _ => Err(format!("what is '{word}'?")),
        }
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
        let (count, hosts) = (d.servers.len(), d.hosts());
        let server = |word: &str| number(word, count);
        let host = |word: &str| server(word).map(|server| hosts[server]);
        let mut apply = |servers: &[&str], action: fn(&mut Deployment, usize)| {
            servers.iter().try_for_each(|word| server(word).map(|server| action(d, server)))
        };
        match words[..] {
            ["heal"] => d.world.heal_all(),
            ["quiet"] => d.journal.borrow_mut().writes_paused = true,
            ["kill", ref servers @ ..] => apply(servers, Deployment::kill)?,
            ["restart", ref servers @ ..] => apply(servers, Deployment::restart)?,
            ["crash", ref servers @ ..] => apply(servers, Deployment::crash)?,
            ["power", ref servers @ ..] => apply(servers, Deployment::power_on)?,
            ["stall", n] => d.world.pause(d.servers[server(n)?].node),
            ["unstall", n] => d.world.resume(d.servers[server(n)?].node),
            ["stop", n] => d.pause(server(n)?),
            ["continue", n] => d.resume(server(n)?),
            ["displace", n] => d.displace(server(n)?),
            ["terminate", n] => d.terminate(server(n)?)?,
            ["move", n] => d.relocate(server(n)?),
            ["lose", n, file] => d.world.remove_file(host(n)?, file),
            ["failover", n, ref option @ ..] => {
                d.expect_ok(server(n)?, &format!("CLUSTER FAILOVER {}", option.join(" ")))?;
            }
            ["send", n, ref command @ ..] => {
                let mut command = command.join(" ");
                for number in (0..count).filter(|number| d.view(*number).id().is_some()) {
                    command = command.replace(&format!("<{number}>"), &d.name(number));
                }
                d.expect_reply(server(n)?, &command)?;
            }
            ["verify", n, ref command @ .., relation @ ("=" | "has"), expected] => {
                let reply = show(&d.expect_reply(server(n)?, &command.join(" "))?);
                let has_line = relation == "has" && reply.lines().any(|line| line == expected);
                if reply != expected && !has_line {
                    return Err(format!("the reply is {reply}"));
                }
            }
            ["backup", n] => {
                d.expect_ok(server(n)?, "SAVE")?;
                self.backup = d.world.file(host(n)?, "dump.rdb").ok_or("there is no dump")?.into();
            }
            ["restore", n] => d.world.write_file(host(n)?, "dump.rdb", &self.backup),
            ["reset", a, b] => d.world.reset(host(a)?, host(b)?),
            ["cut", a, "from", b] => d.world.cut(host(a)?, host(b)?),
            ["cut", a, "to", b] => d.world.cut_one_way(host(a)?, host(b)?),
            ["cut", ref side @ ..] => {
                let member = |word: &&str| match word.strip_prefix("client") {
                    Some(client) => Ok(d.clients[number(client, d.clients.len())?]),
                    None => host(word),
                };
                let side = side.iter().map(member).collect::<Outcome<Vec<_>>>()?;
                d.partition(&side);
            }
            ["door", n, how] => {
                let policy = match how {
                    "open" => InboundPolicy::Open,
                    "shut" => InboundPolicy::Shut,
                    "answered" => InboundPolicy::Answered,
                    _ => return Err(format!("what is '{how}'?")),
                };
                d.world.set_inbound_policy(host(n)?, policy);
            }
            _ => return Err(String::from("an unknown action")),
        }
        Ok(())
    }

    /// Adds each server's own view of roles, slots and states to the transcript.
    fn show(&mut self) {
        for number in 0..self.deployment.servers.len() {
            let row = self.row(number);
            self.deployment.world.note(&format!("| {number}  {row}"));
        }
        let d = &mut self.deployment;
        let (writes, lost) = (d.journal.borrow().acks.len(), d.invariants.acknowledged.lost);
        d.world.note(&format!("| clients: {writes} writes acknowledged, {lost} lost"));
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
fn holds(d: &Deployment, condition: &str) -> Outcome<bool> {
    let server = |word| number(word, d.servers.len());
    let is_running = |n: usize| d.servers[n].health == Health::Running;
    let writes = |n: usize| (0..16384).any(|slot| d.servers[n].writes(slot, d.world.time()));
    Ok(match condition.split_whitespace().collect::<Vec<_>>()[..] {
        ["whole"] => d.is_healthy(),
        [n, "primary"] => is_running(server(n)?) && d.view(server(n)?).primary().is_none(),
        [n, "replica", "of", primary] => {
            let (n, replicas) = (server(n)?, d.replicas(server(primary)?));
            is_running(n) && replicas.contains(&n) && d.invariants.offsets.is_linked(n)
        }
        [n, "writes"] => writes(server(n)?),
        [n, "writes", "nothing"] => !writes(server(n)?),
        [n, "has", file] => d.world.file(d.servers[server(n)?].host, file).is_some(),
        [n, "logged", ref text @ ..] => has_logged(d, server(n)?, 0, &text.join(" ")),
        [n, side @ ("migrates" | "imports"), slot] => {
            let (view, slot) = (d.view(server(n)?), slot.parse().map_err(|_| "a slot")?);
            let open = view.topology.as_ref().and_then(|topology| topology.moving.as_ref());
            let peers = open.map(|open| if side == "migrates" { &open.to } else { &open.from });
            peers.is_some_and(|peers| peers.contains_key(&slot))
        }
        ["epoch", epoch] => {
            let epoch: u64 = epoch.parse().map_err(|_| "epoch NUMBER")?;
            let current = |n| d.view(n).topology.as_ref().map(|topology| topology.current_epoch);
            (0..d.servers.len()).all(|n| !is_running(n) || current(n) == Some(epoch))
        }
        ["lost", lost] => d.invariants.acknowledged.lost.to_string() == lost,
        _ => return Err(String::from("an unknown condition")),
    })
}

/// Whether a server has logged `text` in an entry of the transcript from index `from` on.
fn has_logged(d: &Deployment, server: usize, from: usize, text: &str) -> bool {
    let host = format!("s{server}");
    d.world.transcript()[from..].iter().any(|entry| entry.host == host && entry.text.contains(text))
}

/// Forms the cluster of a `deployment` line.
#[cfg(test)]
pub(crate) fn formed(line: &str) -> Deployment {
    let (seed, shape) = deployment(line).expect("the line is valid");
    let mut deployment = Deployment::new(seed, shape);
    deployment.form().expect("the cluster forms");
    deployment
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
        let same = kept.lines().zip(now.lines()).take_while(|(was, is)| was == is).count();
        let [was, is] = [kept, now].map(|text| text.lines().nth(same).unwrap_or("(the end)"));
        (kept != now).then(|| format!("line {}\n  was: {was}\n  is:  {is}", same + 1))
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
