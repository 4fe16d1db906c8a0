//! Lossless mode's I/O: the connections to witnesses, the state file, and this node's own service
//! as a witness.

use crate::node::Node;
use crate::recovery::DataFile;
use authority::restart::StartupData;
use lossless::{Address, LoadedData, WitnessRef};
use machine::{Action, FileError, FileOutput, Level, Now, Out, Ticket};
use session::Awaited;

impl Node {
    /// Where a witness that does not answer may have moved to.
    pub(super) fn witness_candidates(&self) -> Vec<Address> {
        let missing: Vec<&WitnessRef> =
            self.member.get().lossless.protocol().missing_witnesses().collect();
        if missing.is_empty() {
            return Vec::new();
        }
        let is_missing = |id| missing.iter().any(|witness| Some(witness.id) == id);
        let found = self
            .member
            .get()
            .manager
            .reports()
            .filter(|(_, report)| is_missing(report.as_witness.witness));
        found.map(|(at, report)| report.address.as_ref().unwrap_or(at).clone()).collect()
    }

    /// Handles the completion of an operation on the state file.
    pub(crate) fn state_file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) {
        let was_reading = self.member.is_reading();
        let done = self.member.get_mut().lossless.file_done(ticket, result, now.mono, out);
        if was_reading && !self.member.is_reading() {
            self.resume_membership(now, out);
            self.show_mode();
            self.member.get_mut().configure(&self.config);
            self.drop_unused_member();
        }
        match done {
            Ok(true) => self.finish_startup(now, out),
            Ok(false) if self.recovery.is_closing() => self.exit_if_recorded(now, out),
            Ok(false) => {}
            Err(why) => {
                let next = "Nothing was changed. Repair the file, or give the server the \
                            deployment-* directives, with which it joins as a new server";
                out.log(Level::Warning, format_args!("{why}. {next}."));
                out.act(Action::Exit { status: 1 });
            }
        }
    }

    /// Starts lossless mode, once the data is loaded and classified.
    pub(crate) fn start_lossless(&mut self, now: Now, out: &mut Out) {
        if self.member.is_absent() {
            return;
        }
        let start = self.recovery.startup_data();
        let is_complete = self.statistics.unexpected == 0 && !self.files.has_gap();
        // The restart record lags behind an AOF rewrite, and the state file behind a failover.
        let loaded_id = self.stream.restored_position().map(|(id, _)| id);
        let is_own = self.recovery.is_unchanged()
            || loaded_id.is_some_and(|id| self.member.get().lossless.was_stored_with(id));
        let is_aof =
            self.recovery.loaded() == Some(DataFile::Aof) && start != StartupData::Restored;
        let has_all_writes = is_complete && !self.recovery.is_aof_truncated();
        let data = LoadedData {
            is_clean: has_all_writes && start == StartupData::Clean,
            is_intact_aof: has_all_writes && is_aof && is_own,
        };
        if self.member.is_enrolled() && !is_complete {
            // Only a full resync makes this a copy of the shard's data again.
            self.stream.mark_unsynced();
        }
        self.member.get_mut().lossless.start(data, out);
        self.member.get_mut().configure(&self.config);
        self.advance_lossless(now, out);
    }

    /// Sends the witness's replies that have waited for this file operation.
    pub(crate) fn witness_file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) {
        for (conn, reply) in self.member.get_mut().witness.file_done(ticket, result, now, out) {
            self.sessions.reply_deferred(conn, Awaited::WitnessFile, reply.as_bytes(), out);
        }
    }
}
