//! Interrupts a slot migration by killing the tool, the source or the target, or by partitioning
//! the hosts. Every key must exist exactly once afterwards.

use super::sandbox::{Sandbox, until};
use super::two_hosts::{NODE_TIMEOUT, TwoHosts, host};
use anyhow::{Context, Result, ensure};
use std::process::Stdio;
use std::time::Duration;
use testkit::{Process, Program};
use wire::slot::slot;

/// Keys in the slot that is moved: moving them all one by one takes seconds.
const KEYS: usize = 20_000;

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    let mut play = Scenario::new(TwoHosts::new(sandbox)?)?;
    play.tool_killed().context("the tool is killed")?;
    play.cut_short().context("the hosts are cut off for a moment")?;
    play.cut_long().context("the hosts are cut off for longer than MIGRATE waits")?;
    if play.hosts.sandbox.side == Program::Redis {
        // Redis's importer does not see who took over from the source, and stays down until `fix`.
        return Ok(());
    }
    play.node_killed(|moving| moving.from).context("the source is killed")?;
    play.node_killed(|moving| moving.to).context("the target is killed")
}

/// A cluster with many keys in one slot.
struct Scenario<'s> {
    hosts: TwoHosts<'s>,
    /// What the keys have in common.
    tag: String,
}

/// A running migration tool, with its source and target.
struct Moving {
    tool: Process,
    line: String,
    from: u16,
    to: u16,
}

impl<'s> Scenario<'s> {
    fn new(hosts: TwoHosts<'s>) -> Result<Self> {
        // The slot that goes first.
        let tag = (0..1_000_000).map(|n| n.to_string()).find(|tag| slot(tag.as_bytes()) == 0);
        let tag = tag.context("a tag of that slot")?;
        let set = format!("seq 1 {KEYS} | sed 's/.*/set {{{tag}}}:& &/'");
        hosts.sandbox.sh(&format!("{set} | {} > /dev/null", hosts.cli(6379)))?;
        let play = Scenario { hosts, tag };
        play.every_key_once()?;
        Ok(play)
    }

    fn count(&self, port: u16) -> Result<usize> {
        Ok(self.hosts.query(port, "cluster countkeysinslot 0")?.parse()?)
    }

    /// Begins to move the slot to another primary, on the other host if there is one, and waits
    /// until some of its keys are there.
    fn begin(&self, timeout_ms: u32) -> Result<Moving> {
        let source = self.hosts.owner(6379, &self.tag)?;
        let nodes = self.hosts.nodes(6379)?;
        let others = nodes.iter().filter(|node| node.primary == "-" && node.id != source.id);
        let target = others.max_by_key(|node| host(node.port) != host(source.port));
        let target = target.context("no other primary")?;
        let (from, to) = (source.port, target.port);
        let line = format!(
            "reshard --from {} --to {} --slots 1 --key-by-key --pipeline 1 --timeout {timeout_ms} \
             --yes {}",
            source.id,
            target.id,
            self.hosts.address(from)
        );
        // On the source's host: when the hosts are cut off, it waits for MIGRATE and nothing else.
        let mut command = self.hosts.tool_command(host(from), &line)?;
        let tool = Process::spawn(command.stdout(Stdio::null()).stderr(Stdio::null()))?;
        let moving = Moving { tool, line, from, to };
        until("some keys have gone", || Ok(self.count(to)? > 0))?;
        Ok(moving)
    }

    /// The slot must be half-way.
    fn half_way(&self, moving: &Moving) -> Result<()> {
        let (there, left) = (self.count(moving.to)?, self.count(moving.from)?);
        ensure!(
            there > 0 && left > 0,
            "not half-way: the target has {there} keys, the source {left}"
        );
        Ok(())
    }

    /// Waits for the tool to exit, and returns whether it succeeded.
    fn ends(&self, moving: &mut Moving) -> Result<bool> {
        Ok(moving.tool.try_wait()?.success())
    }

    fn check(&self) -> Result<(i32, String)> {
        self.hosts.tool(&format!("check {}", self.hosts.address(6379)))
    }

