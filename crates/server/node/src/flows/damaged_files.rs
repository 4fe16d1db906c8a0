//! A data file that cannot be loaded at startup.
//!
//! The server exits, because it would otherwise look empty. A member of a deployment instead waits
//! until another copy serves its shard, renames the file, and starts empty to resync from that
//! copy.

use crate::node::Node;
use crate::persistence::SetAside;
use crate::recovery::DataFile;
use crate::replication_stream::new_id;
use authority::discard::Proof;
use machine::{Action, FileError, FileOutput, Level, Now, Out};

impl Node {
    /// Loading has failed, and the cause has been logged.
    pub(super) fn on_damaged_file(&mut self, file: DataFile, out: &mut Out) {
        if !self.config.is_declared() || !self.recovery.is_loading() {
            return out.act(Action::Exit { status: 1 });
        }
        let (name, files) = match file {
            DataFile::Aof => ("AOF", SetAside::new(Some(&self.config.aof), Vec::new())),
            DataFile::Rdb => {
                ("RDB file", SetAside::new(None, vec![self.config.dbfilename.clone()]))
            }
        };
        let text = "is renamed once another copy of this shard is serving. If there is none, stop \
                    this server and repair the file";
        out.log(Level::Warning, format_args!("The {name} {text}"));
        self.files.set_damage(Some(files));
    }

    /// Renames a damaged file once that is safe, at the end of an event-loop iteration.
    #[cold]
    pub(crate) fn set_damaged_file_aside(&mut self, now: Now, out: &mut Out) {
        if self.files.damage().is_none_or(SetAside::has_begun) || self.member.is_reading() {
            return;
        }
        if !self.is_member() || self.is_superseded() || !self.member.has_other_copy() {
            out.log(Level::Warning, format_args!("This server knows no other copy of its data"));
            out.act(Action::Exit { status: 1 });
        } else if self.member.is_served_by_other(now.mono)
            && let Some(files) = self.files.damage_mut()
        {
            files.begin(now, out);
        }
    }

    /// Continues the renaming, and then the startup without the file's data.
    pub(super) fn on_damaged_file_done(
        &mut self,
        result: &Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) {
        match self.files.damage_mut().map(|files| files.on_file_done(result, out)) {
            Some(Ok(true)) => self.start_without_data(now, out),
            Some(Ok(false)) | None => {}
            Some(Err(error)) => {
                out.log(Level::Warning, format_args!("Cannot rename the damaged file: {error}"));
                out.act(Action::Exit { status: 1 });
            }
        }
    }

    fn start_without_data(&mut self, now: Now, out: &mut Out) {
        self.files.set_damage(None);
        self.files.aof_mut().forget_files();
        self.data.clear(&Proof::of_damaged_file());
        self.notify_dataset_replaced();
        self.stream.begin(new_id(&mut self.random));
        self.stream.set_term(None);
        self.stream.mark_unsynced();
        self.saved_state_loaded(false, now, out);
    }
}
