//! Valkey's database rules: `db=`, `alldbs` and `resetdbs`.

use super::user::RuleError;
use crate::session::Session;
use std::collections::BTreeSet;
use wire::command::{Command, CommandId, category};
use wire::number::parse_i64;

/// The databases that a request is checked against.
#[derive(Clone, Copy, Debug)]
pub struct Databases {
    /// The one in which it will run.
    pub selected: u32,
    /// How many the server has.
    pub count: u32,
}

impl Databases {
    /// For a session's next request, which in a transaction follows the SELECT queued last.
    #[inline]
    pub fn of(session: &Session, count: u32) -> Self {
        let queued = session.transaction.queue.as_ref().and_then(|queue| queue.db);
        Databases { selected: queued.unwrap_or(session.db), count }
    }

    /// The database that an argument names. For any other argument the command itself fails.
    pub fn parse(self, word: &[u8]) -> Option<u32> {
        u32::try_from(parse_i64(word)?).ok().filter(|db| *db < self.count)
    }
}

/// The databases of a selector that does not have `alldbs`.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct AllowedDatabases(BTreeSet<u32>);

impl AllowedDatabases {
    /// Parses what follows `db=`.
    pub(super) fn parse(list: &[u8]) -> Result<Self, RuleError> {
        let parse = |word: &[u8]| {
            let digits = word.strip_prefix(b"-").unwrap_or(word);
            if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
                return Err(RuleError::Syntax);
            }
            let db = String::from_utf8_lossy(word).parse::<i32>().ok();
            db.and_then(|db| u32::try_from(db).ok()).ok_or(RuleError::DatabaseOutOfRange)
        };
        list.split(|byte| *byte == b',').map(parse).collect::<Result<_, _>>().map(AllowedDatabases)
    }

    /// The `db=` rule; `None` if no database is allowed.
    pub(super) fn rule(&self) -> Option<Vec<u8>> {
        let numbers: Vec<String> = self.0.iter().map(u32::to_string).collect();
        (!numbers.is_empty()).then(|| format!("db={}", numbers.join(",")).into_bytes())
    }

    /// The argument that names a database which is not allowed; 0 if the request implies one.
    pub(super) fn denied(
        &self,
        spec: &Command,
        args: &[&[u8]],
        databases: Databases,
    ) -> Option<usize> {
        let is_denied =
            |index: &usize| databases.parse(args[*index]).is_some_and(|db| !self.0.contains(&db));
        let named = match spec.id {
            CommandId::Select | CommandId::Swapdb => return (1..args.len()).find(is_denied),
            CommandId::Flushall
            | CommandId::ClusterFlushslot
            | CommandId::ClusterMigrateslots
            | CommandId::ClusterCancelslotmigrations => {
                let has_all = self.0.range(..databases.count).count() == databases.count as usize;
                return (!has_all).then_some(0);
            }
            CommandId::Move => Some(2).filter(is_denied),
            // The only numbers among its options are databases.
            CommandId::Copy => (3..args.len()).find(is_denied),
            _ => None,
        };
        let data = category::IN_KEYSPACE | category::IN_READ | category::IN_WRITE;
        let has_keys = !spec.keys.is_empty() && !spec.categories.has(category::IN_PUBSUB);
        let uses_selected = spec.categories.0 & data != 0 || has_keys;
        named.or((uses_selected && !self.0.contains(&databases.selected)).then_some(0))
    }
}