    /// The tools must report the open slot and repair it.
    fn mend(&self, line: &str, states: &[&str]) -> Result<()> {
        let (code, said) = self.check()?;
        ensure!(code == 1, "rc {code}: {said}");
        for state in states {
            let warning = format!("has slots in {state} state 0.");
            ensure!(said.contains(&warning), "no {warning:?} in: {said}");
        }
        let (code, said) = self.hosts.tool(line)?;
        let refused = "*** Please fix your cluster problems before resharding";
        ensure!(code == 1 && said.contains(refused), "reshard: rc {code}: {said}");
        let (_, said) = self.hosts.tool(&format!("fix {}", self.hosts.address(6379)))?;
        let fixed = until("it is in order", || Ok(self.check()?.0 == 0));
        fixed.with_context(|| format!("fix said: {said}"))?;
        self.every_key_once()
    }

    /// Every key is at the slot's owner, with its value, and nowhere else.
    fn every_key_once(&self) -> Result<()> {
        let owner = self.hosts.owner(6379, &self.tag)?.port;
        for node in self.hosts.nodes(6379)?.iter().filter(|node| node.primary == "-") {
            let wanted = if node.port == owner { KEYS } else { 0 };
            let found = self.count(node.port)?;
            ensure!(found == wanted, "{} has {found} keys of the slot, not {wanted}", node.port);
        }
        let get = format!("seq 1 {KEYS} | sed 's/^/get {{{}}}:/'", self.tag);
        let (_, said) = self.hosts.sandbox.sh(&format!("{get} | {}", self.hosts.cli(owner)))?;
        let right = said.lines().zip(1..).filter(|(line, n)| *line == n.to_string()).count();
        ensure!(right == KEYS, "{right} of {KEYS} values are right");
        self.hosts.replicated()
    }

    fn tool_killed(&mut self) -> Result<()> {
        let mut moving = self.begin(60_000)?;
        moving.tool.kill();
        self.half_way(&moving)?;
        self.mend(&moving.line, &["migrating", "importing"])?;
        self.hosts.sandbox.fact("the tool is killed", "open, refused, mended");
        Ok(())
    }

    /// The tool and MIGRATE wait for longer than that.
    fn cut_short(&mut self) -> Result<()> {
        let mut moving = self.begin(60_000)?;
        self.hosts.cut(Duration::from_millis(500))?;
        ensure!(self.ends(&mut moving)?, "the tool ends with an error");
        until("it is in order", || Ok(self.check()?.0 == 0))?;
        ensure!(self.hosts.owner(6379, &self.tag)?.port == moving.to, "it has not moved");
        self.every_key_once()?;
        self.hosts.sandbox.fact("a short cut", "goes on by itself");
        Ok(())
    }

    fn cut_long(&mut self) -> Result<()> {
        let mut moving = self.begin(500)?;
        ensure!(host(moving.from) != host(moving.to), "both ends are on one host");
        self.hosts.cut(NODE_TIMEOUT / 2)?;
        ensure!(!self.ends(&mut moving)?, "MIGRATE has waited for longer than it was told");
        self.half_way(&moving)?;
        self.hosts.whole()?;
        self.mend(&moving.line, &["migrating", "importing"])?;
        self.hosts.sandbox.fact("a long cut", "open, refused, mended");
        Ok(())
    }

    /// Kills a node. Its replica takes over without knowing of the migration.
    fn node_killed(&mut self, which: fn(&Moving) -> u16) -> Result<()> {
        let mut moving = self.begin(60_000)?;
        let killed = which(&moving);
        self.hosts.sandbox.kill(killed);
        let content = self.ends(&mut moving)?;
        let left = if killed == 6379 { 6380 } else { 6379 };
        until("its replica takes over", || {
            let nodes = self.hosts.nodes(left)?;
            let dead = nodes.iter().find(|node| node.port == killed);
            Ok(dead.is_some_and(|node| node.size() == 0) && self.hosts.is_ok(left)?)
        })?;
        self.hosts.start(killed)?;
        self.hosts.whole()?;
        ensure!(!content, "the tool succeeded although a node died");
        let is_source = killed == moving.from;
        self.mend(&moving.line, &[if is_source { "importing" } else { "migrating" }])?;
        let name = if is_source { "the source is killed" } else { "the target is killed" };
        self.hosts.sandbox.fact(name, "open, refused, mended");
        Ok(())
    }
}
