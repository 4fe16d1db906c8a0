//! Hands each note of the replication stream or the AOF to the component that reads it.

use crate::node::Node;
use crate::scripting::ScriptNote;
use crate::stream_note::StreamNote;
use lossless::DataTerm;
use machine::{Now, Out};

impl Node {
    /// Applies a note that the primary has just sent.
    pub(super) fn apply_live_note(&mut self, note: StreamNote<'_>, now: Now, out: &mut Out) {
        self.apply_stored_note(note, now, out);
        match note {
            StreamNote::Lossless(text) => self.apply_record_note(text, now, out),
            StreamNote::ReplacePrimary(request) => self.apply_replacement_request(request, now),
            StreamNote::Takeover(id) if let Some(clustering) = &self.clustering => {
                clustering.apply_takeover_request(id, out);
            }
            StreamNote::Messages(text) if let Some(table) = self.member.reply_table_mut() => {
                table.messages_mut().apply_note(text);
            }
            StreamNote::LongWrite(text) => self.expect_long_write(text, now, out),
            StreamNote::Compare(text) => self.apply_comparison_note(text, now, out),
            _ => {}
        }
    }

    /// Applies what a note says about the data, which also holds when the AOF replays it.
    pub(super) fn apply_stored_note(&mut self, note: StreamNote<'_>, now: Now, out: &mut Out) {
        if let Some(table) = self.member.reply_table_mut() {
            table.apply_note(note, now.mono);
        }
        match note {
            StreamNote::Lossless(text) => self.stream.set_term(DataTerm::parse(text)),
            StreamNote::Renamed(text) => self.stream.note_rename(text),
            StreamNote::Migration(text) => {
                self.apply_marker_text(&String::from_utf8_lossy(text), now, out);
            }
            StreamNote::Slots(text) => {
                if let Some(clustering) = &mut self.clustering {
                    clustering.apply_note(String::from_utf8_lossy(text).into_owned(), out);
                }
            }
            StreamNote::Script(text) => {
                if let Some(note) = ScriptNote::parse(text) {
                    self.cache_loaded_scripts();
                    self.scripting.apply(note);
                }
            }
            // Only the reply table reads these.
            StreamNote::BeginGroup | StreamNote::EndGroup(_) => {}
            // These are out of date in an AOF.
            StreamNote::ReplacePrimary(_) | StreamNote::Takeover(_) => {}
            StreamNote::Messages(_) | StreamNote::LongWrite(_) | StreamNote::Compare(_) => {}
        }
    }
}
