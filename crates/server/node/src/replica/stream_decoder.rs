//! Splits the replication stream into complete commands, transactions and groups of writes.
//!
//! A replica's offset never points inside one of them. A link that breaks in the middle of one
//! resumes at its start, and so does the stream forwarded to sub-replicas.

use crate::replication_stream::ReplicationStream;
use crate::reply_table::{GroupInput, scan_group};
use crate::stream_note::{BEGIN_GROUP, StreamNote};
use std::sync::Arc;
use wire::ProtocolError;
use wire::command::{self, CommandId};
use wire::request::{Batch, Decoder, Limits, Progress};

/// The decoding state of a command stream between event-loop iterations.
#[derive(Default)]
pub(crate) struct StreamDecoder {
    decoder: Decoder,
    /// The current command has a large argument, received or still to come.
    large: bool,
    /// The bytes of an incomplete transaction or command with a large argument.
    held: Vec<Arc<[u8]>>,
    /// The commands of a transaction whose EXEC has not arrived.
    transaction: Option<Vec<OwnedCommand>>,
    /// The commands of a group whose replies have not arrived.
    group: Option<Vec<OwnedCommand>>,
    /// A file may end inside a group, so only a link to a primary waits for the rest of one.
    awaits_groups: bool,
    /// The input begins with an incomplete group, of which this many bytes have been scanned.
    scanned: usize,
}

type OwnedCommand = Vec<Arc<[u8]>>;

fn to_owned(args: &[&[u8]], bodies: &[Arc<[u8]>]) -> OwnedCommand {
    if bodies.is_empty() {
        args.iter().map(|arg| Arc::from(*arg)).collect()
    } else {
        bodies.to_vec()
    }
}

/// Applies commands that have ended together at `last`.
fn apply_all(commands: &[OwnedCommand], last: CommandEnd, to: &mut impl CommandSink) {
    for (i, owned) in commands.iter().enumerate() {
        let args: Vec<&[u8]> = owned.iter().map(|arg| &arg[..]).collect();
        to.apply(&args, owned, CommandEnd { more: last.more || i + 1 < commands.len(), ..last });
    }
}

/// Where a command ends in the input.
#[derive(Clone, Copy)]
pub(crate) struct CommandEnd {
    /// More of its transaction follows.
    pub(crate) more: bool,
    /// The number of input bytes consumed after it.
    pub(crate) end: usize,
    /// It was an inline command.
    pub(crate) inline: bool,
}

/// The result of decoding some input.
pub(crate) struct Decoded {
    /// Bytes consumed.
    pub(crate) consumed: usize,
    /// A large argument of this length is to come in one piece.
    pub(crate) want: Option<usize>,
    /// The end of the last complete command or transaction.
    pub(crate) complete: usize,
}

/// Executes decoded commands.
pub(crate) trait CommandSink {
    /// Announces the next commands, for prefetching. A transaction may defer them until EXEC.
    fn expect(&mut self, _batch: &Batch<'_>) {}

    /// Applies a command; its large arguments are shared.
    fn apply(&mut self, args: &[&[u8]], bodies: &[Arc<[u8]>], command_end: CommandEnd);

    /// Returns false to stop after a command that could not be applied.
    fn may_continue(&self) -> bool {
        true
    }
}

impl<F: FnMut(&[&[u8]], &[Arc<[u8]>], CommandEnd)> CommandSink for F {
    fn apply(&mut self, args: &[&[u8]], bodies: &[Arc<[u8]>], command_end: CommandEnd) {
        self(args, bodies, command_end);
    }
}

/// Helps type inference when a closure is passed as an [`CommandSink`].
pub(crate) fn sink_fn<F: FnMut(&[&[u8]], &[Arc<[u8]>], CommandEnd)>(apply: F) -> F {
    apply
}

const LIMITS: Limits =
    Limits { authenticated: true, max_bulk: u32::MAX as u64, max_query: usize::MAX };

impl StreamDecoder {
    /// A decoder for the link to a primary.
    pub(crate) fn with_groups() -> Self {
        StreamDecoder { awaits_groups: true, ..StreamDecoder::default() }
    }

    fn has_queued(&self) -> bool {
        self.transaction.is_some() || self.group.is_some()
    }

