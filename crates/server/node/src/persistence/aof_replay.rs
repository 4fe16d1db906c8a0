//! Replays the commands of an AOF file and tells truncation from corruption.
//!
//! An incomplete tail was being written when the process or host stopped. After a power failure the
//! file may be longer than the data that reached the disk, and then ends in zeros.

use super::aof::offset_annotation;
use super::aof_gaps::FileHead;
use super::repl_info::SavedReplInfo;
use crate::replica::{CommandEnd, CommandSink, StreamDecoder, sink_fn};
use std::sync::Arc;
use store::aof::RESTORE_ANNOTATION;
use wire::number;
use wire::request::Batch;

/// The terminator of every line and argument.
const CRLF: &[u8] = b"\r\n";

/// How many bytes after a format error are examined. A power failure does not lose more.
const MAX_ZERO_TAIL: usize = 256 << 20;

/// The replay state of one AOF file.
#[derive(Default)]
pub(super) struct AofReplay {
    applier: StreamDecoder,
    /// Bytes read but not yet parsed.
    rest: Vec<u8>,
    /// The file offset of `rest`.
    at: u64,
    /// A large argument of this length comes next.
    want: Option<usize>,
    /// The file offset after the last complete command or transaction.
    valid_len: u64,
    /// The last `#HISTORY` annotation and the file offset of its end.
    annotation: Option<(SavedReplInfo, u64)>,
    /// The number of a `#RESTORE` annotation that no command follows.
    restore: Option<u64>,
    head: FileHead,
    /// A command other than SELECT has ended the head.
    has_commands: bool,
    /// The database selected last.
    db: Option<u32>,
    /// The data after the last complete command is invalid.
    invalid: bool,
}

/// Forwards well-formed commands, up to the first malformed one.
struct Checked<'r> {
    to: &'r mut dyn CommandSink,
    bytes: &'r [u8],
    /// The file offset of `bytes`.
    at: u64,
    repl_position: &'r mut Option<(SavedReplInfo, u64)>,
    restore: &'r mut Option<u64>,
    head: &'r mut FileHead,
    has_commands: &'r mut bool,
    db: &'r mut Option<u32>,
    /// The end of the last complete command or transaction in `bytes`.
    whole: usize,
    exact: bool,
}

impl CommandSink for &mut Checked<'_> {
    fn expect(&mut self, batch: &Batch<'_>) {
        self.to.expect(batch);
    }

    fn apply(&mut self, args: &[&[u8]], bodies: &[Arc<[u8]>], command_end: CommandEnd) {
        let line = args.first().is_some_and(|name| name.first() == Some(&b'#'));
        self.exact &= line
            || !command_end.inline && (!bodies.is_empty() || has_crlf_framing(self.bytes, args));
        if !self.exact {
            return;
        }
        if !line {
            let db = selected(args);
            *self.has_commands |= db.is_none();
            (*self.db, *self.restore) = (db.or(*self.db), None);
            self.to.apply(args, bodies, command_end);
            self.exact = self.to.may_continue();
            if !self.exact {
                return;
            }
        } else if let Some(origin) = offset_annotation::parse(args) {
            if !*self.has_commands {
                self.head.offset = self.head.offset.or(origin.offset);
            }
            *self.repl_position = Some((origin, self.at + command_end.end as u64));
        } else if let Some(len) = offset_annotation::parse_previous(args) {
            self.head.previous_len = Some(len);
        } else if let Some(id) = args[0].strip_prefix(RESTORE_ANNOTATION.as_bytes()) {
            *self.restore = number::parse_u64(id);
            // The line is not part of the replication stream.
            let len = (args[0].len() + CRLF.len()) as u64;
            if let Some((_, from)) = &mut self.repl_position {
                *from += len;
            }
        }
        self.whole = if command_end.more { self.whole } else { command_end.end };
    }
}

/// How a file of commands ends.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum FileEnd {
    /// With a complete command.
    Complete,
    /// With an interrupted write that starts at this offset.
    Truncated(u64),
    /// With invalid data at this offset, followed by more data.
    Damaged(u64),
}

impl AofReplay {
    /// Starts at file offset `at`, after an RDB preamble.
    pub(super) fn from(at: u64) -> Self {
        AofReplay { at, valid_len: at, ..AofReplay::default() }
    }

