//! Decides which persistence files belong to this server when several servers share a `dir`.
//!
//! Each data name (`dbfilename`; `appenddirname` with `appendfilename`) belongs to one server. A
//! server that finds it locked by a server on another port uses port-specific names from then on:
//! `dump-6380.rdb`, `appendonlydir-6380`. `holdfast.ports` records the owners, so each port finds
//! its data in any start order and a new port starts empty. If no other port has data in the
//! directory, a server takes the existing files whatever its port: it is the same server, moved. A
//! lock holder that uses or once used the starting server's port is therefore its predecessor. The
//! server waits for it to exit and otherwise refuses to start, because starting empty would look
//! like data loss.
//!
//! A server without persistence (`save ""`, `appendonly no`) may write later, after CONFIG SET or a
//! full resync. It claims names where that takes no other server's data, and is never refused.

mod claim;
mod keys;
mod lock;
mod moves;
mod ports;
mod search;
mod temp_files;

use claim::Claim;
use config::Config;
use driver::LogSink;
use lock::Lock;
use machine::Level;
use search::{Obstacle, Search, WaitTimes};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Time allowed for a predecessor's final save, in addition to `shutdown-timeout`.
const SAVE: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);

/// The locks that this process holds on its persistence files.
pub(crate) struct DataFiles {
    dir: PathBuf,
    held: Vec<(Claim, Lock)>,
}

impl DataFiles {
    /// Locks this server's files in the working directory and stores their names in `config`.
    ///
    /// # Errors
    /// A message that names the current holder and the directives to change.
    pub(crate) fn hold(config: &mut Config, log: &mut LogSink) -> Result<DataFiles, String> {
        let mut data = DataFiles { dir: PathBuf::new(), held: Vec::new() };
        let Ok(dir) = std::env::current_dir() else { return Ok(data) };
        let process = &config.process;
        let drain = if process.maintenance_address.is_empty() { 0 } else { process.drain_timeout };
        let timeout = Duration::from_secs(process.shutdown_timeout + drain) + SAVE;
        let began = Instant::now();
        let (mut logged, mut calm) = (false, began);
        let found = loop {
            let waited = began.elapsed();
            let so_far = WaitTimes { waited, timeout, since_save: calm.elapsed() };
            match Search::new(&dir, config.main_port(), so_far).run(config) {
                Ok(found) => break found,
                Err(Obstacle::Refused(why)) => return Err(why),
                Err(Obstacle::Predecessor { why, .. }) if waited >= timeout => return Err(why),
                Err(Obstacle::Predecessor { pid, .. }) if !logged => {
                    let line = format!("Waiting for the previous server (pid {pid}) to exit");
                    log(Level::Notice, &line);
                    logged = true;
                }
                // A server needs a moment to exit after its final save.
                Err(Obstacle::Neighbour { saves: true }) => calm = Instant::now(),
                Err(Obstacle::Predecessor { .. } | Obstacle::Neighbour { .. }) => {}
            }
            std::thread::sleep(PAUSE);
        };
        let [dump, aof] = found;
        adopt(config, [&dump.0, &aof.0], &dir, log);
        data.dir = dir;
        data.held.extend([dump, aof].into_iter().filter_map(|(claim, lock)| Some((claim, lock?))));
        data.clear(config, log);
        for old in data.held.iter().filter_map(|(_, lock)| lock.ports.get(1)) {
            moves::follow_port(&data.dir, [*old, config.main_port()], log)?;
        }
        Ok(data)
    }

    /// Removes temporary files left by previous holders.
    fn clear(&self, config: &Config, log: &mut LogSink) {
        for pid in self.held.iter().filter_map(|(_, lock)| lock.previous_pid.parse().ok()) {
            for path in temp_files::remove(&self.dir, config, pid) {
                let path = path.display();
                let line = format!("Removed temporary file {path} left by process {pid}");
                log(Level::Notice, &line);
            }
        }
    }

    /// Tells starting servers that the locks will soon be free. They are held until exit, because
    /// nodes.conf is not unlocked any earlier.
    pub(crate) fn mark_exiting(&mut self) {
        self.held.iter_mut().for_each(|(_, lock)| lock.mark_exiting());
    }
}

impl Drop for DataFiles {
    /// Removes the lock files of names that have no data.
    fn drop(&mut self) {
        let _gate = lock_dir(&self.dir);
        for (claim, lock) in self.held.drain(..) {
            if !claim.has_data(&self.dir) {
                lock.remove();
            }
        }
    }
}

/// Stores the chosen names in `config` and logs those that differ from the configured ones.
fn adopt(config: &mut Config, [dump, aof]: [&Claim; 2], dir: &Path, log: &mut LogSink) {
    let mut names = Vec::new();
    if dump.name != config.dbfilename {
        config.override_dbfilename(dump.name.clone());
        names.push(dump.name.as_str());
    }
    if aof.name != config.aof.dirname {
        config.override_appenddirname(aof.name.clone());
        names.extend(config.aof.on.then_some(aof.name.as_str()));
    }
    if !names.is_empty() {
        let line = format!(
            "Several servers share the directory {}: this server (port {}) keeps its data in \
             {} (see {})",
            dir.display(),
            config.main_port(),
            names.join(" and "),
            ports::NAME
        );
        log(Level::Warning, &line);
    }
}

/// Locks the directory against other starting servers until the result is dropped. Returns `None`
/// if the directory cannot be locked.
fn lock_dir(dir: &Path) -> Option<File> {
    let gate = File::open(dir).ok()?;
    gate.lock().ok()?;
    Some(gate)
}
