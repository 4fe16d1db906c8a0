//! Copying from one source server of a live import.

use super::changes::Changes;
use super::plan::Plan;
use crate::cluster::{Error, import};
use client::{Endpoint, reason, snapshot};
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use store::rdb::{Item, Reader, Settings, payload};
use transfer::discard::Proof;
use transfer::peer::Peer;
use transfer::target::{Expiry, Target};
use wire::request::encode;
use wire::value::Value;

/// The number of keys requested in one pipeline.
const PIPELINE_KEYS: usize = 256;

/// Counters of the keys read from snapshots.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) keys: AtomicU64,
    /// Keys skipped because the pool routes them to another server.
    pub(super) strays: AtomicU64,
}

/// A source server, with its own connections to the target cluster.
pub(super) struct Source<'p> {
    plan: &'p Plan,
    index: usize,
    server: Peer,
    /// Pinned to the process that `server` has reached first.
    endpoint: Endpoint,
    /// How many keys it had at first.
    pub(super) size: u64,
    settings: Settings,
    changes: Arc<Changes>,
    target: Target,
}

impl<'p> Source<'p> {
    pub(super) fn open(plan: &'p Plan, index: usize, target: Target) -> Result<Self, Error> {
        let mut server = connect(plan, &plan.servers[index])?;
        let endpoint = server.link.pinned_endpoint()?;
        server.as_primary("master_repl_offset")?;
        check_databases(plan, &mut server).map_err(|why| Error::Finding(format!("[ERR] {why}")))?;
        let size = server.query_text(&["DBSIZE"])?.parse().map_err(|why| server.error_text(why))?;
        let mut secret = [0; 16];
        getrandom::fill(&mut secret).map_err(|why| why.to_string())?;
        let settings = Settings::detached(secret);
        Ok(Source {
            plan,
            index,
            server,
            endpoint,
            size,
            settings,
            changes: Arc::default(),
            target,
        })
    }

    pub(super) fn name(&self) -> &str {
        &self.server.name
    }

    /// Restores the server's snapshot in the cluster, and starts tracking its changes.
    pub(super) fn copy_snapshot(
        &mut self,
        replace: Option<&Proof>,
        tally: &Tally,
    ) -> Result<(), String> {
        let mut server = Peer::open(&self.endpoint, &self.plan.connector)?;
        // Allows a diskless snapshot. Old servers reject this and write a file.
        server.call(&["REPLCONF", "capa", "eof"])?;
        let reader = Reader::new(self.settings.clone());
        let mut restorer = Restorer { source: self, reader, replace: replace.is_some(), tally };
        let copied = snapshot::request_with_offset(&mut server.link).and_then(|(_, position)| {
            let size = snapshot::size(&mut server.link)?;
            snapshot::receive(&mut server.link, &size, &mut restorer)?;
            restorer.reader.finish().map_err(io::Error::other)?;
            restorer.flush().map(|()| position)
        });
        let position = copied.map_err(|why| server.error_text(reason(&why)))?;
        self.changes.spawn_reader(server, position, self.plan.db);
        Ok(())
    }

    /// Copies the keys that have changed up to now. Returns their number.
    pub(super) fn copy_changes(&mut self) -> Result<usize, String> {
        // The server may have closed the connection as idle during the other snapshots.
        if self.server.call(&["PING"]).is_err() {
            self.server = connect(self.plan, &self.endpoint)?;
        }
        let keys = self.changed()?;
        self.copy(&keys).map(|_| keys.len())
    }

    /// Copies the last changes while clients are paused, and verifies that writes have stopped.
    pub(super) fn finish(&mut self) -> Result<(), String> {
        self.copy_changes()?;
        let libraries = import::libraries(&mut self.server.link).map_err(|why| why.to_string())?;
        libraries.iter().try_for_each(|text| self.target.load_library(text))?;
        check_databases(self.plan, &mut self.server)?;
        self.target.wait_for_replicas()?;
        // Keys still expire. A changed key that exists must have been written.
        let keys = self.changed()?;
        match self.copy(&keys)? {
            0 => Ok(()),
            _ => Err(self
                .server
                .error_text("it is still written to; check for an unlisted or restarted proxy")),
        }
    }

