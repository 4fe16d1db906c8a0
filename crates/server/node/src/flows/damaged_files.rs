//! A data file that cannot be loaded at startup.
//!
//! The server exits, because it would otherwise look empty. A member of a deployment instead waits
//! until another copy serves its shard, renames the file, and starts empty to resync from that
//! copy.

use crate::file_owner::FileOwner;
use crate::node::Node;
use crate::persistence::Damage;
use crate::replication_stream::new_id;
use authority::discard::Proof;
use machine::{Action, FileError, FileOp, Level, Now, Out};

impl Node {
    /// Loading has failed, and the cause has been logged. `path` is the file, or the AOF's
    /// directory.
    pub(super) fn on_damaged_file(&mut self, path: String, out: &mut Out) {
        if !self.config.is_declared() || !self.recovery.is_loading() {
            return out.act(Action::Exit { status: 1 });
        }
        let text = "is renamed once another copy of this shard is serving. If there is none, stop \
                    this server and repair the file";
        out.log(Level::Warning, format_args!("'{path}' {text}"));
        self.files.set_damage(Some(Damage { path, renaming: None }));
    }

    /// Renames a damaged file once that is safe, at the end of an event-loop iteration.
    #[cold]
    pub(crate) fn set_damaged_file_aside(&mut self, now: Now, out: &mut Out) {
        let damage = self.files.damage().filter(|damage| damage.renaming.is_none());
        let Some(Damage { path, .. }) = damage.filter(|_| !self.lossless.is_reading()) else {
            return;
        };
        if !self.is_member() || self.is_superseded() || !self.lossless.has_other_copy() {
            out.log(Level::Warning, format_args!("This server knows no other copy of its data"));
            out.act(Action::Exit { status: 1 });
        } else if self.lossless.is_served_by_other(now.mono) {
            let (from, to) = (path.clone(), format!("{path}.damaged-{}", now.wall.secs()));
            let text = "Resyncing from the primary. Delete that file when it is no longer needed";
            out.log(Level::Warning, format_args!("Renaming '{from}' to '{to}'. {text}"));
            let path = from.clone();
            let renaming = Some(FileOwner::Loading.submit(FileOp::Rename { from, to }, out));
            self.files.set_damage(Some(Damage { path, renaming }));
        }
    }

    /// Continues the startup without the file's data.
    pub(super) fn on_damaged_file_renamed(
        &mut self,
        error: Option<&FileError>,
        now: Now,
        out: &mut Out,
    ) {
        if let Some(error) = error {
            out.log(Level::Warning, format_args!("Cannot rename the damaged file: {error}"));
            return out.act(Action::Exit { status: 1 });
        }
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
