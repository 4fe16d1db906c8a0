//! Dispatches the FT commands of a self-managing cluster. See docs/internals/cluster-search.md.
//!
//! A query can wait for its index as long as that is being built, so it shares no connection.

use super::{Context, Relay};
use crate::relay::merge::MergePolicy;
use crate::relay::request::Request;
use wire::command::search::{DEFINITIONS_SLOT, Scope};
use wire::command::{CommandId, flag};
use wire::reply::Reply;

impl Relay {
    pub(super) fn search(&mut self, request: Request<'_>, cx: &mut Context<'_>) -> bool {
        let Request { spec, args, raw } = request;
        let (policy, shards) = match Scope::of(spec.id, args) {
            Scope::Cursor => return self.use_cursor(request, cx),
            Scope::Definitions => (MergePolicy::AllSucceed, vec![DEFINITIONS_SLOT]),
            Scope::Documents => (MergePolicy::Search, self.backends[cx.client.front].shards()),
        };
        if let Some(is_taken) = self.prepare_apart(&shards, cx) {
            return is_taken;
        }
        if policy == MergePolicy::Search {
            cx.hold(args);
        }
        // The shards drop a waiting query when its connection closes.
        cx.client.is_blocked = matches!(spec.id, CommandId::FtSearch | CommandId::FtAggregate);
        self.send_apart(raw, (policy, spec.flags.has(flag::WRITE)), &shards, cx);
        true
    }

    /// FT.CURSOR READ and DEL.
    fn use_cursor(&mut self, request: Request<'_>, cx: &mut Context<'_>) -> bool {
        let (login, mut encoded) = (self.links.login(cx.client.login), Vec::new());
        let mut reply = Reply::new(&mut encoded, cx.session.protocol);
        match self.cursors.run(request, login, cx.now.mono, &mut reply) {
            Ok(()) => cx.reply(&encoded),
            Err(error) => cx.reply_error(&error.to_string()),
        }
    }
}