    /// Whether the input so far ends at a command boundary outside a transaction.
    pub(crate) fn is_between_commands(&self) -> bool {
        self.held.is_empty() && !self.has_queued() && !self.large
    }

    /// Applies every complete command in `bytes`.
    ///
    /// # Errors
    /// The input is not valid RESP.
    pub(crate) fn take(
        &mut self,
        bytes: &[u8],
        mut to: impl CommandSink,
    ) -> Result<Decoded, ProtocolError> {
        let mut taken = Decoded { consumed: 0, want: None, complete: 0 };
        let mut batch = Batch::new();
        loop {
            batch.clear();
            match self.decoder.decode(&bytes[taken.consumed..], &mut batch, &LIMITS)? {
                Progress::More { consumed } => {
                    to.expect(&batch);
                    for i in 0..batch.len() {
                        let end = batch.raw(i).as_ptr_range().end;
                        let end = end as usize - bytes.as_ptr() as usize;
                        let command_end = CommandEnd { more: false, end, inline: false };
                        let group = self.group_after(batch.raw(i), &bytes[end..]);
                        if let GroupInput::Partial(scanned) = group {
                            // Waiting for the rest saves a copy of each argument.
                            self.decoder.rewind();
                            self.scanned = scanned;
                            return Ok(Decoded { consumed: end - BEGIN_GROUP.len(), ..taken });
                        }
                        self.command(batch.args(i), &[], (command_end, group), &mut to);
                        if !self.has_queued() {
                            taken.complete = end;
                        }
                    }
                    taken.consumed += consumed;
                    if batch.is_empty() || taken.consumed == bytes.len() {
                        return Ok(taken);
                    }
                }
                Progress::Want { consumed, len } => {
                    taken.consumed += consumed;
                    taken.want = Some(len);
                    self.large = true;
                    return Ok(taken);
                }
                Progress::Assembled { consumed, request } => {
                    let whole = !std::mem::take(&mut self.large);
                    let typed = whole && bytes.get(taken.consumed) != Some(&b'*');
                    taken.consumed += consumed;
                    let args: Vec<&[u8]> = request.args.iter().map(|arg| &arg[..]).collect();
                    let command_end =
                        CommandEnd { more: false, end: taken.consumed, inline: typed };
                    self.command(
                        &args,
                        &request.args,
                        (command_end, GroupInput::Irregular),
                        &mut to,
                    );
                    if !self.has_queued() {
                        taken.complete = taken.consumed;
                    }
                }
            }
        }
    }

    /// If a command begins a group in the usual way, examines the input that follows it.
    #[inline]
    fn group_after(&mut self, command: &[u8], rest: &[u8]) -> GroupInput {
        if command == BEGIN_GROUP && self.awaits_groups && !self.has_queued() {
            scan_group(rest, std::mem::take(&mut self.scanned).min(rest.len()))
        } else {
            GroupInput::Irregular
        }
    }

    /// Applies a command, or queues it until its transaction and its group are complete. If it
    /// begins a group, `input` tells how much of that has arrived.
    fn command(
        &mut self,
        args: &[&[u8]],
        bodies: &[Arc<[u8]>],
        (command_end, input): (CommandEnd, GroupInput),
        to: &mut impl CommandSink,
    ) {
        let id = args.first().and_then(|name| command::lookup(name)).map(|spec| spec.id);
        if id == Some(CommandId::Ping)
            && self.awaits_groups
            && self.transaction.is_none()
            && let Some(note) = StreamNote::parse(args)
            && note.closes_group()
        {
            let commands = self.group.take().unwrap_or_default();
            apply_all(&commands, CommandEnd { more: true, ..command_end }, to);
            if note == StreamNote::BeginGroup && input != GroupInput::Complete {
                self.group = Some(Vec::new());
            }
        }
        match (&mut self.transaction, &mut self.group, id) {
            (_, _, Some(CommandId::Multi)) => self.transaction = Some(Vec::new()),
            (Some(_), group, Some(CommandId::Exec)) => {
                let commands = self.transaction.take().unwrap_or_default();
                match group {
                    Some(group) => group.extend(commands),
                    None => apply_all(&commands, command_end, to),
                }
            }
            (Some(commands), ..) | (None, Some(commands), _) => {
                commands.push(to_owned(args, bodies))
            }
            (None, None, _) => to.apply(args, bodies, command_end),
        }
    }

