//! Invariant: within one process and replication ID, the replication offset never decreases.

use crate::deployment::Outcome;
use crate::setup::info_field;
use std::collections::{BTreeMap, BTreeSet};

/// The replication state that each server has reported in INFO.
#[derive(Default)]
pub(crate) struct Offsets {
    /// The highest offset by run ID and replication ID.
    highest: BTreeMap<(String, String), u64>,
    /// What each server said last.
    latest: BTreeMap<usize, InfoSample>,
    /// The processes that have ended: an answer of theirs may still be on its way.
    ended: BTreeSet<String>,
}

/// An answer to INFO.
struct InfoSample {
    /// `run_id`: which process said it.
    process: String,
    /// Whether the link to the primary stands.
    linked: bool,
    offset: u64,
}

impl Offsets {
    /// A server answered INFO.
    pub(crate) fn on_info(&mut self, server: usize, info: &str) -> Outcome<()> {
        let field = |name| info_field(info, name);
        let (Some(process), Some(id), Some(offset)) =
            (field("run_id"), field("master_replid"), field("master_repl_offset"))
        else {
            return Ok(());
        };
        if self.ended.contains(process) {
            return Ok(());
        }
        let process = process.to_owned();
        let linked = field("master_link_status") == Some("up");
        let offset: u64 = offset.parse().map_err(|_| format!("'{offset}' is no offset"))?;
        let seen = self.highest.entry((process.clone(), id.to_owned())).or_default();
        if offset < *seen {
            return Err(format!("server {server} went back from {seen} to {offset} in {id}"));
        }
        *seen = offset;
        self.latest.insert(server, InfoSample { process, linked, offset });
        Ok(())
    }

    /// A server's process ended.
    pub(crate) fn on_exit(&mut self, server: usize) {
        self.ended.extend(self.latest.remove(&server).map(|said| said.process));
    }

    /// Whether the server last reported `master_link_status:up`.
    pub(crate) fn is_linked(&self, server: usize) -> bool {
        self.latest.get(&server).is_some_and(|said| said.linked)
    }

    /// The replication offset that the server last reported.
    pub(crate) fn offset(&self, server: usize) -> Option<u64> {
        self.latest.get(&server).map(|said| said.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(process: &str, offset: u64) -> String {
        format!("run_id:{process}\r\nmaster_replid:h\r\nmaster_repl_offset:{offset}\r\n")
    }

    #[test]
    fn an_answer_that_outlives_its_process_is_not_the_next_ones() {
        let mut offsets = Offsets::default();
        offsets.on_info(0, &info("first", 310)).unwrap();
        offsets.on_exit(0);
        offsets.on_info(0, &info("first", 320)).unwrap();
        assert_eq!(offsets.offset(0), None);
        offsets.on_info(0, &info("second", 266)).unwrap();
        assert_eq!(offsets.offset(0), Some(266));
        assert!(offsets.on_info(0, &info("second", 265)).is_err());
    }
}
