//! The end of the replication stream as the data files have it. After a restart, a backup reads it
//! to continue its log without a gap.
//!
//! An AOF has the replication stream, except for pub/sub messages. Newlines take their place, so
//! that the offsets stay the same. The final RDB file has the backlog in an AUX field.

use crate::repl_info::SavedReplInfo;
use crate::replication_stream::{EXEC, MULTI, ReplicationStream};
use replication::{BacklogSlice, EarlierIds, ReplicationId};
use store::rdb::Item;

const FIELD: &str = "repl-history";
/// The most bytes of the backlog in that field.
const MAX_SAVED: u64 = 16 << 20;

/// Collects those bytes while the files are loaded.
#[derive(Default)]
pub(crate) struct RecentStream {
    /// `repl-backlog-size`.
    limit: usize,
    /// The replication ID and offset after `bytes`.
    end: Option<(ReplicationId, u64)>,
    bytes: Vec<u8>,
    earlier_ids: EarlierIds,
    /// The length of the last command if that is a SELECT, which the AOF may have added.
    select_len: usize,
    /// The commands of the transaction that is being replayed.
    unit: Vec<u8>,
    unit_commands: usize,
    /// That transaction is too large, or is not a part of the replication stream.
    is_unit_unusable: bool,
}

impl RecentStream {
    pub(crate) fn new(limit: u64) -> Self {
        RecentStream { limit: limit.try_into().unwrap_or(usize::MAX), ..RecentStream::default() }
    }

    /// Whether commands that are followed by this many bytes would be kept.
    pub(super) fn needs(&self, remaining: u64) -> bool {
        remaining <= self.limit as u64
    }

    /// Forgets everything, because commands are missing.
    pub(super) fn clear(&mut self) {
        *self = RecentStream { limit: self.limit, ..RecentStream::default() };
    }

    /// The file states that its data has this position.
    pub(super) fn seek(&mut self, position: SavedReplInfo) {
        let Some((id, offset)) = position.id.zip(position.offset) else { return self.clear() };
        if let Some((last_id, end)) = self.end {
            let select_len = std::mem::take(&mut self.select_len);
            match offset.checked_sub(end) {
                Some(omitted) if omitted <= self.limit as u64 => {
                    self.bytes.resize(self.bytes.len() + omitted as usize, b'\n');
                }
                None if end - offset == select_len as u64 => {
                    self.bytes.truncate(self.bytes.len() - select_len);
                }
                _ => self.clear(),
            }
            if last_id != id && self.end.is_some() {
                // The omitted messages may belong to the new ID.
                self.earlier_ids.push(last_id, end.min(offset));
            }
        }
        self.end = Some((id, offset));
        if self.bytes.len() / 2 > self.limit {
            self.bytes.drain(..self.bytes.len() - self.limit);
        }
    }

    pub(super) fn add_command(&mut self, args: &[&[u8]]) {
        let len = args.iter().map(|arg| arg.len()).sum::<usize>();
        self.unit_commands += 1;
        self.is_unit_unusable |= self.unit.len() + len > self.limit;
        if !self.is_unit_unusable {
            wire::request::encode(args, &mut self.unit);
        }
    }

    pub(super) fn has_open_unit(&self) -> bool {
        self.unit_commands > 0
    }

    /// Only a replica's own writes have an annotation within their transaction.
    pub(super) fn reject_unit(&mut self) {
        self.is_unit_unusable = true;
    }

    /// Ends a command or transaction at this position.
    pub(super) fn end_unit(&mut self, mut position: SavedReplInfo, is_select: bool) {
        let mut unit = std::mem::take(&mut self.unit);
        // The decoder passes on only the commands between these two.
        if std::mem::take(&mut self.unit_commands) > 1 {
            unit = [MULTI, &unit, EXEC].concat();
        }
        position.offset = position.offset.and_then(|end| end.checked_sub(unit.len() as u64));
        if self.is_unit_unusable {
            return self.clear();
        }
        self.seek(position);
        if let Some((_, end)) = &mut self.end {
            *end += unit.len() as u64;
            self.select_len = if is_select { unit.len() } else { 0 };
            self.bytes.append(&mut unit);
        }
    }

    /// Returns the earlier IDs and the bytes, if they end at this position.
    pub(crate) fn finish(self, id: ReplicationId, offset: u64) -> Option<(EarlierIds, Vec<u8>)> {
        let is_valid = self.end == Some((id, offset)) && self.bytes.len() as u64 <= offset;
        is_valid.then_some((self.earlier_ids, self.bytes))
    }
}

