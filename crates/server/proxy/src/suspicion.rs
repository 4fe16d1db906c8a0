//! Decides when a proxy stops repeating a request that may have crashed its server.
//!
//! A proxy cannot see why a server has died, so it weighs each crash during which a request was
//! unanswered. A crash is a connection that the server has closed, followed by a refused one. A
//! silent host and a failover cast no suspicion. See docs/internals/exactly-once.md.

use crate::client_state::find_command;
use machine::Span;
use wire::command::{Command, CommandId};
use wire::reply_scanner::StreamScanner;

/// The reply to a request that is not sent again.
pub(crate) const FATAL_REQUEST: &[u8] =
    b"-ERR The server crashed while this request was in flight, and the request may be the cause. \
    It has not been executed, and the proxy does not send it to the next server\r\n";

/// The weight at which a request is not sent again.
const FATAL_WEIGHT: u8 = 6;
/// A request needs at least this long to fill a server's memory.
const LONG_WAIT: Span = Span::millis(250);

/// The crashes that a request may have caused.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Suspicion {
    weight: u8,
    /// What the last closed connection adds, if it turns out to be a crash.
    unconfirmed: u8,
}

impl Suspicion {
    /// A server has closed the connection, this long after it got these encoded requests.
    pub(crate) fn on_closed<'r>(
        &mut self,
        mut requests: impl Iterator<Item = &'r [u8]>,
        wait: Span,
    ) {
        let crashes_allowed = if !requests.any(has_costly_command) {
            3
        } else if wait < LONG_WAIT {
            2
        } else {
            1
        };
        self.unconfirmed = FATAL_WEIGHT / crashes_allowed;
    }

    /// The server has refused a connection since.
    pub(crate) fn on_refused(&mut self) {
        self.weight = self.weight.saturating_add(std::mem::take(&mut self.unconfirmed));
    }

    pub(crate) fn is_fatal(self) -> bool {
        self.weight >= FATAL_WEIGHT
    }
}

/// A transaction is one request with several commands.
pub(crate) fn has_costly_command(mut request: &[u8]) -> bool {
    let mut commands = std::iter::from_fn(|| {
        let len = StreamScanner::default().advance(request).ok()??;
        request.split_off(..len)
    });
    commands.any(|command| find_command(command).is_some_and(is_costly))
}

/// Whether a short request can take any amount of memory. A script cannot, because a deployment
/// stops it at the memory ceiling.
#[inline]
#[rustfmt::skip]
pub(crate) fn is_costly(command: &Command) -> bool {
    use CommandId::*;
    matches!(
        command.id,
        Keys | Copy | Dump | Sort | SortRo | Lcs | Bitop | Lrange
        | Hgetall | Hkeys | Hvals | Hrandfield
        | Smembers | Srandmember | Sdiff | Sdiffstore | Sinter | Sinterstore | Sunion | Sunionstore
        | Zrange | Zrangebylex | Zrangebyscore | Zrevrange | Zrevrangebylex | Zrevrangebyscore
        | Zrangestore | Zrandmember | Zdiff | Zdiffstore | Zinter | Zinterstore | Zunion
        | Zunionstore | Georadius | GeoradiusRo | Georadiusbymember | GeoradiusbymemberRo
        | Geosearch | Geosearchstore | Xrange | Xrevrange
    )
}
