//! Gives a replica the search indexes of a Redis or Valkey primary, after a snapshot that had any.

use crate::node::Node;
use machine::{Level, Now, Out};
use wire::request::encode;
use wire::value::Value;

const NEXT_STEP: &str = "'holdfast preflight' prints the FT.CREATE to run on the Holdfast primary";

impl Node {
    /// Called from cron. The replicas of this replica wait for their snapshots until it has ended,
    /// because the definitions are not in the replication stream.
    pub(crate) fn copy_foreign_indexes(&mut self, now: Now, out: &mut Out) {
        let is_wanted = self.data.keyspace.lacks_foreign_indexes && !self.files.is_loading();
        let primary = self.primary_link.target().filter(|_| is_wanted && self.primary_link.is_up());
        let primary = primary.cloned();
        let described = match primary {
            Some(primary) if !self.primary_link.index_query().is_running() => {
                let options = self.link_options();
                return self.primary_link.index_query_mut().begin(&primary, options, now.mono, out);
            }
            Some(_) => self.primary_link.index_query_mut().finish(now.mono, out),
            None => {
                self.primary_link.index_query_mut().abort(out);
                (is_wanted && self.role.is_primary())
                    .then(|| Err("this server has no primary".into()))
            }
        };
        let Some(described) = described else { return };
        self.data.keyspace.lacks_foreign_indexes = false;
        match described {
            Ok(indexes) => indexes.iter().for_each(|(name, info)| self.add_index(name, info, out)),
            Err(why) => out.log(
                Level::Warning,
                format_args!(
                    "The loaded snapshot has search indexes of Redis or Valkey, which only its \
                     server can describe, but {why}. {NEXT_STEP}"
                ),
            ),
        }
    }

    fn add_index(&mut self, name: &[u8], info: &Value, out: &mut Out) {
        let shown = name.escape_ascii();
        match self.data.keyspace.add_foreign_index(name, info) {
            Ok(command) => {
                let mut commands = Vec::new();
                encode(&["SELECT", "0"], &mut commands);
                commands.extend(command);
                self.files.aof_mut().write_local(&commands);
                self.data.changes += 1;
                out.log(Level::Notice, format_args!("Copied the primary's search index '{shown}'"));
            }
            Err(why) => out.log(
                Level::Warning,
                format_args!("Cannot copy the primary's search index '{shown}': {why}"),
            ),
        }
    }
}