/// The AUX field. It has the earlier IDs, a space, and a character from U+0000 to U+00FF per byte.
impl RecentStream {
    pub(crate) fn field(stream: &ReplicationStream) -> Option<(&'static str, String)> {
        let backlog = stream.backlog().filter(|_| stream.can_partial_resync())?;
        let mut text = format!("{} ", stream.earlier_ids());
        let first = backlog.end().saturating_sub(MAX_SAVED.min(backlog.limit()));
        let mut offset = backlog.history_start().max(first);
        while let Some(slice) = backlog.at(offset) {
            offset += slice.len() as u64;
            let bytes = match &slice {
                BacklogSlice::Shared(chunk, range) => &chunk[range.clone()],
                BacklogSlice::Fresh(bytes) => bytes,
            };
            text.extend(bytes.iter().copied().map(char::from));
        }
        Some((FIELD, text))
    }

    /// Reads an item of an RDB file whose earlier fields have stated this position.
    pub(super) fn note(&mut self, item: &Item, position: SavedReplInfo) {
        let Item::Aux { key, value } = item else { return };
        let parse = || {
            let (ids, text) = str::from_utf8(value).ok()?.split_once(' ')?;
            let bytes = text.chars().map(|character| u8::try_from(character).ok());
            EarlierIds::parse(ids).zip(bytes.collect::<Option<Vec<u8>>>())
        };
        if key == FIELD.as_bytes()
            && let Some((ids, bytes)) = parse()
        {
            (self.end, self.earlier_ids, self.bytes) =
                (position.id.zip(position.offset), ids, bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::aof_replay::AofReplay;
    use super::*;
    use crate::replica::sink_fn;

    const SET: &str = "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n";
    const SELECT: &str = "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n";

    fn id(digit: u8) -> ReplicationId {
        ReplicationId::parse(&[digit; 40]).unwrap()
    }

    fn line(digit: u8, offset: u64) -> String {
        format!("#HISTORY:{} {offset} 0\r\n", id(digit))
    }

    /// The earlier IDs and the bytes of a file that ends with the ID `b`.
    fn load(parts: &[&str], end: u64) -> (String, String) {
        let (mut replay, mut recent) = (AofReplay::default(), RecentStream::new(1000));
        for piece in parts.concat().as_bytes().chunks(7) {
            replay.take(piece, &mut sink_fn(|_, _, _| {}), Some(&mut recent));
        }
        let (ids, bytes) = recent.finish(id(b'b'), end).unwrap();
        (ids.to_string(), String::from_utf8(bytes).unwrap())
    }

    #[test]
    fn an_aof_gives_the_replication_stream_with_its_offsets() {
        let parts = [SELECT, &line(b'a', 100), SET, "#TS:1\r\n", &line(b'a', 130), SET];
        let restarted = [SELECT, &line(b'b', 157), SET, "*1\r\n$5\r\nMULTI\r\n", SET];
        let expected = (format!("{}=157", id(b'a')), [SET, "\n\n\n", SET, SET].concat());
        assert_eq!(load(&[&parts[..], &restarted].concat(), 184), expected);
    }

    #[test]
    fn a_transaction_stays_one() {
        let bytes = [MULTI, SET.repeat(2).as_bytes(), EXEC].concat();
        let transaction = String::from_utf8(bytes).unwrap();
        let (_, loaded) = load(&[&line(b'b', 100), &transaction], 100 + transaction.len() as u64);
        assert_eq!(loaded, transaction);
    }

    #[test]
    fn an_id_ends_before_the_messages_that_the_next_one_may_have_sent() {
        let (ids, _) = load(&[&line(b'a', 100), SET, &line(b'b', 200), SET], 227);
        assert_eq!(ids, format!("{}=127", id(b'a')));
    }

    #[test]
    fn nothing_is_kept_from_before_a_change_that_was_not_replicated() {
        let (multi, exec) = ("*1\r\n$5\r\nMULTI\r\n", "*1\r\n$4\r\nEXEC\r\n");
        let local = [multi, SET, &line(b'b', 127), exec].concat();
        let unknown = format!("#HISTORY:? 127 0\r\n{}", line(b'b', 127));
        let rewound = [SET, &line(b'b', 127)].concat();
        for change in [local, unknown, rewound] {
            let loaded = load(&[&line(b'a', 100), SET, &change, SET], 154);
            assert_eq!(loaded, (String::new(), SET.into()), "{change}");
        }
    }

    /// Written since the commit "backup: Continue the log when all servers restart".
    #[test]
    fn the_aux_field_is_read() {
        let (mut recent, ids) = (RecentStream::new(1000), format!("{}=7", id(b'a')));
        let value = format!("{ids} a \u{ff}").into();
        let item = Item::Aux { key: b"repl-history".to_vec(), value };
        recent.note(&item, SavedReplInfo::new(Some(id(b'b')), 9, 0));
        let (found, bytes) = recent.finish(id(b'b'), 9).unwrap();
        assert_eq!((found.to_string(), bytes), (ids, b"a \xff".to_vec()));
    }
}
