//! Servers whose files are damaged, or whose host has too little memory.

use super::pods::Site;
use super::sick_host::Victim;
use crate::deployment::Outcome;
use machine::Span;
use node::FreshStart;

/// For how long writes may pause when one server is killed.
const LONGEST_PAUSE: Span = Span::secs(2);

impl Site {
    /// Kills a server, or cuts the power of all, and damages one file of one server.
    pub(super) fn damage_file(&mut self, victim: Victim) -> Outcome<()> {
        let mut stopped = self.choose_victims(victim);
        let damaged = stopped.swap_remove(self.rng.below(stopped.len()));
        self.sets[0].progress.borrow_mut().is_hurried = true;
        self.run(Span::secs(1))?;
        let paused_before = self.paused();
        self.kill(damaged);
        for number in &stopped {
            self.world.crash(self.sets[0].pods[*number].host);
        }
        self.damage_any_file(damaged);
        let pod = &self.sets[0].pods[damaged];
        let (host, config) = (pod.host, pod.config());
        let read = |path: &str| self.world.file(host, path).map(Vec::from);
        let mut machine = FreshStart::if_needed(&config, read);
        let fresh_start = machine.is_some().then(|| {
            self.world.start(host, move |_| Box::new(machine.take().expect("it starts once")))
        });
        if fresh_start.is_none() {
            self.start(0, damaged);
        }
        self.run_up_to(3000)?;
        if victim == Victim::All && fresh_start.is_some_and(|first| !self.world.is_alive(first)) {
            return Err("files have been renamed while no other copy was running".into());
        }
        for number in stopped {
            self.start(0, number);
        }
        if let Some(fresh_start) = fresh_start {
            let is_done =
                |site: &Site| site.world.exit_status(fresh_start) == Some(FreshStart::DONE);
            self.wait_until("the damaged files are not renamed", is_done)?;
            self.start(0, damaged);
        }
        self.run(Span::secs(10))?;
        let paused = Span(self.paused().0 - paused_before.0);
        if victim != Victim::All && paused > LONGEST_PAUSE {
            return Err(format!("writes have paused for {} ms", paused.as_millis()));
        }
        self.await_postponed_steps()
    }

    fn kill(&mut self, number: usize) {
        if let Some(process) = self.sets[0].pods[number].process {
            self.world.kill(process);
        }
    }

    /// Truncates a file, or fills its end with zeros.
    fn damage_any_file(&mut self, number: usize) {
        let host = self.sets[0].pods[number].host;
        let mut paths = ["", "appendonlydir"].map(|path| self.world.files_in(host, path)).concat();
        paths.retain(|path| self.world.file(host, path).is_some_and(|bytes| !bytes.is_empty()));
        let path = &paths[self.rng.below(paths.len())];
        let mut content = Vec::from(self.world.file(host, path).unwrap_or_default());
        let intact = if self.rng.one_in(4) { 0 } else { self.rng.below(content.len()) };
        self.world.note(&format!("{path} is damaged after {intact} of {} bytes", content.len()));
        if self.rng.one_in(2) {
            content.truncate(intact);
        } else {
            content[intact..].fill(0);
        }
        self.world.write_file(host, path, &content);
    }

    /// Takes the memory of a replica's host, and then kills its primary or cuts its power. The
    /// shard's other replica has to take over.
    pub(super) fn fail_over_with_small_replica(&mut self) -> Outcome<()> {
        let small = self.choose_victims(Victim::Replica)[0];
        let process = self.sets[0].pods[small].process.ok_or("the replica has no process")?;
        self.world.set_memory(process, 1);
        self.run(Span::secs(3))?;
        let shard = |number: usize| self.report(number).map(|report| report.lossless.shard);
        let primary = self.primaries().into_iter().find(|number| shard(*number) == shard(small));
        let primary = primary.ok_or("the replica has no primary")?;
        if self.rng.one_in(2) {
            self.kill(primary);
        } else {
            self.world.crash(self.sets[0].pods[primary].host);
        }
        for _ in 0..50 {
            self.run(Span::millis(100))?;
            if self.primaries().contains(&small) {
                return Err(format!("server {small} has taken over with too little memory"));
            }
        }
        self.world.set_memory(process, 0);
        self.start(0, primary);
        self.await_postponed_steps()
    }
}