    /// Applies every complete command.
    pub(super) fn take(&mut self, bytes: &[u8], to: &mut dyn CommandSink) {
        self.rest.extend_from_slice(bytes);
        while !self.invalid && self.take_body() {
            let mut checked = Checked {
                to: &mut *to,
                bytes: &self.rest,
                at: self.at,
                repl_position: &mut self.annotation,
                restore: &mut self.restore,
                head: &mut self.head,
                has_commands: &mut self.has_commands,
                db: &mut self.db,
                whole: 0,
                exact: true,
            };
            let taken = self.applier.take(&self.rest, &mut checked);
            let Checked { whole, exact, .. } = checked;
            if whole > 0 {
                self.valid_len = self.at + whole as u64;
            }
            match taken {
                Ok(taken) if exact => {
                    self.skip(taken.consumed);
                    self.want = taken.want;
                    if self.want.is_none() {
                        return;
                    }
                }
                _ => {
                    self.skip(whole);
                    self.invalid = true;
                }
            }
        }
    }

    /// Consumes the pending large argument, if any. Returns whether parsing can continue.
    fn take_body(&mut self) -> bool {
        let Some(len) = self.want else { return true };
        // Wait for the CRLF too: it distinguishes the argument from unwritten zeros.
        if self.rest.len() < len + CRLF.len() {
            return false;
        }
        if !self.rest[len..].starts_with(CRLF) {
            self.invalid = true;
            return false;
        }
        self.applier.assemble(Arc::from(&self.rest[..len]));
        self.skip(len);
        self.want = None;
        true
    }

    fn skip(&mut self, len: usize) {
        self.rest.drain(..len);
        self.at += len as u64;
    }

    /// Returns the file offset after the last complete command or transaction that was applied.
    pub(super) fn valid_len(&self) -> u64 {
        self.valid_len
    }

    /// Whether the file is corrupt regardless of what follows, so that reading can stop.
    pub(super) fn is_corrupt(&self) -> bool {
        self.invalid && self.rest.len() > MAX_ZERO_TAIL
    }

    /// Classifies the end of the file, after all of it has been read.
    pub(super) fn end(&self) -> FileEnd {
        let end = self.at + self.rest.len() as u64;
        if self.valid_len == end {
            return FileEnd::Complete;
        }
        let zeros = self.rest.iter().rev().take_while(|byte| **byte == 0).count();
        let written = &self.rest[..self.rest.len() - zeros];
        let begun = || match self.want {
            // The remaining bytes are part of an argument.
            Some(len) => written.len() < len + CRLF.len(),
            None => StreamDecoder::default().take(written, sink_fn(|_, _, _| {})).is_ok(),
        };
        if !self.invalid || zeros > 0 && !self.is_corrupt() && begun() {
            FileEnd::Truncated(self.valid_len)
        } else {
            FileEnd::Damaged(self.valid_len)
        }
    }

    /// Whether the incomplete tail is only an annotation, so that no data is lost.
    pub(super) fn ends_in_annotation(&self) -> bool {
        let line = self.rest.starts_with(b"#") && !self.rest.contains(&b'\n');
        line && self.valid_len == self.at
    }

    /// Returns the replication ID and offset after the last complete command, if known.
    pub(super) fn origin(&self) -> Option<SavedReplInfo> {
        let (origin, from) = self.annotation?;
        Some(origin.after(self.valid_len.saturating_sub(from)).selecting(self.db))
    }

    pub(super) fn head(&self) -> FileHead {
        self.head
    }

    /// Identifies the deliberate truncation with which the file ends, if it does.
    pub(super) fn restore(&self) -> Option<u64> {
        self.restore
    }
}

/// Returns the database index if the command is SELECT.
fn selected(args: &[&[u8]]) -> Option<u32> {
    let [name, db] = args else { return None };
    let db = number::parse_u64(db).filter(|_| name.eq_ignore_ascii_case(b"SELECT"))?;
    u32::try_from(db).ok()
}

