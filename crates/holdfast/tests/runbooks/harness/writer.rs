//! A client that writes a new key every few milliseconds and records what was acknowledged.

use super::connection::connect_as;
use super::dataset::SLOTS;
use super::{Topology, wait_for};
use anyhow::{Context, Result, bail, ensure};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;
use testkit::connection::Connection;

pub(crate) struct Writer(Arc<Shared>);

#[derive(Default)]
struct Shared {
    progress: Mutex<Progress>,
    paused: AtomicBool,
    stopped: AtomicBool,
}

#[derive(Default)]
struct Progress {
    /// The keys, each of which has its own name as its value.
    acknowledged: Vec<String>,
    is_writing: bool,
    last_error: String,
}

impl Shared {
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Writer {
    /// Starts one. `seeds` are the ports of the Sentinels, of cluster nodes, or of the primary.
    pub(crate) fn start(topology: Topology, seeds: Vec<u16>) -> Self {
        let writer = Writer(Arc::default());
        let shared = Arc::clone(&writer.0);
        let mut client = Client { topology, seeds, owners: BTreeMap::new(), open: BTreeMap::new() };
        thread::spawn(move || {
            for number in (0u64..).take_while(|_| !shared.stopped.load(Ordering::SeqCst)) {
                thread::park_timeout(Duration::from_millis(5));
                let mut progress = shared.progress();
                progress.is_writing = !shared.paused.load(Ordering::SeqCst);
                if !progress.is_writing {
                    continue;
                }
                drop(progress);
                let key = format!("written:{number}");
                let result = client.write(&key);
                let mut progress = shared.progress();
                match result {
                    Ok(()) => progress.acknowledged.push(key),
                    Err(why) => progress.last_error = format!("{why:#}"),
                }
                progress.is_writing = false;
            }
        });
        writer
    }

    /// Stops writing, and waits for the write that is under way.
    pub(crate) fn pause(&self) {
        self.0.paused.store(true, Ordering::SeqCst);
        wait_for("the writer to pause", || {
            ensure!(!self.0.progress().is_writing, "its command is not answered");
            Ok(())
        });
    }

    pub(crate) fn resume(&self) {
        self.0.paused.store(false, Ordering::SeqCst);
    }

    /// Waits until enough further writes are acknowledged to have reached every shard.
    pub(crate) fn wait_for_writes(&self) {
        let target = self.count() + 50;
        wait_for("acknowledged writes", || {
            let progress = self.0.progress();
            ensure!(progress.acknowledged.len() >= target, "{}", progress.last_error);
            Ok(())
        });
    }

    /// How many writes are on record.
    pub(crate) fn count(&self) -> usize {
        self.0.progress().acknowledged.len()
    }

    pub(crate) fn acknowledged(&self) -> Vec<String> {
        self.0.progress().acknowledged.clone()
    }

    /// Takes all but the first `count` writes off the record, and returns their keys.
    pub(crate) fn split_off(&self, count: usize) -> Vec<String> {
        self.0.progress().acknowledged.split_off(count)
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.0.stopped.store(true, Ordering::SeqCst);
    }
}

/// Finds the primary as client libraries do, and stays with it until a command fails.
struct Client {
    topology: Topology,
    seeds: Vec<u16>,
    /// The port for each slot; outside a cluster there is one entry for all.
    owners: BTreeMap<u16, u16>,
    open: BTreeMap<u16, Connection>,
}

impl Client {
    fn write(&mut self, key: &str) -> Result<()> {
        let is_cluster = self.topology == Topology::Cluster;
        let slot = if is_cluster { wire::slot::slot(key.as_bytes()) } else { SLOTS };
        let result = self.follow_redirects(slot, &format!("SET {key} {key}"));
        if result.is_err() {
            self.owners.remove(&slot);
            self.open.clear();
            self.seeds.rotate_left(1);
        }
        result
    }

    fn follow_redirects(&mut self, slot: u16, command: &str) -> Result<()> {
        let mut port = match self.owners.get(&slot) {
            Some(port) => *port,
            None if self.topology == Topology::Sentinel => {
                super::sentinel::named_primary(self.seeds[0])?
            }
            None => self.seeds[0],
        };
        self.owners.insert(slot, port);
        let mut is_asking = false;
        for _ in 0..5 {
            let connection = match self.open.entry(port) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(connect_as("app", port)?),
            };
            if is_asking {
                connection.call("ASKING")?;
            }
            let reply = connection.show(command)?;
            is_asking = reply.starts_with("-ASK ");
            if !is_asking && !reply.starts_with("-MOVED ") {
                ensure!(reply == "+OK", "port {port}: {reply}");
                return Ok(());
            }
            port = reply.rsplit(':').next().context("an address")?.parse()?;
            if !is_asking {
                self.owners.insert(slot, port);
            }
        }
        bail!("too many redirects")
    }
}
