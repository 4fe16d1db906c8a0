//! Saving where a fork would not fit: a machine that does not overcommit memory, and a server
//! that may have 1.3 times what its data takes.

use super::sandbox::{Sandbox, until};
use crate::soak::pace;
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use testkit::connection::Connection;
use testkit::{Program, with_load};

const PORT: u16 = 6379;
const REPLICA: u16 = 6380;
/// About 400 MB.
const FILL: &str = "debug populate 1000000 key 300";
/// The maximum client latency, which at least one round must meet.
const LONGEST: Duration = Duration::from_millis(5);

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    let debug = ["--enable-debug-command", "yes", "--save", "", "--repl-diskless-sync-delay", "0"];
    sandbox.serve_with(Program::Holdfast, PORT, None, &debug)?;
    let group = Group::new(sandbox.pid(PORT)?)?;
    sandbox.query(PORT, FILL)?;
    sandbox.query(PORT, "config set appendonly yes")?;
    rewritten(sandbox)?;
    let used: u64 = sandbox.field(PORT, "used_memory_rss")?.parse()?;
    group.limit(used * 13 / 10)?;
    sandbox.serve_with(Program::Holdfast, REPLICA, None, &["--save", ""])?;
    let (mut saving, mut syncing) = (Duration::MAX, Duration::MAX);
    for round in 0..sandbox.rounds.max(1) {
        saving = saving.min(under_writes(|| save(sandbox))?);
        syncing = syncing.min(under_writes(|| sync(sandbox, round))?);
    }
    let millis = |wait: Duration| format!("{:.1} ms", wait.as_secs_f64() * 1e3);
    sandbox.fact("longest wait while saving", millis(saving));
    // On two cores that is also a matter of who gets one: latency/full-sync checks that.
    sandbox.fact("longest wait during a sync", millis(syncing));
    ensure!(saving < LONGEST, "a client waited for {saving:?} in every round");
    ensure!(sandbox.field(PORT, "total_forks")? == "0", "it forks");
    let log = sandbox.log(PORT)?.to_lowercase();
    ensure!(!log.contains("overcommit") && !log.contains("cannot allocate"), "{log}");
    let most = group.most()?;
    sandbox
        .fact("memory at the most", format!("{:.2} times the data's", most as f64 / used as f64));
    Ok(())
}

fn save(sandbox: &Sandbox) -> Result<()> {
    sandbox.expect(PORT, "bgsave", "Background saving started")?;
    let mut client = Connection::open(PORT)?;
    let mut is_over = |field| Ok(client.info_in("persistence", field)?.as_deref() == Some("0"));
    until("it is saved", || is_over("rdb_bgsave_in_progress"))?;
    ensure!(sandbox.field(PORT, "rdb_last_bgsave_status")? == "ok");
    sandbox.expect(PORT, "bgrewriteaof", "Background append only file rewriting started")?;
    rewritten(sandbox)?;
    sandbox.expect(PORT, "save", "OK")?;
    Ok(())
}

fn sync(sandbox: &Sandbox, round: usize) -> Result<()> {
    sandbox.expect(REPLICA, &format!("replicaof 127.0.0.1 {PORT}"), "OK")?;
    until("the replica is there", || Ok(sandbox.field(REPLICA, "master_link_status")? == "up"))?;
    ensure!(sandbox.field(PORT, "sync_full")? == (round + 1).to_string());
    sandbox.query(REPLICA, "replicaof no one")?;
    // The next round is a first sync again.
    sandbox.query(REPLICA, "flushall")?;
    Ok(())
}

fn rewritten(sandbox: &Sandbox) -> Result<()> {
    let mut client = Connection::open(PORT)?;
    until("the file is rewritten", || {
        let info = client.query("INFO persistence")?;
        let fields = ["aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0"];
        Ok(fields.iter().all(|field| info.contains(field)))
    })?;
    ensure!(sandbox.field(PORT, "aof_last_bgrewrite_status")? == "ok");
    Ok(())
}

/// The longest wait of a client that writes all the while.
fn under_writes(work: impl FnOnce() -> Result<()>) -> Result<Duration> {
    let mut client = Connection::open(PORT)?;
    let set =
        |n: u64| client.query(&format!("SET key:{} {n:0300}", n * 7919 % 1_000_000)).map(drop);
    Ok(with_load(|stop| pace(5000, 1, stop, set), work)?.0.longest)
}

/// A cgroup with a memory limit.
struct Group(PathBuf);

impl Group {
    fn new(pid: u32) -> Result<Self> {
        let root = Path::new("/sys/fs/cgroup/memory");
        let root = if root.is_dir() { root } else { Path::new("/sys/fs/cgroup") };
        let group = Group(root.join(format!("holdfast-scene-{pid}")));
        fs::create_dir(&group.0).context("a group of processes with a limit: as root only")?;
        fs::write(group.0.join("cgroup.procs"), pid.to_string())?;
        Ok(group)
    }

    /// The path of a control file, by its cgroup v1 or v2 name.
    fn file(&self, first: &str, second: &str) -> PathBuf {
        let file = self.0.join(first);
        if file.exists() { file } else { self.0.join(second) }
    }

    fn limit(&self, bytes: u64) -> Result<()> {
        let file = self.file("memory.limit_in_bytes", "memory.max");
        fs::write(file, bytes.to_string()).context("the limit")
    }

    /// The peak memory usage.
    fn most(&self) -> Result<u64> {
        let file = self.file("memory.max_usage_in_bytes", "memory.peak");
        Ok(fs::read_to_string(file)?.trim().parse()?)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // Its processes go where they came from, since a group goes only when it is empty.
        let root = self.0.parent().map(|root| root.join("cgroup.procs"));
        let processes = fs::read_to_string(self.0.join("cgroup.procs")).unwrap_or_default();
        for process in processes.lines() {
            let _ = root.as_ref().map(|root| fs::write(root, process));
        }
        let _ = fs::remove_dir(&self.0);
    }
}