/// Whether each argument is enclosed in CRLF. The network parser skips this check, as Redis does,
/// but a file may have zeros there.
fn has_crlf_framing(bytes: &[u8], args: &[&[u8]]) -> bool {
    let start = bytes.as_ptr() as usize;
    args.iter().all(|arg| {
        let from = (arg.as_ptr() as usize).wrapping_sub(start);
        // The arguments of a transaction were copied; it only takes effect with its EXEC.
        let Some(after) = bytes.get(from.saturating_add(arg.len())..) else { return true };
        after.starts_with(CRLF) && bytes[..from].ends_with(CRLF)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SET: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$3\r\n123\r\n";

    /// Reads a file in pieces of that many bytes: how many commands were applied, and the end.
    fn read(file: &[u8], piece: usize) -> (usize, FileEnd) {
        let (mut replay, mut applied) = (AofReplay::default(), 0);
        for piece in file.chunks(piece) {
            replay.take(piece, &mut sink_fn(|_, _, _| applied += 1));
        }
        (applied, replay.end())
    }

    #[test]
    fn a_torn_write_is_distinguished_from_corruption() {
        let two = SET.repeat(2);
        let whole = two.len() as u64;
        for piece in [1, 7, 1000] {
            assert_eq!(read(&two, piece), (2, FileEnd::Complete));
            for cut in 1..SET.len() {
                let mut torn = [&two[..], &SET[..cut]].concat();
                assert_eq!(read(&torn, piece), (2, FileEnd::Truncated(whole)), "cut after {cut}");
                torn.resize(torn.len() + 100, 0);
                assert_eq!(read(&torn, piece), (2, FileEnd::Truncated(whole)), "zeros after {cut}");
                torn.extend_from_slice(SET);
                assert_eq!(read(&torn, piece), (2, FileEnd::Damaged(whole)), "more after {cut}");
            }
        }
    }

    #[test]
    fn zeros_may_begin_within_a_large_argument() {
        let large = [b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$90000\r\n", &[b'v'; 80_000][..]].concat();
        let mut torn = [SET, &large].concat();
        torn.resize(torn.len() + 20_000, 0);
        assert_eq!(read(&torn, 1000), (1, FileEnd::Truncated(SET.len() as u64)));
        torn.extend_from_slice(SET);
        assert_eq!(read(&torn, 1000), (1, FileEnd::Damaged(SET.len() as u64)));
    }

    #[test]
    fn a_line_that_is_no_command_may_be_torn() {
        let mut replay = AofReplay::default();
        for (end, line) in [(&b"#TS:17"[..], true), (b"*3\r\n$3", false), (b"", false)] {
            replay = AofReplay::default();
            replay.take(&[SET, end].concat(), &mut sink_fn(|_, _, _| {}));
            assert_eq!(replay.ends_in_annotation(), line);
        }
        assert_eq!(replay.end(), FileEnd::Complete);
    }

    #[test]
    fn a_restore_annotation_has_no_offset_and_ends_with_the_next_command() {
        let mut replay = AofReplay::default();
        // Written since `7dddeb9b`.
        let file = [b"#HISTORY:? 1000 0\r\n", SET, b"#RESTORE:17\r\n"].concat();
        replay.take(&file, &mut sink_fn(|_, _, _| {}));
        assert_eq!(replay.restore(), Some(17));
        assert_eq!(replay.origin().and_then(|origin| origin.offset), Some(1000 + SET.len() as u64));
        replay.take(SET, &mut sink_fn(|_, _, _| {}));
        assert_eq!(replay.restore(), None);
    }

    #[test]
    fn inline_commands_are_not_accepted() {
        let file = [SET, b"!!!", SET].concat();
        assert_eq!(read(&file, 1000), (1, FileEnd::Damaged(SET.len() as u64)));
        let file = [SET, b"set a 5\r\n", SET].concat();
        assert_eq!(read(&file, 1000), (1, FileEnd::Damaged(SET.len() as u64)));
    }

    #[test]
    fn a_transaction_counts_as_a_whole() {
        let begun = [SET, b"*1\r\n$5\r\nMULTI\r\n", SET].concat();
        assert_eq!(read(&begun, 1000), (1, FileEnd::Truncated(SET.len() as u64)));
        let ended = [&begun[..], b"*1\r\n$4\r\nEXEC\r\n"].concat();
        assert_eq!(read(&ended, 1000), (2, FileEnd::Complete));
    }

    #[test]
    fn large_values_come_whole_and_lines_say_the_place() {
        let value = vec![b'v'; 300_000];
        let mut file = b"#TS:1700000000\r\n#HISTORY:? 1000 3\r\n".to_vec();
        wire::request::encode::<[u8]>(&[b"SET", b"k", &value], &mut file);
        let mut replay = AofReplay::default();
        for piece in file.chunks(65_536) {
            replay.take(
                piece,
                &mut sink_fn(|args, bodies, _| {
                    assert_eq!((args.len(), args[2].len(), bodies.len()), (3, value.len(), 3));
                }),
            );
        }
        assert_eq!(replay.end(), FileEnd::Complete);
        let origin = replay.origin().expect("a place");
        assert_eq!(origin.offset, Some(1000 + file.len() as u64 - 35));
    }
}
