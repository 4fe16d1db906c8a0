//! Replays the commands of an AOF file and tells truncation from corruption.
//!
//! An incomplete tail was being written when the process or host stopped. After a power failure the
//! file may be longer than the data that reached the disk, and then ends in zeros.

use super::aof_annotations::Annotations;
use super::recent_stream::RecentStream;
use crate::repl_info::SavedReplInfo;
use crate::replica::{CommandEnd, CommandSink, StreamDecoder, sink_fn};
use std::sync::Arc;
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
    annotations: Annotations,
    /// The data after the last complete command is invalid.
    invalid: bool,
}

/// Forwards well-formed commands, up to the first malformed one.
struct Checked<'r> {
    to: &'r mut dyn CommandSink,
    bytes: &'r [u8],
    /// The file offset of `bytes`.
    at: u64,
    annotations: &'r mut Annotations,
    recent: Option<&'r mut RecentStream>,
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
        if line {
            self.annotate(args, command_end);
        } else {
            self.annotations.add_command(selected(args));
            self.to.apply(args, bodies, command_end);
            self.exact = self.to.may_continue();
            if !self.exact {
                return;
            }
        }
        self.whole = if command_end.more { self.whole } else { command_end.end };
        self.record((!line).then_some(args), command_end);
    }
}

impl Checked<'_> {
    /// Passes a command, or else an annotation, to the recent replication stream.
    fn record(&mut self, command: Option<&[&[u8]]>, CommandEnd { more, end, .. }: CommandEnd) {
        let Some(recent) = &mut self.recent else { return };
        // A file's first SELECT precedes its first position.
        let Some(position) = self.annotations.origin(self.at + end as u64) else {
            if command.is_some_and(|args| selected(args).is_none()) {
                recent.clear();
            }
            return;
        };
        match command {
            Some(args) => recent.add_command(args),
            None if more || recent.has_open_unit() => recent.reject_unit(),
            None => return recent.seek(position),
        }
        if !more {
            recent.end_unit(position, command.and_then(selected).is_some());
        }
    }

    fn annotate(&mut self, words: &[&[u8]], command_end: CommandEnd) {
        // A line in a transaction takes effect at the end of its EXEC.
        let len = words.iter().map(|word| word.len() + 1).sum::<usize>() + 1;
        let start = command_end.end.saturating_sub(if command_end.inline { len } else { 0 });
        self.annotations.add_bytes(self.at, &self.bytes[..start]);
        self.annotations.add_line(words, self.at + start as u64..self.at + command_end.end as u64);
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
    pub(super) fn take(
        &mut self,
        bytes: &[u8],
        to: &mut dyn CommandSink,
        mut recent: Option<&mut RecentStream>,
    ) {
        self.rest.extend_from_slice(bytes);
        while !self.invalid && self.take_body() {
            let mut checked = Checked {
                to: &mut *to,
                bytes: &self.rest,
                at: self.at,
                annotations: &mut self.annotations,
                recent: recent.as_deref_mut(),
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
        self.annotations.add_bytes(self.at, &self.rest[..len]);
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
        self.annotations.origin(self.valid_len)
    }

    pub(super) fn annotations(&self) -> &Annotations {
        &self.annotations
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
            replay.take(piece, &mut sink_fn(|_, _, _| applied += 1), None);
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
            replay.take(&[SET, end].concat(), &mut sink_fn(|_, _, _| {}), None);
            assert_eq!(replay.ends_in_annotation(), line);
        }
        assert_eq!(replay.end(), FileEnd::Complete);
    }

    #[test]
    fn a_restore_annotation_has_no_offset_and_ends_with_the_next_command() {
        let mut replay = AofReplay::default();
        // Written since `7dddeb9b`.
        let file = [b"#HISTORY:? 1000 0\r\n", SET, b"#RESTORE:17\r\n"].concat();
        replay.take(&file, &mut sink_fn(|_, _, _| {}), None);
        assert_eq!(replay.annotations().restore, Some(17));
        assert_eq!(replay.origin().and_then(|origin| origin.offset), Some(1000 + SET.len() as u64));
        replay.take(SET, &mut sink_fn(|_, _, _| {}), None);
        assert_eq!(replay.annotations().restore, None);
    }

    /// Written since the commit "aof: Add checksums to the files of a replicated server".
    fn checksummed(value: &[u8]) -> Vec<u8> {
        let mut file = b"#HISTORY:? 1000 0\r\n".to_vec();
        let start = file.len();
        wire::request::encode::<[u8]>(&[b"SET", b"k", value], &mut file);
        file.extend_from_slice(&[b"*1\r\n$5\r\nMULTI\r\n", SET, b"*1\r\n$4\r\nEXEC\r\n"].concat());
        let (crc, offset) = (store::rdb::crc64::checksum(&file), 1000 + file.len() - start);
        let end = format!("#CRC64:{} {crc:016x}\r\n#HISTORY:? {offset} 0\r\n", file.len());
        [&file, end.as_bytes()].concat()
    }

    fn replay(file: &[u8], piece: usize) -> AofReplay {
        let mut replay = AofReplay::default();
        for piece in file.chunks(piece) {
            replay.take(piece, &mut sink_fn(|_, _, _| {}), None);
        }
        replay
    }

    #[test]
    fn a_checksum_is_verified_however_the_file_is_split() {
        for (len, piece) in [(5, 1), (5, 7), (5, 1000), (200_000, 1000), (200_000, 300_000)] {
            let mut file = checksummed(&vec![b'v'; len]);
            let intact = replay(&file, piece);
            assert_eq!((intact.end(), &intact.annotations().changed), (FileEnd::Complete, &None));
            *file.iter_mut().rfind(|byte| **byte == b'v').expect("the value") = b'w';
            assert!(replay(&file, piece).annotations().changed.is_some(), "{len} {piece}");
        }
    }

    #[test]
    fn a_changed_digit_is_noticed_in_any_line() {
        let file = checksummed(b"12345");
        let last_line = file.iter().rposition(|byte| *byte == b'#').expect("an annotation");
        let offset = |replay: &AofReplay| replay.origin().and_then(|origin| origin.offset);
        let intact = offset(&replay(&file, 1000));
        // The last digit is a database, which the replication stream selects again.
        for at in (0..file.len() - 3).filter(|at| file[*at].is_ascii_digit()) {
            let mut changed = file.clone();
            changed[at] ^= 1;
            let replay = replay(&changed, 1000);
            let is_flagged = replay.annotations().changed.is_some();
            // A line that is no longer known as a checksum leaves intact data unverified.
            let is_name =
                file[at.saturating_sub(5)..at + 2].windows(5).any(|name| name == b"CRC64");
            // The last line only repeats the offset, so it may be ignored if it is invalid.
            let is_ignored = at > last_line && offset(&replay) == intact;
            let is_complete = replay.end() == FileEnd::Complete;
            assert!(is_flagged || is_name || is_ignored || !is_complete, "byte {at}");
        }
    }

    #[test]
    fn a_file_that_ends_with_a_checksum_keeps_its_offset() {
        let file = checksummed(b"v");
        let last_line = file.iter().rposition(|byte| *byte == b'#').expect("a line");
        let offset = |file| replay(file, 1000).origin().and_then(|origin| origin.offset);
        assert_eq!(offset(&file[..last_line]), offset(&file));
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
                None,
            );
        }
        assert_eq!(replay.end(), FileEnd::Complete);
        let origin = replay.origin().expect("a place");
        assert_eq!(origin.offset, Some(1000 + file.len() as u64 - 35));
    }
}
