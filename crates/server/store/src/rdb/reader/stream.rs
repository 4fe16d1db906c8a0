//! Incremental decoding of a stream value. Fields in brackets exist only in later versions.
//!
//! ```text
//! stream:   n, (base ID, listpack) * n, length, last ID, [first ID, greatest deleted ID, added],
//!           n, group * n, [idempotent IDs]
//! group:    name, last ID, [read], n, (ID, time, count) * n, n, consumer * n, [n, released ID * n]
//! consumer: name, time seen, [time active], n, ID * n
//! ```

use super::super::build::CollectionError;
use super::super::error::ErrorKind;
use super::super::format::code;
use super::super::stream_node;
use super::idempotency::{self, IdempotencyDecoder};
use super::{Fields, Loaded, Settings, Target};
use crate::stream::{Group, Id, Name, Pending, Stream};
use std::collections::BTreeMap;

/// A partially decoded stream value.
pub(super) struct StreamDecoder {
    code: u8,
    stream: Stream,
    /// The entries so far, whether or not they were stored.
    entries: u64,
    record: Record,
    /// The fields of that record so far: how many, and what they held.
    taken: usize,
    numbers: Vec<u64>,
    texts: Vec<Vec<u8>>,
    /// Remaining counts: nodes or groups; a group's pending entries or consumers; a consumer's IDs.
    left: [u64; 3],
    group: (Vec<u8>, Group),
    consumer: Name,
    /// Group PEL entries not yet matched to a consumer, with delivery time and count.
    unowned: BTreeMap<Id, (u64, u64)>,
    idempotency: Option<IdempotencyDecoder>,
    /// The entries and groups are dropped.
    pub(super) is_discarded: bool,
}

/// A few fields that are looked at together.
#[derive(Clone, Copy, Debug)]
enum Record {
    Nodes,
    Node,
    Summary,
    Group,
    Pending,
    Consumers,
    Consumer,
    Owned,
    ReleasedEntries,
    Released,
    Idempotency(idempotency::Record),
}

#[derive(Clone, Copy)]
enum Field {
    Text,
    Number,
    Time,
    /// An ID in binary form, which is two numbers.
    RawId,
}

impl Record {
    fn fields(self, code: u8) -> &'static [Field] {
        use Field::{Number, RawId, Text, Time};
        match (self, code) {
            (Record::Nodes | Record::Consumers | Record::ReleasedEntries, _) => &[Number],
            (Record::Node, _) => &[Text, Text],
            (Record::Summary, code::STREAM) => &[Number; 4],
            (Record::Summary, _) => &[Number; 9],
            (Record::Group, code::STREAM) => &[Text, Number, Number, Number],
            (Record::Group, _) => &[Text, Number, Number, Number, Number],
            (Record::Pending, _) => &[RawId, Time, Number],
            (Record::Consumer, code::STREAM_3..) => &[Text, Time, Time, Number],
            (Record::Consumer, _) => &[Text, Time, Number],
            (Record::Owned | Record::Released, _) => &[RawId],
            (Record::Idempotency(record), _) => match record {
                idempotency::Record::Limits => &[Number; 3],
                idempotency::Record::Producer => &[Text, Number],
                idempotency::Record::Entry => &[Text, Number, Number],
                idempotency::Record::Counters => &[Number; 2],
            },
        }
    }
}

impl StreamDecoder {
    pub(super) fn new(code: u8) -> Self {
        StreamDecoder {
            code,
            stream: Stream::default(),
            entries: 0,
            record: Record::Nodes,
            taken: 0,
            numbers: Vec::new(),
            texts: Vec::new(),
            left: [0; 3],
            group: Default::default(),
            consumer: Name::from(&b""[..]),
            unowned: BTreeMap::new(),
            idempotency: None,
            is_discarded: false,
        }
    }

    /// Bytes of memory held for it.
    pub(super) fn held(&self) -> usize {
        let pending = self.unowned.len() + self.group.1.pending().len();
        self.stream.footprint() + pending * size_of::<(Id, Pending)>()
    }

    /// Consumes input until it runs out or the stream is complete.
    pub(super) fn next(
        &mut self,
        fields: &mut Fields,
        settings: &Settings,
        input: &mut &[u8],
    ) -> Result<Option<Stream>, ErrorKind> {
        loop {
            for field in &self.record.fields(self.code)[self.taken..] {
                let number = |number| self.numbers.push(number);
                let taken = match field {
                    Field::Number => fields.number(input)?.map(number),
                    Field::Time => fields.array(input).map(u64::from_le_bytes).map(number),
                    Field::RawId => {
                        let id = fields.array(input).map(Id::from_bytes);
                        id.map(|id| self.numbers.extend([id.ms, id.seq]))
                    }
                    Field::Text => {
                        let is_skipped = self.is_discarded && matches!(self.record, Record::Node);
                        let target = if is_skipped { Target::Nothing } else { Target::Bytes };
                        let text = fields.text(target, input)?.map(Loaded::into_bytes);
                        text.map(|text| self.texts.push(text))
                    }
                };
                let Some(()) = taken else { return Ok(None) };
                self.taken += 1;
            }
            // Redis has written wrong lengths for trimmed streams. The entries count.
            let is_summary = matches!(self.record, Record::Summary);
            let is_miscounted = is_summary && self.numbers[0] != self.entries;
            fields.miscounted_streams += u64::from(is_miscounted);
            let next = match self.record {
                Record::Idempotency(record) => self.take_idempotency(record, settings),
                _ if self.is_discarded => self.skip(),
                _ => self.take(settings).and_then(|()| self.following()),
            };
            match next.map_err(|fault| fault.of_type(self.code))? {
                Some(record) => (self.record, self.taken) = (record, 0),
                None => return Ok(Some(std::mem::take(&mut self.stream))),
            }
            self.numbers.clear();
            self.texts.clear();
        }
    }

