//! `cargo systest durability/backup`: a lossless cluster is archived, and mirrored to another,
//! while servers and tools are killed and both clusters are resharded. After each event, a restore
//! to a random time and a backup of the mirror must each equal a model of the writes.

mod cluster;
mod workload;

use super::Options;
use super::rng::Rng;
use anyhow::{Context, Result, ensure};
use cluster::ReshardedCluster;
use std::process::Command;
use std::thread;
use std::time::Duration;
use testkit::{Process, TestDir, eventually, holdfast_command, run_checked, with_load};
use workload::{Model, Workload, now};

/// How old a write may be, in milliseconds, and still be missing in a restore of a calm period.
const PRECISION: u64 = 1000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Event {
    Calm,
    /// Of the source (0) or the target (1).
    KillServer(usize),
    Reshard(usize),
    /// The follower (0) or the mirror (1).
    KillTool(usize),
}

struct Bench {
    dir: TestDir,
    clusters: [ReshardedCluster; 2],
    tools: Vec<Process>,
    /// For restores and for the mirror.
    models: [Model; 2],
    scratch: Model,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let mut rng = Rng::new(options.seed);
    let clusters = [
        ReshardedCluster::start("source", 3, "")?,
        ReshardedCluster::start("target", 2, "standby yes")?,
    ];
    let (models, scratch) = ([Model::start()?, Model::start()?], Model::start()?);
    let workload = Workload::new(clusters[0].proxies());
    let mut bench = Bench { dir: TestDir::new(), clusters, tools: Vec::new(), models, scratch };
    let work = || {
        bench.tools = vec![bench.start_tool(0)?, bench.start_tool(1)?];
        bench.tools[0].wait_for_log("Saved")?;
        bench.tools[1].wait_for_log("The target has")?;
        for round in 1..=options.rounds {
            let (kind, which) = (rng.below(7), rng.below(2));
            let events = [Event::KillServer(which), Event::Reshard(which), Event::KillTool(which)];
            let event = events.get(kind / 2).copied().unwrap_or(Event::Calm);
            let logs =
                |bench: &Bench| bench.tools.iter().map(Process::log_tail).collect::<Vec<_>>();
            let played = bench.play(event, &workload, &mut rng);
            played.with_context(|| {
                format!("round {round}, {event:?}\n{}", logs(&bench).join("\n\n"))
            })?;
            println!("  round {round}, {event:?}: equal after {} writes", workload.total());
        }
        Ok(())
    };
    with_load(|stop| workload.run(stop), work).map(drop)
}

impl Bench {
    fn command(&self, words: &[&str]) -> Command {
        let mut command = holdfast_command(words);
        command.current_dir(self.dir.path(""));
        command
    }

    fn start_tool(&self, which: usize) -> Result<Process> {
        let [source, target] = self.clusters.each_ref().map(ReshardedCluster::address);
        let follow =
            ["backup", "create", "--follow", "--snapshot-every", "20s", &source, "archive"];
        let mirror = ["mirror", &source, &target];
        let words = [&follow[..], &mirror][which];
        Process::spawn_logged(&mut self.command(words), &self.dir.path(&format!("{which}.log")))
    }

    fn play(&mut self, event: Event, workload: &Workload, rng: &mut Rng) -> Result<()> {
        let began = now();
        thread::sleep(Duration::from_millis(rng.below(500) as u64));
        match event {
            Event::Calm => thread::sleep(Duration::from_secs(2)),
            Event::KillServer(cluster) => self.clusters[cluster].restart(rng)?,
            Event::Reshard(cluster) => self.clusters[cluster].reshard()?,
            Event::KillTool(which) => {
                self.tools[which].kill();
                thread::sleep(Duration::from_millis(rng.below(2000) as u64));
                self.tools[which] = self.start_tool(which)?;
            }
        }
        let ended = now();
        let time = began + rng.below((ended - began) as usize + 1) as u64;
        self.restore(&["archive", "--time", &workload::format_time(time)?])?;
        let counts = self.scratch.counts()?;
        let oldest = if event == Event::Calm { time } else { began } - PRECISION;
        workload.check(&counts, oldest, time).context("the restore")?;
        self.models[0].compare(&counts, &self.scratch).context("the restore")?;

        eventually("the mirror", || workload.check(&self.clusters[1].counts()?, ended, u64::MAX))?;
        let _ = std::fs::remove_dir_all(self.dir.path("copy"));
        eventually("a backup", || {
            run_checked(&mut self.command(&[
                "backup",
                "create",
                &self.clusters[1].address(),
                "copy",
            ]))
        })?;
        self.restore(&["copy"])?;
        self.models[1].compare(&self.scratch.counts()?, &self.scratch).context("the mirror")?;
        let is_healthy = |tool: &Process| tool.is_running() && !tool.log().contains("a gap");
        ensure!(self.tools.iter().all(is_healthy), "a gap or an exit");
        Ok(())
    }

    fn restore(&self, words: &[&str]) -> Result<()> {
        let address = self.scratch.address();
        let words = [&["backup", "restore", "--replace", "--yes", words[0], &address], &words[1..]];
        eventually("a restore", || run_checked(&mut self.command(&words.concat())))
    }
}
