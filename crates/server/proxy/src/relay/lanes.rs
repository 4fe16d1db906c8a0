//! Keeps a client's request from waiting behind the slower requests of others on a shared link.
//!
//! A node of a deployment serves other connections during a long request, but answers the requests
//! of one connection in order. So the proxy has several shared links to each node, one in each
//! lane. A client changes its lane only while it has no request in flight, which keeps its order.

use crate::suspicion::is_costly;
use machine::Span;
use wire::command::{Command, CommandId, flag};

/// Selects one of the links that the clients of a login share. A later lane takes all requests that
/// an earlier one takes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Lane(u8);

impl Lane {
    pub(crate) const COUNT: usize = 6;
    /// For a few quick reads. The reply to a write waits for the replicas, and so would theirs.
    pub(crate) const READ: Lane = Lane(0);
    /// For a few quick requests.
    pub(crate) const QUICK: Lane = Lane(1);
    /// For a pipeline of quick requests.
    pub(crate) const BULK: Lane = Lane(2);
    /// A request that can take long goes in the first of these lanes that is not held up.
    pub(crate) const SLOW: [Lane; 3] = [Lane(3), Lane(4), Lane(5)];
    /// A client has sent a pipeline if its input has this many bytes apart from one request.
    pub(crate) const PIPELINE_BYTES: usize = 4 << 10;
    /// With more unanswered requests in its lane, a client may send fewer at once.
    pub(crate) const CONGESTED_FROM: usize = 8192;
    /// A lane is held up if one of its links has been waiting this long for a reply.
    pub(crate) const HELD_UP_AFTER: Span = Span::millis(3);

    /// The first lane that takes a command.
    #[inline]
    pub(crate) fn first_for(command: &Command) -> Lane {
        if can_take_long(command) {
            Lane::SLOW[0]
        } else if command.flags.has(flag::READONLY) {
            Lane::READ
        } else {
            Lane::QUICK
        }
    }

    #[inline]
    pub(crate) fn index(self) -> usize {
        usize::from(self.0)
    }
}

/// Whether the time of a command can be far above that of its request.
#[inline]
pub(crate) fn can_take_long(command: &Command) -> bool {
    use CommandId::*;
    is_costly(command)
        || command.is_script()
        || matches!(command.id, Sdiffcard | Sintercard | Sunioncard | Zintercard | Xread)
        || matches!(command.id, Zremrangebylex | Zremrangebyrank | Zremrangebyscore)
}
