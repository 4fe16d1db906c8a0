//! The SCAN of a cluster's proxy, which visits the slots in order.

use super::admit::CommandRejection;
use super::{Call, RequestContext};
use crate::node::Node;
use session::Session;
use store::command::Request;
use wire::command::{Command, CommandId};
use wire::proxied::SLOT_CURSOR;
use wire::slot::SLOTS;

impl Node {
    /// The cursor of a SCAN that visits the slots in order, if the request is one.
    pub(super) fn slot_cursor<'a>(&self, spec: &Command, args: &[&'a [u8]]) -> Option<&'a [u8]> {
        let is_scan = spec.id == CommandId::Scan && self.clustering.is_some();
        args.get(1).filter(|_| is_scan)?.strip_prefix(SLOT_CURSOR)
    }

    /// The last slot of the run that begins with the cursor's, and of which this node has all keys.
    ///
    /// # Errors
    /// The redirect to the slot's owner, or a transient error.
    pub(super) fn last_scanned_slot(
        &self,
        cursor: &[u8],
        session: &Session,
    ) -> Result<u16, CommandRejection> {
        let cursor = wire::number::parse_u64(cursor).zip(self.clustering.as_ref());
        let invalid = || CommandRejection::Error("ERR invalid cursor".into());
        let (cursor, clustering) = cursor.ok_or_else(invalid)?;
        let first = (cursor % SLOTS as u64) as u16;
        let is_whole = |slot: &u16| {
            clustering.topology().is_some_and(|topology| topology.is_mine(*slot))
                && !self.data.keyspace.is_hidden(*slot)
                && !self.slot_pause.is_closed(*slot)
                && !clustering.is_open(*slot)
        };
        let last = (first..SLOTS as u16).take_while(is_whole).last();
        last.ok_or_else(|| clustering.closed_slot(first, session, &self.config.cluster).into())
    }

    /// Runs such a SCAN up to that slot.
    pub(super) fn scan_slots(
        &mut self,
        (spec, cursor, last): (&'static Command, &[u8], u16),
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) {
        let mut args = call.request.args.to_vec();
        args[1] = cursor;
        let request = Request { args: &args, ..call.request };
        self.data.counters.last_scanned_slot = Some(last);
        self.run_observed(
            spec,
            session,
            &Call { spec: Some(spec), request, slot: 0, raw: &[] },
            cx,
        );
        self.data.counters.last_scanned_slot = None;
    }
}
