//! Values that are computed from the configuration.

use super::{Config, Directive};
use machine::Now;
use store::access::AccessClock;
use store::evict::EvictionOrder;
use store::rdb::{Options, Usage};
use wire::number;

/// A directive and its new value.
pub type Change = (&'static Directive, Vec<u8>);

/// A CONFIG SET that waits for I/O: its client and its changes.
pub type ConfigSet = (machine::ConnId, Vec<Change>);

impl Config {
    /// A copy with these changes applied. They have been validated already.
    pub fn with(&self, changes: &[Change]) -> Config {
        let mut config = self.clone();
        for (directive, value) in changes {
            let _ = config.set(directive, &[value]);
        }
        config
    }

    /// The save points, as seconds and changes.
    pub fn save_points(&self) -> Vec<(u64, u64)> {
        let words = self.save.split_whitespace();
        let numbers: Vec<u64> =
            words.filter_map(|word| number::parse_u64(word.as_bytes())).collect();
        numbers.as_chunks::<2>().0.iter().map(|pair| (pair[0], pair[1])).collect()
    }

    /// The temporary name of an RDB file that process `pid` is writing; `when` makes it unique. It
    /// includes `dbfilename`, because servers in containers that share a directory often have the
    /// same PID.
    #[must_use]
    pub fn temporary_dump(&self, when: &str, pid: u32) -> String {
        let name = Some(self.dbfilename.as_str()).filter(|name| *name != "dump.rdb");
        format!("temp-{when}{pid}.{}", name.unwrap_or("rdb"))
    }

    /// The path of a file in the current `dir`, which a later CONFIG SET of `dir` does not move.
    pub fn pinned_path(&self, name: &str) -> String {
        match str::from_utf8(&self.process.dir) {
            Ok(dir) if dir.starts_with('/') => format!("{}/{name}", dir.trim_end_matches('/')),
            _ => name.into(),
        }
    }

    /// Whether RDB files are deleted after a full sync.
    pub fn keeps_no_files(&self) -> bool {
        self.repl.delete_files && !self.is_persistent()
    }

    /// Whether there are save points or an AOF.
    pub fn is_persistent(&self) -> bool {
        self.aof.on || !self.save_points().is_empty()
    }

    /// The LRU or LFU stamp for keys that are accessed now.
    #[inline]
    pub fn stamp(&self, now: Now) -> AccessClock {
        AccessClock::new(now.wall.millis(), self.memory.policy.order == Some(EvictionOrder::Lfu))
    }

    /// The options for a snapshot that starts now.
    pub fn rdb_options(&self, now: Now) -> Options {
        let stamp = self.stamp(now);
        Options {
            compress: self.rdb.compression,
            checksum: self.rdb.checksum,
            usage: match self.memory.policy.order {
                Some(EvictionOrder::Lru) => Usage::Idle(stamp),
                Some(EvictionOrder::Lfu) => Usage::Frequency(stamp, self.memory.lfu_decay),
                _ => Usage::Nothing,
            },
        }
    }
}
