//! Decides whether an FT command runs on this node of a cluster, and for which slots. See
//! docs/internals/cluster-search.md.

use super::admit::CommandRejection;
use crate::clustering::RouteError;
use crate::node::Node;
use machine::Now;
use session::Session;
use wire::bus::SlotSet;
use wire::command::search::{DEFINITIONS_SLOT, Scope};
use wire::command::{Command, CommandId};

const MANUAL_CLUSTER: &str = "ERR Search is not supported in a manual cluster. Convert it with \
    'holdfast lossless enable', or use a replica set";
const CLIENT_PORT: &str = "ERR This server has only a part of each index. Send the command to a \
    proxy port, or to 'holdfast proxy --deployment'";
const IN_TRANSACTION: &str =
    "ERR An index of a cluster spans all shards, so a transaction or script cannot use it";

impl Node {
    /// Whether this setup supports search.
    pub(crate) fn has_search(&self) -> bool {
        self.clustering.is_none() || self.is_member()
    }

    /// Returns the slots for which this node answers, if the reply is its shard's part.
    ///
    /// # Errors
    /// A redirect, a transient error, or why this setup does not support the command.
    pub(super) fn searched_slots(
        &self,
        spec: &'static Command,
        args: &[&[u8]],
        session: &Session,
        now: Now,
    ) -> Result<Option<SlotSet>, CommandRejection> {
        // The handler denies the command before anything else.
        let is_denied = self.data.counters.denies_patterns;
        let Some(clustering) = self.clustering.as_ref().filter(|_| !is_denied) else {
            return Ok(None);
        };
        let refuse = |text: &str| Err(CommandRejection::Error(text.into()));
        let (is_relayed, is_member) = (session.modes.is_relayed, self.is_member());
        match (Scope::of(spec.id, args), spec.id) {
            (_, CommandId::FtList) if !is_relayed || !is_member => Ok(None),
            // A node that has left its deployment still has the indexes.
            (Scope::Definitions, CommandId::FtDropindex) if !is_member => Ok(None),
            _ if !is_member => refuse(MANUAL_CLUSTER),
            (Scope::Cursor, _) => Ok(None),
            (Scope::Definitions, _) => {
                let here = self.routing_context(now);
                clustering.route_to_slot(spec, DEFINITIONS_SLOT, session, &here)?;
                if self.slot_pause.is_closed(DEFINITIONS_SLOT) {
                    return Err(RouteError::NotServed.into());
                }
                Ok(None)
            }
            (Scope::Documents, _) if session.transaction.running.is_some() => {
                refuse(IN_TRANSACTION)
            }
            (Scope::Documents, _) if !is_relayed => refuse(CLIENT_PORT),
            (Scope::Documents, _) => {
                let is_served = |slots: &&SlotSet| {
                    !self.slot_pause.closes_any(slots) && !self.data.keyspace.hides_any(slots)
                };
                let slots = clustering.whole_slots().filter(is_served);
                Ok(Some(slots.ok_or(RouteError::NotServed)?.clone()))
            }
        }
    }
}