    fn changed(&mut self) -> Result<Vec<Vec<u8>>, String> {
        let position = self.server.as_primary("master_repl_offset")?;
        let mut keys = self.changes.take(position).map_err(|why| self.server.error_text(why))?;
        keys.retain(|key| self.plan.is_at(key, self.index));
        Ok(keys)
    }

    /// Copies keys to the cluster, deleting those that no longer exist. Returns how many exist.
    fn copy(&mut self, keys: &[Vec<u8>]) -> Result<usize, String> {
        let mut existing = 0;
        for keys in keys.chunks(PIPELINE_KEYS) {
            let mut requests = Vec::new();
            for key in keys {
                // What changes between the two is in the stream, and is copied again.
                encode::<[u8]>(&[b"DUMP", key], &mut requests);
                encode::<[u8]>(&[b"PTTL", key], &mut requests);
            }
            self.server.send(&requests)?;
            for key in keys {
                existing += usize::from(self.copy_next(key)?);
            }
        }
        self.target.flush()?;
        self.target.check_evictions().map(|()| existing)
    }

    fn copy_next(&mut self, key: &[u8]) -> Result<bool, String> {
        let replies = (self.server.receive()?, self.server.receive()?);
        let wrong = |why| {
            self.server.error_text(format!("key \"{}\": {why}", client::table::readable(key)))
        };
        let (dump, life) = match replies {
            (Value::Bulk(dump), Value::Integer(-1)) => (dump, Expiry::Never),
            (Value::Bulk(dump), Value::Integer(left @ 1..)) => (dump, Expiry::For(left as u64)),
            (Value::Error(why), _) | (_, Value::Error(why)) => {
                return Err(wrong(String::from_utf8_lossy(&why).into_owned()));
            }
            _ => return self.target.delete(key, &Proof::scratch()).map(|()| false),
        };
        // Decode and re-encode, because the cluster may not read the source's RDB version.
        let value = payload::decode(&dump, &self.settings).map_err(|why| wrong(why.to_string()))?;
        self.target.restore((0, key), &value, life, true).map(|()| true)
    }
}

/// Fails if the server has keys that the import would leave behind: a pool has one database.
fn check_databases(plan: &Plan, server: &mut Peer) -> Result<(), String> {
    let (info, own) = (server.query_text(&["INFO", "keyspace"])?, format!("db{}", plan.db));
    let databases = info.lines().filter_map(|line| Some(line.split_once(":keys=")?.0));
    let others: Vec<&str> = databases.filter(|name| *name != own).collect();
    if others.is_empty() || plan.ignore_other_databases {
        return Ok(());
    }
    Err(server.error_text(format!(
        "it has keys in {}, and only {own} is imported.\n*** Move them to {own}, or leave them \
         behind with --ignore-other-databases.",
        others.join(", ")
    )))
}

fn connect(plan: &Plan, endpoint: &Endpoint) -> Result<Peer, String> {
    let mut server = Peer::open(endpoint, &plan.connector)?;
    server.query_text(&["SELECT", &plan.db.to_string()])?;
    Ok(server)
}

/// Restores the keys of a snapshot as its bytes come.
struct Restorer<'r, 'p> {
    source: &'r mut Source<'p>,
    reader: Reader,
    replace: bool,
    tally: &'r Tally,
}

impl Write for Restorer<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (Source { plan, index, target, .. }, mut rest) = (&mut *self.source, bytes);
        while let Some(item) = self.reader.next(&mut rest).map_err(io::Error::other)? {
            match item {
                Item::Key(item) if item.db == plan.db && plan.is_at(&item.key, *index) => {
                    let life = item.expires.map_or(Expiry::Never, Expiry::Until);
                    let restored = target.restore((0, &item.key), &item.value, life, self.replace);
                    restored.map_err(io::Error::other)?;
                    self.tally.keys.fetch_add(1, Relaxed);
                }
                Item::Key(item) if item.db == plan.db => {
                    self.tally.strays.fetch_add(1, Relaxed);
                }
                _ => {}
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.source.target.flush().map_err(io::Error::other)
    }
}