    /// Takes only the count from a record, and returns the next.
    fn skip(&mut self) -> Result<Option<Record>, CollectionError> {
        let announced = self.numbers.last().copied().unwrap_or(0);
        match self.record {
            Record::Nodes | Record::Summary => self.left[0] = announced,
            Record::Group | Record::Consumers | Record::ReleasedEntries => self.left[1] = announced,
            Record::Consumer => self.left[2] = announced,
            _ => {}
        }
        (self.stream, self.unowned) = Default::default();
        self.following()
    }

    /// Applies a complete record.
    fn take(&mut self, settings: &Settings) -> Result<(), CollectionError> {
        let (numbers, log, group) = (&self.numbers, &mut self.stream.log, &mut self.group.1);
        let id = |at: usize| Id { ms: numbers[at], seq: numbers[at + 1] };
        let known = |at: usize| Some(numbers[at]).filter(|number| *number != u64::MAX);
        let announced = numbers.last().copied().unwrap_or(0);
        match self.record {
            Record::Nodes => self.left[0] = announced,
            Record::Node => {
                let base = self.texts[0][..].try_into().map_err(|_| CollectionError::Encoding)?;
                let node = (Id::from_bytes(base), &self.texts[1][..]);
                let count = stream_node::read(node, log, !settings.is_validation);
                self.entries += count.ok_or(CollectionError::Encoding)? as u64;
            }
            Record::Summary if id(1) < log.last_id => {
                return Err(CollectionError::Summary);
            }
            Record::Summary => {
                (log.last_id, log.added, self.left[0]) = (id(1), log.len() as u64, announced);
                if self.code != code::STREAM {
                    (log.max_deleted, log.added) = (id(5), numbers[7].max(log.len() as u64));
                }
            }
            Record::Group => {
                let read =
                    if self.code == code::STREAM { log.added_through(id(0)) } else { known(2) };
                self.group = (self.texts[0][..].into(), Group::new(id(0), read));
                self.left[1] = announced;
            }
            Record::Pending if self.unowned.contains_key(&id(0)) => {
                return Err(CollectionError::Duplicate);
            }
            Record::Pending => drop(self.unowned.insert(id(0), (numbers[2], numbers[3]))),
            Record::Consumers | Record::ReleasedEntries => self.left[1] = announced,
            Record::Consumer if group.consumers().get(&self.texts[0][..]).is_some() => {
                return Err(CollectionError::Duplicate);
            }
            Record::Consumer => {
                let active = known(usize::from(self.code >= code::STREAM_3));
                self.consumer = group.add_consumer(&self.texts[0], numbers[0], active);
                self.left[2] = announced;
            }
            Record::Owned => {
                let (delivered, count) =
                    self.unowned.remove(&id(0)).ok_or(CollectionError::Pending)?;
                let consumer = Name::clone(&self.consumer);
                group.assign(id(0), Pending::new(consumer, delivered, count), None);
            }
            Record::Released => {
                let (_, count) = self.unowned.remove(&id(0)).ok_or(CollectionError::Pending)?;
                group.release(id(0), count);
            }
            Record::Idempotency(_) => {}
        }
        Ok(())
    }

    fn take_idempotency(
        &mut self,
        record: idempotency::Record,
        settings: &Settings,
    ) -> Result<Option<Record>, CollectionError> {
        let default = settings.thresholds.stream_idmp;
        let decoder = self.idempotency.get_or_insert_with(|| IdempotencyDecoder::new(default));
        let next = decoder.take(record, &self.numbers, &self.texts)?;
        let finished = self.idempotency.take_if(|_| next.is_none());
        if let Some(decoded) = finished.and_then(|done| done.finish(self.stream.has_released())) {
            *self.stream.idempotency_mut(default) = decoded;
        }
        Ok(next.map(Record::Idempotency))
    }

    /// Returns the record type that follows the current one.
    fn following(&mut self) -> Result<Option<Record>, CollectionError> {
        let mut another = |level: usize, record| {
            self.left[level] = self.left[level].checked_sub(1)?;
            Some(record)
        };
        let within = match self.record {
            Record::Nodes | Record::Node => another(0, Record::Node).or(Some(Record::Summary)),
            Record::Group | Record::Pending => {
                another(1, Record::Pending).or(Some(Record::Consumers))
            }
            Record::Consumers | Record::Consumer | Record::Owned => another(2, Record::Owned)
                .or_else(|| another(1, Record::Consumer))
                .or((self.code == code::STREAM_5).then_some(Record::ReleasedEntries)),
            Record::ReleasedEntries | Record::Released => another(1, Record::Released),
            Record::Summary | Record::Idempotency(_) => None,
        };
        if within.is_some() {
            return Ok(within);
        }
        if !self.unowned.is_empty() {
            return Err(CollectionError::Pending);
        }
        let (name, group) = std::mem::take(&mut self.group);
        if !matches!(self.record, Record::Summary) && !self.stream.insert_group(name.into(), group)
        {
            return Err(CollectionError::Duplicate);
        }
        let end = Record::Idempotency(idempotency::Record::Limits);
        Ok(another(0, Record::Group).or((self.code >= code::STREAM_4).then_some(end)))
    }
}

impl std::fmt::Debug for StreamDecoder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}, at {:?}", self.stream, self.record)
    }
}
