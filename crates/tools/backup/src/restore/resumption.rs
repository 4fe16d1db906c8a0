//! Continues a restore that has been interrupted.
//!
//! A key of a snapshot can be written twice, but a command of the log cannot. The target also
//! expires keys while no restore is connected, which the log may have renewed. So the keys of the
//! log are always restored from the start, and only the others are skipped.

use super::Restore;
use crate::replay::{self, Step};
use crate::{Error, Result, command};
use object_storage::SpillBuffer;
use std::collections::HashSet;
use store::rdb::crc64;
use transfer::target::Target;
use wire::command::{CommandId, key_positions, uses};

/// The keys that the commands of the log use.
#[derive(Default)]
pub(super) struct LogKeys {
    /// A collision only has a key written again.
    hashes: HashSet<u64>,
    /// SORT can read any key.
    has_all: bool,
}

impl LogKeys {
    pub(super) fn may_contain(&self, key: &[u8]) -> bool {
        self.has_all || self.hashes.contains(&crc64::checksum(key))
    }
}

impl Restore<'_> {
    /// Deletes the keys that an earlier attempt may have changed by commands of the log.
    pub(super) fn undo_log(&self, target: &mut Target) -> Result<LogKeys> {
        let mut used = LogKeys::default();
        self.steps(|entry, step| {
            let Step::Write { raw, .. } = step else { return Ok(()) };
            let mut words = Vec::new();
            command::parse(raw, &mut words)?;
            let spec = command::identify(&words).expect("a step has a known command");
            used.has_all |= spec.id == CommandId::Sort;
            for position in key_positions(spec, &words).iter() {
                let key = words[position.index];
                used.hashes.insert(crc64::checksum(key));
                if position.uses & uses::RO == 0 {
                    let mut request = SpillBuffer::default();
                    command::put(&[b"UNLINK", key], &mut request);
                    for database in replay::databases(entry) {
                        target.write(database, key, &request, 1).map_err(Error::Server)?;
                    }
                }
            }
            Ok(())
        })?;
        target.flush().map(|()| used).map_err(Error::Server)
    }
}
