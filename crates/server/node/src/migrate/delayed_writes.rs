//! Delays writes to keys that are being migrated.

use super::Migrations;
use crate::delayed_request::DelayedRequest;
use session::Session;
use wire::command::{self, Command, CommandId, flag};
use wire::slot::slot;

impl Migrations {
    /// Whether requests may have to wait.
    pub(crate) fn may_delay(&self) -> bool {
        !self.closed.is_empty() || self.jobs.iter().any(|job| !job.options.copy)
    }

    /// Whether a request must wait for a migration or slot assignment to finish.
    pub(crate) fn delays(&self, spec: &'static Command, args: &[&[u8]], session: &Session) -> bool {
        if !self.may_delay() {
            return false;
        }
        match &session.transaction.queue {
            Some(queue) if spec.id == CommandId::Exec => (0..queue.requests.len()).any(|index| {
                let (spec, args, _) = queue.requests.get(index);
                self.conflicts(spec, &args)
            }),
            // Inside MULTI the command is only queued.
            Some(_) => false,
            None => self.conflicts(spec, args),
        }
    }

    /// Whether a request would modify a key that is being migrated, or a closed slot.
    fn conflicts(&self, spec: &'static Command, args: &[&[u8]]) -> bool {
        let script = matches!(spec.id, CommandId::Eval | CommandId::Evalsha | CommandId::Fcall);
        if !script && !spec.flags.has(flag::WRITE) {
            return false;
        }
        let keys = command::key_positions(spec, args);
        let moving = || self.jobs.iter().filter(|job| !job.options.copy);
        // A script may write to keys that it has not named, and cannot wait once it runs.
        if (script || keys.is_empty()) && moving().next().is_some() {
            return true;
        }
        keys.iter().filter_map(|key| args.get(key.index)).any(|key| {
            moving().any(|job| job.key_set.contains(*key))
                || !self.closed.is_empty() && self.is_closed(slot(key))
        })
    }

    /// Stores a delayed request.
    pub(crate) fn hold(&mut self, held: DelayedRequest) {
        self.held.push(held);
    }

    /// Takes the delayed requests for a retry, if a migration or slot assignment has finished.
    pub(crate) fn take_held(&mut self) -> Vec<DelayedRequest> {
        if std::mem::take(&mut self.over) { std::mem::take(&mut self.held) } else { Vec::new() }
    }
}
