//! What it takes to send a request again after a failover.

use crate::client_state::{arguments, find_command, pins};
use machine::Span;
use session::gate::is_subscription;
use wire::command::{self, Command, CommandId, flag};
use wire::number::{parse_f64, parse_u64};
use wire::reply_scanner::StreamScanner;
use wire::request::encode;
use wire::resumable::is_plain_read;

/// A repeated XREAD waits at least this long, unless its timeout is shorter. The writes that a
/// failover has delayed arrive at once, and would otherwise fall between two polls with `$`.
const MIN_XREAD_WAIT: Span = Span::millis(500);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// It may run again, unless a later write has run. Its reply is logged only on request.
    Read,
    /// It may run again, unless a later write has run. Its reply is logged.
    Harmless,
    /// It may run again only if the reply log shows that it has not run.
    Write,
    /// It may change the user, to whom a reply log belongs.
    Login,
    /// It may have an effect that no reply log records.
    Unrepeatable,
    /// It subscribes or unsubscribes. That is harmless if the server replies with a frame.
    Subscription,
    /// It ties the client to its server for good.
    Binding,
}

impl Kind {
    /// Whether a reply log shows if such a request may be sent again.
    pub(crate) fn is_covered_by_log(self) -> bool {
        matches!(self, Kind::Read | Kind::Harmless | Kind::Write)
    }

    /// `None` is an unknown command.
    #[inline]
    pub(super) fn of(command: Option<&Command>) -> Kind {
        use CommandId as Id;
        let Some(command) = command else { return Kind::Unrepeatable };
        let family = command.parent.unwrap_or(command.id);
        match command.id {
            _ if is_plain_read(command) => Kind::Read,
            Id::Migrate | Id::ScriptFlush | Id::ScriptKill | Id::FunctionKill => Kind::Unrepeatable,
            // Their sessions have modes that only one server knows.
            _ if matches!(family, Id::Deployment | Id::Lossless | Id::Replay) => Kind::Binding,
            _ if command.flags.has(flag::WRITE) || command.flags.has(flag::MAY_REPLICATE) => {
                Kind::Write
            }
            Id::Multi | Id::Exec | Id::Eval | Id::Evalsha | Id::Fcall => Kind::Write,
            // Like MULTI, it belongs to the requests after it, so the log has to be opened first.
            Id::ClientCaching => Kind::Write,
            Id::Auth | Id::Hello | Id::Reset => Kind::Login,
            // `Client` is an unknown subcommand, such as one that a library tries when it connects.
            Id::Asking
            | Id::Client
            | Id::ConfigGet
            | Id::ClientList
            | Id::ClientNoEvict
            | Id::Role => Kind::Harmless,
            _ if is_subscription(command) => Kind::Subscription,
            _ if pins(command) => Kind::Binding,
            _ if command.flags.has(flag::ADMIN) => Kind::Unrepeatable,
            _ => Kind::Harmless,
        }
    }
}

/// The kind of each of several encoded requests.
pub(crate) fn kinds_of(mut requests: &[u8]) -> impl Iterator<Item = Kind> {
    std::iter::from_fn(move || {
        let len = StreamScanner::default().advance(requests).ok()??;
        Some(Kind::of(find_command(requests.split_off(..len)?)))
    })
}

/// Whether a command may leave its client waiting for any length of time.
#[inline]
pub(super) fn may_block(command: &Command) -> bool {
    command.flags.has(flag::BLOCKING) || matches!(command.id, CommandId::Wait | CommandId::Waitaof)
}

/// A request that has a timeout.
pub(crate) struct Blocking<'r> {
    id: CommandId,
    words: Vec<&'r [u8]>,
    /// The index of the timeout among the words.
    timeout: usize,
}

impl<'r> Blocking<'r> {
    pub(crate) fn parse(request: &'r [u8]) -> Option<Self> {
        use CommandId as Id;
        let words = arguments(request)?;
        let id = command::lookup(words[0]).filter(|command| may_block(command))?.id;
        let timeout = match id {
            Id::Blmpop | Id::Bzmpop => 1,
            Id::Xread | Id::Xreadgroup => block_option(&words)?,
            _ => words.len() - 1,
        };
        (timeout < words.len()).then_some(Blocking { id, words, timeout })
    }

    /// The request with the time that is left after `elapsed`, unless it waits without a limit.
    pub(crate) fn shortened(&self, elapsed: Span) -> Option<Vec<u8>> {
        use CommandId as Id;
        let in_millis = matches!(self.id, Id::Xread | Id::Xreadgroup | Id::Wait | Id::Waitaof);
        let word = self.words[self.timeout];
        let millis =
            if in_millis { parse_u64(word)? } else { (parse_f64(word)? * 1000.0).ceil() as u64 };
        let least = if self.id == Id::Xread { millis.min(MIN_XREAD_WAIT.as_millis()) } else { 1 };
        let left = (millis > 0).then(|| millis.saturating_sub(elapsed.as_millis()).max(least))?;
        let text = if in_millis {
            left.to_string()
        } else {
            format!("{}.{:03}", left / 1000, left % 1000)
        };
        let (mut words, mut request) = (self.words.clone(), Vec::new());
        words[self.timeout] = text.as_bytes();
        encode(&words, &mut request);
        Some(request)
    }
}

/// The index of the argument of BLOCK. A group, a consumer or a key may have that name too.
fn block_option(words: &[&[u8]]) -> Option<usize> {
    let mut at = 1;
    loop {
        at += match words.get(at)?.to_ascii_lowercase().as_slice() {
            b"block" => return Some(at + 1),
            b"streams" => return None,
            b"group" => 3,
            b"noack" => 1,
            _ => 2,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(line: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode(&Vec::from_iter(line.split(' ')), &mut bytes);
        bytes
    }

    #[test]
    fn a_blocking_request_waits_only_for_the_rest_of_its_timeout() {
        for (line, expected) in [
            ("BRPOP a b 5", Some("BRPOP a b 3.500")),
            ("BLMOVE a b LEFT LEFT 0.2", Some("BLMOVE a b LEFT LEFT 0.001")),
            ("BLMPOP 2 1 a LEFT", Some("BLMPOP 0.500 1 a LEFT")),
            ("WAIT 1 2000", Some("WAIT 1 500")),
            (
                "XREADGROUP GROUP block 7 NOACK BLOCK 1600 STREAMS s >",
                Some("XREADGROUP GROUP block 7 NOACK BLOCK 100 STREAMS s >"),
            ),
            ("XREAD BLOCK 100 STREAMS s 7", Some("XREAD BLOCK 100 STREAMS s 7")),
            ("XREAD BLOCK 1600 STREAMS s 7", Some("XREAD BLOCK 500 STREAMS s 7")),
            ("XREAD STREAMS block 7000", None),
            ("BLPOP a 0", None),
            ("BLPOP a -1", None),
            ("BLMPOP", None),
            ("GET 5", None),
        ] {
            let bytes = request(line);
            let shortened =
                Blocking::parse(&bytes).and_then(|own| own.shortened(Span::millis(1500)));
            assert_eq!(shortened, expected.map(request), "{line}");
        }
    }
}
