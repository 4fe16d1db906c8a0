//! A rolling restart of a large replica set under load, while a backup follows it.

use super::super::scheduled_writer::ScheduledWriter;
use super::{Bench, TIME_LIMIT, at, connect, fill, noise};
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use testkit::client::request;
use testkit::deployment::Deployment;
use testkit::{Server, eventually, ports, retry};

/// With their overhead, these keys take 3 GB.
const KEYS: usize = 2_900_000;
const VALUE_LEN: usize = 1000;
const WRITES_PER_SECOND: u32 = 20_000;
/// [`Deployment::start_for_measurement`] turns snapshots off.
const DEFAULT_SAVE_POINTS: &str = "save 3600 1 300 100 60 10000";

fn info(server: &Server, section: &str, field: &str) -> Result<u64> {
    Ok(connect(server)?.info_in(section, field)?.with_context(|| format!("no {field}"))?.parse()?)
}

impl Bench {
    pub(super) fn rolling_restart(&mut self) -> Result<()> {
        let mut set = Deployment::start_for_measurement(
            Path::new(&self.program.command[0]),
            DEFAULT_SAVE_POINTS,
        )?;
        let value = noise(VALUE_LEN);
        fill(&set.servers[set.try_primary()?], (KEYS, f64::INFINITY), |number| {
            request(&[&b"SET"[..], number, &value])
        })?;
        set.try_settle()?;
        ensure!(info(&set.servers[0], "memory", "used_memory")? >= 3_000_000_000, "too few keys");
        let (peers, port) = (Vec::from_iter(set.servers.iter().map(at)), ports::reserve());
        let _proxy =
            self.spawn(&["proxy", "--deployment", &peers.join(","), "--port", &port.to_string()]);
        let backup = self.spawn(&["backup", "create", "--follow", &peers[0], "restarts"]);
        retry("the backup's snapshot", TIME_LIMIT, || {
            backup.log().contains("Saved").then_some(()).context("it is not saved yet")
        });
        let (key, is_done) =
            (|number| format!("load:{}", number % 100_000), AtomicBool::new(false));
        let writer = ScheduledWriter {
            ports: &[port],
            rate: WRITES_PER_SECOND,
            period: Duration::from_millis(1),
            key: &key,
            value: &value[..256],
        };
        let (latencies, restarts) = std::thread::scope(|scope| {
            let writing = scope.spawn(|| writer.run(&is_done));
            let restarts = (0..3).try_for_each(|index| self.restart(&mut set, index));
            is_done.store(true, Relaxed);
            (writing.join().expect("the writer has not panicked"), restarts)
        });
        restarts?;
        let longest = format!("{:.1}", Duration::from_nanos(latencies?.max()).as_secs_f64());
        self.table.push(vec!["the longest wait of a write meanwhile".into(), longest, "".into()]);
        ensure!(self.count_snapshots_when_current()? == 1, "{}", backup.log());
        Ok(())
    }

    /// Adds a row with the time until the server is in sync again, and the primary's backlog.
    fn restart(&mut self, set: &mut Deployment, index: usize) -> Result<()> {
        let (server, began) = (&mut set.servers[index], Instant::now());
        let role = if server.has_role("master") { "the primary" } else { "a replica" };
        server.process.signal(Signal::TERM);
        ensure!(server.process.try_wait()?.success(), "{}", server.process.log_tail());
        server.try_restart()?;
        let backlog =
            info(&set.servers[set.try_primary()?], "replication", "repl_backlog_histlen")?;
        set.try_settle()?;
        let log = set.servers[index].process.log();
        ensure!(log.contains("Successful partial resync") && !log.contains("Full resync"), "{log}");
        let seconds = format!("{:.1}", began.elapsed().as_secs_f64());
        let step = format!("restart of {role} with 3 GB; backlog");
        self.table.push(vec![step, seconds, (backlog / 1_000_000).to_string()]);
        Ok(())
    }

    /// Waits until the backup has all writes. After a gap, it first takes another snapshot.
    fn count_snapshots_when_current(&self) -> Result<usize> {
        let now = std::time::SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as u64;
        let list = || -> Result<Vec<serde_json::Value>> {
            let mut command = std::process::Command::new(&self.program.command[0]);
            command.args(["backup", "list", "--json"]).arg(self.dir.path("restarts"));
            Ok(serde_json::from_slice(&command.output()?.stdout)?)
        };
        eventually("the backup is up to date", || {
            let until = list()?.last().and_then(|backup| backup["until"].as_u64());
            (until >= Some(now)).then_some(()).context("it lags")
        })?;
        Ok(list()?.len())
    }
}
