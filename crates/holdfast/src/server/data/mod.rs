//! Which files of a folder are this server's data, where several servers may share the folder.
//!
//! The rule: a name of data (`dbfilename`; `appenddirname` with `appendfilename`) belongs to one
//! server. Who finds it held by a server of another port has names with its own port from then on:
//! `dump-6380.rdb`, `appendonlydir-6380`. The folder's `holdfast.ports` remembers whose each name
//! is, so each port finds its own data whoever starts first, and a port that is new there begins
//! with nothing. Where no other port keeps data, the next server takes what is there, whatever its
//! port: it is the same server on another port. A holder that has, or once had, the port of the
//! server that starts is therefore its predecessor: it is waited for, and if it does not end, the
//! start is refused. An empty start would look as if the data were gone.
//!
//! Who keeps nothing now (`save ""`, `appendonly no`) may do so later, when CONFIG SET or a primary
//! says so. It takes part where it costs nobody data, and is never refused.

mod claim;
mod keys;
mod leftovers;
mod lock;
mod ports;
mod search;

use claim::Claim;
use lock::Lock;
use machine::Level;
use node::config::Config;
use search::{Obstacle, Patience, Search};
use shell::LogSink;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long a save at a server's end may take, beyond its `shutdown-timeout`.
const SAVE: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);

/// The data that this process holds.
pub(crate) struct Data {
    folder: PathBuf,
    held: Vec<(Claim, Lock)>,
}

impl Data {
    /// Holds the data of the current folder that is this server's, and puts its names into the
    /// settings.
    ///
    /// # Errors
    /// Who holds it, and what to set.
    pub(crate) fn hold(config: &mut Config, log: &mut LogSink) -> Result<Data, String> {
        let mut data = Data { folder: PathBuf::new(), held: Vec::new() };
        let Ok(folder) = std::env::current_dir() else { return Ok(data) };
        let patience = Duration::from_secs(config.process.shutdown_timeout) + SAVE;
        let began = Instant::now();
        let (mut told, mut calm) = (false, began);
        let found = loop {
            let waited = began.elapsed();
            let so_far = Patience { waited, most: patience, calm: calm.elapsed() };
            match Search::new(&folder, config.port, so_far).run(config) {
                Ok(found) => break found,
                Err(Obstacle::Refused(why)) => return Err(why),
                Err(Obstacle::Predecessor { why, .. }) if waited >= patience => return Err(why),
                Err(Obstacle::Predecessor { pid, .. }) if !told => {
                    let line = format!("Waiting for the server before this one (pid {pid}) to end");
                    log(Level::Notice, &line);
                    told = true;
                }
                // Between its last save and its end there is a moment.
                Err(Obstacle::Neighbour { saves: true }) => calm = Instant::now(),
                Err(Obstacle::Predecessor { .. } | Obstacle::Neighbour { .. }) => {}
            }
            std::thread::sleep(PAUSE);
        };
        let [dump, aof] = found;
        adopt(config, [&dump.0, &aof.0], &folder, log);
        data.folder = folder;
        data.held.extend([dump, aof].into_iter().filter_map(|(claim, lock)| Some((claim, lock?))));
        data.clear(config, log);
        Ok(data)
    }

    /// Removes what the servers before this one have left half-written.
    fn clear(&self, config: &Config, log: &mut LogSink) {
        for pid in self.held.iter().filter_map(|(_, lock)| lock.before.parse().ok()) {
            for path in leftovers::remove(&self.folder, config, pid) {
                let path = path.display();
                let line = format!("Removed {path}, which process {pid} was writing when it ended");
                log(Level::Notice, &line);
            }
        }
    }

    /// Tells who looks for this data that it will soon be free. The lock stays up to the very end:
    /// a cluster's file is free no sooner.
    pub(crate) fn say_end(&mut self) {
        self.held.iter_mut().for_each(|(_, lock)| lock.say_end());
    }
}

impl Drop for Data {
    /// Where there is no data, nobody has to know whose it was.
    fn drop(&mut self) {
        let _gate = gate(&self.folder);
        for (claim, lock) in self.held.drain(..) {
            if !claim.has_data(&self.folder) {
                lock.remove();
            }
        }
    }
}

/// Puts the names that were found into the settings, and says so where they are others.
fn adopt(config: &mut Config, [dump, aof]: [&Claim; 2], folder: &Path, log: &mut LogSink) {
    let mut names = Vec::new();
    if dump.name != config.dbfilename {
        config.stand_in_dump(dump.name.clone());
        names.push(dump.name.as_str());
    }
    if aof.name != config.aof.folder {
        config.stand_in_folder(aof.name.clone());
        names.extend(config.aof.on.then_some(aof.name.as_str()));
    }
    if !names.is_empty() {
        let line = format!(
            "Servers of several ports share the folder {}: this one, of port {}, keeps its data in \
             {} there ({} lists them)",
            folder.display(),
            config.port,
            names.join(" and "),
            ports::NAME
        );
        log(Level::Warning, &line);
    }
}

/// Keeps out others who look for their data, until it is dropped: a moment later. Where a folder
/// cannot be locked, it goes without.
fn gate(folder: &Path) -> Option<File> {
    let gate = File::open(folder).ok()?;
    gate.lock().ok()?;
    Some(gate)
}