    /// Forwards the complete commands in `bytes` unchanged to sub-replicas, and returns whether
    /// there were any. The rest is buffered until it is complete.
    pub(crate) fn forward(
        &mut self,
        bytes: &[u8],
        taken: &Decoded,
        stream: &mut ReplicationStream,
    ) -> bool {
        let any = taken.complete > 0;
        if any {
            self.held.drain(..).for_each(|held| stream.append_shared(&held));
            stream.append_raw(&bytes[..taken.complete]);
            stream.finish_chunk();
        }
        if taken.complete < taken.consumed {
            self.held.push(Arc::from(&bytes[taken.complete..taken.consumed]));
        }
        any
    }

    /// Supplies a large argument that is not forwarded to sub-replicas.
    pub(crate) fn assemble(&mut self, body: Arc<[u8]>) {
        self.decoder.body(body);
    }

    /// Supplies a large argument of the replication stream.
    pub(super) fn body(&mut self, body: Arc<[u8]>) {
        self.held.push(Arc::clone(&body));
        self.decoder.body(body);
    }
}

/// Whether the command never changes a key.
pub(crate) fn changes_no_keys(id: CommandId) -> bool {
    matches!(
        id,
        CommandId::Ping
            | CommandId::Replconf
            | CommandId::Select
            | CommandId::Publish
            | CommandId::Spublish
            | CommandId::Function
            | CommandId::Cluster
            | CommandId::Script
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use replication::ReplicationId;

    fn stream() -> ReplicationStream {
        let mut stream = ReplicationStream::new(ReplicationId::parse(&[b'a'; 40]).expect("an id"));
        stream.create_backlog(1 << 20);
        stream
    }

    #[test]
    fn a_transaction_is_applied_and_forwarded_atomically() {
        let (mut applier, mut stream) = (StreamDecoder::default(), stream());
        let bytes = b"set a 1\r\nmulti\r\nset b 2\r\nset c 3\r\nexec\r\nset d 4\r\n";
        let (mut applied, mut at) = (Vec::new(), 0);
        // A byte more each time, as a slow link brings it.
        for end in 1..=bytes.len() {
            let part = &bytes[at..end];
            let apply = sink_fn(|args, _, command_end| {
                assert_eq!(command_end.more, args[1] == b"b");
                applied.push(String::from_utf8_lossy(args[1]).into_owned());
            });
            let taken = applier.take(part, apply).expect("it is sound");
            applier.forward(part, &taken, &mut stream);
            at += taken.consumed;
            let (applied, passed_on) = (applied.concat(), stream.end() as usize);
            let expected = match end {
                0..=8 => ("", 0),
                9..=39 => ("a", 9),
                40..=48 => ("abc", 40),
                _ => ("abcd", 49),
            };
            assert_eq!((applied.as_str(), passed_on), expected, "after {end} bytes");
        }
    }

    #[test]
    fn writes_are_applied_only_together_with_their_replies() {
        applies_only_whole("SET a 1");
        // Its commands are copied while they arrive.
        applies_only_whole("PING other");
    }

    fn applies_only_whole(first: &str) {
        let mut bytes = Vec::new();
        for line in ["PING group", first, "MULTI", "SET b 2", "EXEC", "PING replies\n"] {
            wire::request::encode(&Vec::from_iter(line.split(' ')), &mut bytes);
        }
        for cut in 0..=bytes.len() {
            let (mut applier, mut stream) = (StreamDecoder::with_groups(), stream());
            let (mut applied, mut at) = (0, 0);
            for end in [cut / 2, cut, bytes.len()] {
                let part = &bytes[at..end];
                let taken = applier.take(part, sink_fn(|_, _, _| applied += 1)).expect("commands");
                applier.forward(part, &taken, &mut stream);
                at += taken.consumed;
                let expected = if end == bytes.len() { (4, end) } else { (0, 0) };
                assert_eq!((applied, stream.end() as usize), expected, "cut at {cut}");
            }
        }
    }

    #[test]
    fn invalid_input_is_an_error() {
        let mut applier = StreamDecoder::default();
        assert!(applier.take(b"*1\r\n+OK\r\n", sink_fn(|_, _, _| panic!("it is none"))).is_err());
    }
}
