//! Gives the replicas of a deployment, and the targets of its slot migrations, the script cache of
//! the primary, so that EVALSHA works on every later primary.

use crate::node::Node;
use crate::scripting::{ScriptNote, ScriptSha};
use crate::stream_note::StreamNote;
use authority::access::Operation;
use session::Session;
use store::keyspace::SCRIPT_FIELD;

fn ping(note: &ScriptNote) -> Vec<u8> {
    StreamNote::Script(note.to_text().as_bytes()).command()
}

/// The primary.
impl Node {
    /// Whether this server writes the changes of its script cache to the replication stream.
    fn shares_scripts(&self) -> bool {
        self.is_member()
            && self.role.is_primary()
            && self.stream.has_backlog()
            && self.may(Operation::Serve)
            && !self.pause.stops_stream()
    }

    /// Sends the replicas a script that a client has used, unless they have it.
    #[inline]
    pub(crate) fn share_script(&mut self, name: &ScriptSha, session: &mut Session) {
        if self.shares_scripts() {
            for note in self.scripting.share(name) {
                self.write_script_note(&note, session);
            }
        }
    }

    /// Replicates SCRIPT FLUSH.
    pub(crate) fn share_script_flush(&mut self, session: &mut Session) {
        if self.shares_scripts() {
            self.write_script_note(&ScriptNote::Flush, session);
        }
    }

    /// The client's reply waits for the note as it would for a write.
    #[cold]
    fn write_script_note(&mut self, note: &ScriptNote, session: &mut Session) {
        self.stream.append_raw(&ping(note));
        session.written.lossless = session.written.lossless.max(self.member.record_change());
        let sender = self.slot_export.as_mut().and_then(|export| export.sender_mut());
        if let (Some(sender), ScriptNote::Add { .. }) = (sender, note) {
            sender.forward_note(&note.to_text());
        }
    }

    /// The AUX fields of a snapshot that hold the scripts.
    pub(super) fn script_fields(&self) -> impl Iterator<Item = (&'static str, String)> {
        let notes = self.config.is_declared().then(|| self.scripting.notes()).into_iter().flatten();
        notes.map(|note| (SCRIPT_FIELD, note.to_text()))
    }

    /// The same for an AOF base without an RDB preamble.
    pub(super) fn script_commands(&self) -> String {
        let mut commands = Vec::new();
        for (_, note) in self.script_fields() {
            commands.extend(StreamNote::Script(note.as_bytes()).command());
        }
        String::from_utf8_lossy(&commands).into_owned()
    }

    /// Sends all scripts over a new link to the target of a slot migration, and the function
    /// libraries and index definitions whenever they have changed.
    pub(super) fn export_scripts(&mut self) {
        let is_member = self.is_member();
        let sender = self.slot_export.as_mut().and_then(|export| export.sender_mut());
        let Some(sender) = sender.filter(|_| is_member) else { return };
        sender.forward_libraries(&self.data.keyspace.functions);
        sender.forward_indexes(self.data.keyspace.index_definitions());
        if sender.take_need_for_scripts() {
            for note in self.scripting.notes() {
                sender.forward_note(&note.to_text());
            }
        }
    }

    /// Caches and replicates a script that the source of a slot migration has sent. Returns `None`
    /// if the PING is anything else.
    pub(super) fn import_script(&mut self, args: &[&[u8]]) -> Option<()> {
        let ScriptNote::Add { text, is_pinned } = ScriptNote::parse(args.get(1)?)? else {
            return None;
        };
        if let Some(name) = self.scripting.add(&text, is_pinned) {
            for note in self.scripting.share(&name) {
                self.stream.append_raw(&ping(&note));
            }
        }
        Some(())
    }
}

/// The replica.
impl Node {
    /// Caches the scripts of the snapshot that has been loaded.
    pub(super) fn cache_loaded_scripts(&mut self) {
        let texts = std::mem::take(&mut self.data.keyspace.loaded_scripts);
        for note in texts.iter().filter_map(|text| ScriptNote::parse(text)) {
            self.scripting.apply(note);
        }
    }
}
