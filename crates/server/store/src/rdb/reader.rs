//! The incremental RDB decoder.

mod expiring_hash;
mod fast_path;
mod fields;
mod idempotency;
mod location;
mod module_data;
mod module_value;
mod oversized;
mod stream;
mod string_sink;
mod template_hash;
mod value_decoder;

use super::batch::Batch;
use super::build::CollectionError;
use super::crc64::Crc64;
use super::error::{Error, ErrorKind};
use super::format::{
    CHECKSUM_SINCE, COMPRESSED_SIGNATURE, VALKEY, code, is_blessing, is_foreign, missing_type,
    opcode, type_name,
};
use super::module_id::ModuleId;
use super::text::put_length;
use crate::keyspace::Keyspace;
use crate::table::Hasher;
use crate::thresholds::Thresholds;
use crate::value::{BigString, Kind, Large, NewEntryValue, PACKED_MAX, Packing, View};
pub(super) use fields::Fields;
pub use location::{ReadLocation, ReadPhase};
use module_data::ModuleSkipper;
use oversized::Oversized;
pub(super) use string_sink::Target;
use template_hash::TemplateDecoder;
pub(super) use value_decoder::ValueDecoder;

/// Input limits of a reader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The longest string, in bytes.
    pub string: usize,
}

impl Default for Limits {
    /// 4 GiB less one: what the keyspace can hold.
    fn default() -> Self {
        Limits { string: u32::MAX as usize }
    }
}

impl Limits {
    fn check(self, len: u64) -> Result<usize, ErrorKind> {
        usize::try_from(len).ok().filter(|&len| len <= self.string).ok_or(ErrorKind::BadLength)
    }
}

/// Input limits and the encoding settings of the target keyspace.
#[derive(Clone)]
pub struct Settings {
    /// Input limits.
    pub limits: Limits,
    /// The hasher of the keyspace that the values are for.
    pub hasher: Hasher,
    /// Up to what size collections are packed.
    pub thresholds: Thresholds,
    /// The values are dropped, so the entries of a stream are checked but not stored.
    pub is_validation: bool,
    /// Large values are not decoded. Only the file's structure and checksum are verified.
    pub skips_values: bool,
}

impl Settings {
    /// Creates settings for values that will be stored in `keyspace`.
    pub fn new(keyspace: &Keyspace, thresholds: &Thresholds) -> Self {
        Settings {
            limits: Limits::default(),
            hasher: keyspace.hasher(),
            thresholds: thresholds.clone(),
            is_validation: false,
            skips_values: false,
        }
    }

    /// The same settings, for a reader that only has to find errors.
    pub fn for_validation(mut self) -> Self {
        self.thresholds.list_nodes.compress_depth = 0;
        Settings { is_validation: true, ..self }
    }

    /// Creates settings for values that are not stored, with a random hash secret.
    pub fn detached(secret: [u8; 16]) -> Self {
        Settings::new(&Keyspace::new(1, false, secret), &Thresholds::default())
    }
}

/// A decoded value.
#[derive(Clone, Debug)]
pub enum Loaded {
    /// A string that was written as an integer.
    Int(i64),
    /// A string.
    Bytes(Vec<u8>),
    /// A string of more than [`INLINE_MAX`](crate::value::INLINE_MAX) bytes.
    Big(BigString),
    /// A small collection.
    Packed(Packing, Vec<u8>),
    /// A large collection.
    Large(Large),
    /// A collection without elements, which no keyspace holds.
    Empty(Kind),
}

impl Loaded {
    /// Converts to the smallest storable encoding; `None` for an empty collection.
    pub fn as_new(&self) -> Option<NewEntryValue<'_>> {
        Some(match self {
            Loaded::Int(n) => NewEntryValue::Int(*n),
            Loaded::Bytes(bytes) => NewEntryValue::string(bytes),
            Loaded::Big(big) => NewEntryValue::Big(big.clone()),
            Loaded::Packed(packing, bytes) => NewEntryValue::Packed(*packing, bytes),
            Loaded::Large(large) => NewEntryValue::Large(large.clone()),
            Loaded::Empty(_) => return None,
        })
    }

    /// Returns a view; `None` for an empty collection.
    pub fn view(&self) -> Option<View<'_>> {
        Some(match self {
            Loaded::Int(n) => View::Int(*n),
            Loaded::Bytes(bytes) => View::Bytes(bytes),
            Loaded::Big(big) => View::Big(big),
            Loaded::Packed(packing, bytes) => View::Packed(*packing, bytes),
            Loaded::Large(large) => View::Large(large),
            Loaded::Empty(_) => return None,
        })
    }

    /// Returns a string's bytes; empty for a collection.
    pub fn into_bytes(self) -> Vec<u8> {
        match self {
            Loaded::Int(n) => itoa::Buffer::new().format(n).as_bytes().to_vec(),
            Loaded::Bytes(bytes) => bytes,
            Loaded::Big(big) => View::Big(&big).to_vec(),
            Loaded::Packed(..) | Loaded::Large(_) | Loaded::Empty(_) => Vec::new(),
        }
    }
}

/// A decoded RDB record.
#[derive(Clone, Debug)]
pub enum Item {
    /// The format's version.
    Header {
        /// Redis's from 1 to 79, or Valkey's from 80.
        version: u32,
    },
    /// An auxiliary field, such as `redis-ver`.
    Aux {
        /// Name.
        key: Vec<u8>,
        /// Value; numbers as text.
        value: Vec<u8>,
    },
    /// An atomic slot import that Valkey was running. The keys of these slots are incomplete.
    SlotImport {
        /// The job's name.
        name: Vec<u8>,
        /// The first and last slot of each range.
        ends: Vec<u64>,
    },
    /// The following keys belong to this database.
    SelectDb(u32),
    /// A size hint for the database; not trusted.
    ResizeDb {
        /// Keys.
        keys: u64,
        /// Keys with an expiry.
        volatile: u64,
    },
    /// A key.
    Key(KeyItem),
    /// The next bytes of the DUMP payload of an oversized value; see [`Reader::bounded`].
    PayloadPart(Vec<u8>),
    /// The key of that value. Its `value` has the last bytes of the payload.
    Oversized(KeyItem),
    /// A skipped key of an unsupported module type; see [`Reader::checking`].
    Skipped {
        /// Expiry in Unix milliseconds.
        expires: Option<u64>,
    },
    /// Skipped auxiliary module data.
    ModuleAux {
        /// The name of its type.
        module: String,
    },
    /// The text of a function library.
    Function(Vec<u8>),
    /// The end; the reader takes no further byte.
    End {
        /// The result of checksum verification.
        checksum: Checksum,
    },
}

/// A key that was read.
#[derive(Clone, Debug)]
pub struct KeyItem {
    /// Database.
    pub db: u32,
    /// Key.
    pub key: Vec<u8>,
    /// Expiry in Unix milliseconds.
    pub expires: Option<u64>,
    /// Idle time in seconds, if it was written.
    pub idle: Option<u64>,
    /// Logarithmic access frequency, if it was written.
    pub freq: Option<u8>,
    /// Value.
    pub value: Loaded,
}

/// The result of checksum verification.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Checksum {
    /// The checksum matches.
    Verified,
    /// There is none: the version has none, or the writer left it out.
    Absent,
}

/// Whether `head` starts with the RDB signature of Redis or Valkey.
pub fn is_snapshot(head: &[u8]) -> bool {
    [b"REDIS", &b"VALKEY"[..], COMPRESSED_SIGNATURE].iter().any(|name| head.starts_with(name))
}

/// Decodes an RDB file of Redis or Valkey. Input may be split at any byte.
///
/// Memory use is bounded by the bytes received (twice that for a growing string, a small multiple
/// for a collection), not by declared lengths.
pub struct Reader {
    settings: Settings,
    fields: Fields,
    state: State,
    crc: Crc64,
    offset: u64,
    version: u32,
    db: u32,
    expires: Option<u64>,
    idle: Option<u64>,
    freq: Option<u8>,
    failed: Option<Error>,
    /// The last opcode or type byte.
    code: u8,
    /// The key whose value has failed.
    failed_key: Option<Vec<u8>>,
    /// Skip module values instead of failing, and reject empty collections.
    check_mode: bool,
    oversized: Option<Oversized>,
}

/// What comes next.
enum State {
    Magic,
    Opcode,
    AuxName,
    AuxValue(Vec<u8>),
    Database,
    Keys,
    Volatile {
        keys: u64,
    },
    ExpiresSeconds,
    ExpiresMillis,
    Idle,
    Freq,
    Key(ValueDecoder),
    /// The key of a value that cannot be read.
    UnsupportedKey(u8),
    /// The type of the module value at this key.
    ModuleType(Vec<u8>),
    Value(Vec<u8>, ValueDecoder),
    Function,
    Template(Box<TemplateDecoder>),
    /// This many lengths to skip.
    Lengths(u64),
    /// Valkey's slot import record: a name, a range count, and the ends of the ranges.
    Import,
    Ranges(Vec<u8>),
    RangeEnds {
        name: Vec<u8>,
        ends: Vec<u64>,
        count: usize,
    },
    /// Skipping module data, with its key if it has one.
    Skipping(Option<Vec<u8>>, ModuleSkipper),
    Checksum,
    Done,
}

/// How a step ended.
enum Step {
    /// The input ran out inside a field.
    NeedInput,
    /// Continue in this state.
    Next(State),
    /// Emit an item and continue with the next opcode.
    Item(Item),
}

impl Reader {
    /// Returns and resets the number of streams whose wrong stored length was recomputed.
    pub fn take_miscounted_streams(&mut self) -> u64 {
        std::mem::take(&mut self.fields.miscounted_streams)
    }

    /// Creates a reader at the start of a file.
    pub fn new(settings: Settings) -> Self {
        Reader {
            fields: Fields::new(settings.limits),
            settings,
            state: State::Magic,
            crc: Crc64::new(),
            offset: 0,
            version: 0,
            db: 0,
            expires: None,
            idle: None,
            freq: None,
            failed: None,
            code: 0,
            failed_key: None,
            check_mode: false,
            oversized: None,
        }
    }

    /// Creates a reader for integrity checks: it skips module values and treats an empty collection
    /// as an error.
    pub fn checking(settings: Settings) -> Self {
        Reader { check_mode: true, ..Reader::new(settings) }
    }

    /// Decodes the next item and advances `input`. Returns `None` if more input is needed or the
    /// file has ended.
    ///
    /// # Errors
    /// If the data is corrupt or unsupported. Later calls return the same error.
    pub fn next(&mut self, input: &mut &[u8]) -> Result<Option<Item>, Error> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        let before = *input;
        let result = self.steps(input);
        self.offset += (before.len() - input.len()) as u64;
        result.map_err(|kind| {
            let error = Error { kind, offset: self.offset };
            self.failed = Some(error.clone());
            error
        })
    }

    /// Decodes items into `batch` until the input or the file ends, advancing `input`.
    ///
    /// # Errors
    /// As [`Reader::next`]; earlier items remain in the batch.
    pub fn read(&mut self, input: &mut &[u8], batch: &mut Batch) -> Result<(), Error> {
        loop {
            self.read_small(input, batch);
            let Some(item) = self.next(input)? else { return Ok(()) };
            batch.push(item);
        }
    }

    /// Decodes consecutive small keys on the fast path.
    fn read_small(&mut self, input: &mut &[u8], batch: &mut Batch) {
        let begun = self.expires.is_some() || self.idle.is_some() || self.freq.is_some();
        if begun || !matches!(self.state, State::Opcode) || self.limits_strings() {
            return;
        }
        let before = *input;
        while let Some(key) = fast_path::key(input, self.db, &self.settings, &mut batch.bytes) {
            batch.push_small(key);
        }
        let taken = before.len() - input.len();
        self.crc.update(&before[..taken]);
        self.offset += taken as u64;
    }

    /// Whether the string limit is too low for the fast path to ignore.
    fn limits_strings(&self) -> bool {
        self.settings.limits.string < PACKED_MAX
    }

    /// Signals the end of input.
    ///
    /// # Errors
    /// If the file is truncated or an earlier call failed.
    pub fn finish(&self) -> Result<(), Error> {
        match (&self.failed, &self.state) {
            (Some(error), _) => Err(error.clone()),
            (None, State::Done) => Ok(()),
            _ => Err(Error { kind: ErrorKind::Truncated, offset: self.offset }),
        }
    }

    /// Returns the number of bytes consumed.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the bytes buffered for an incomplete string or collection.
    pub fn held(&self) -> usize {
        let value = if let State::Value(_, value) = &self.state { value.held() } else { 0 };
        self.fields.held() + value
    }

    fn steps(&mut self, input: &mut &[u8]) -> Result<Option<Item>, ErrorKind> {
        let before = *input;
        let mut item = None;
        while item.is_none() && !matches!(self.state, State::Checksum | State::Done) {
            self.state = match self.step(input)? {
                Step::NeedInput => break,
                Step::Next(state) => state,
                Step::Item(new) => {
                    item = Some(new);
                    State::Opcode
                }
            };
        }
        self.crc.update(&before[..before.len() - input.len()]);
        if matches!(self.state, State::Checksum) && item.is_none() {
            item = self.checksum(input)?;
        }
        Ok(item.or_else(|| self.take_payload_part()))
    }

    /// The end. Its checksum covers all before, not itself.
    fn checksum(&mut self, input: &mut &[u8]) -> Result<Option<Item>, ErrorKind> {
        let mut got = 0;
        if self.version >= CHECKSUM_SINCE {
            let Some(bytes) = self.fields.array(input) else { return Ok(None) };
            got = u64::from_le_bytes(bytes);
        }
        let expected = self.crc.value();
        let checksum = if got == 0 { Checksum::Absent } else { Checksum::Verified };
        if got != 0 && got != expected {
            return Err(ErrorKind::Checksum { expected, got });
        }
        self.state = State::Done;
        Ok(Some(Item::End { checksum }))
    }

    fn step(&mut self, input: &mut &[u8]) -> Result<Step, ErrorKind> {
        let state = std::mem::replace(&mut self.state, State::Done);
        match state {
            State::Key(value) => self.key(value, input),
            State::Value(key, value) => self.value(key, value, input),
            State::Magic => match self.fields.array(input) {
                None => Ok(self.need_input(state)),
                Some(magic) => self.header(magic),
            },
            State::Opcode => match self.fields.array(input) {
                None => Ok(self.need_input(state)),
                Some([opcode::SLOT_IMPORT]) if self.version >= VALKEY => {
                    Ok(Step::Next(State::Import))
                }
                Some([code]) => {
                    self.code = code;
                    operation(code, self.version).map(Step::Next)
                }
            },
            State::Template(mut decoder) => Ok(if decoder.define(&mut self.fields, input)? {
                Step::Next(State::Opcode)
            } else {
                self.need_input(State::Template(decoder))
            }),
            State::UnsupportedKey(code) => self.foreign(code, input),
            State::ModuleType(key) => match self.fields.number(input)? {
                None => Ok(self.need_input(State::ModuleType(key))),
                Some(id) => self.module_value(key, ModuleId(id)),
            },
            State::AuxName | State::AuxValue(_) | State::Function | State::Import => {
                self.text(state, input)
            }
            State::ExpiresSeconds | State::ExpiresMillis | State::Freq => {
                Ok(self.fixed(state, input))
            }
            State::Skipping(key, passage) => self.pass(key, passage, input),
            State::Checksum | State::Done => Ok(self.need_input(state)),
            State::Database
            | State::Keys
            | State::Volatile { .. }
            | State::Idle
            | State::Ranges(_)
            | State::RangeEnds { .. }
            | State::Lengths(_) => match self.fields.number(input)? {
                None => Ok(self.need_input(state)),
                Some(n) => self.number(state, n),
            },
        }
    }

    fn need_input(&mut self, state: State) -> Step {
        self.state = state;
        Step::NeedInput
    }

    fn header(&mut self, magic: [u8; 9]) -> Result<Step, ErrorKind> {
        if let Some([_version, codec, ..]) = magic.strip_prefix(COMPRESSED_SIGNATURE) {
            return Err(ErrorKind::Compressed(match codec {
                1 => "LZ4",
                2 => "Zstandard",
                _ => "an unknown codec",
            }));
        }
        let (redis, valkey) = (magic.strip_prefix(b"REDIS"), magic.strip_prefix(b"VALKEY"));
        let known = if redis.is_some() { 1..VALKEY } else { VALKEY..u32::MAX };
        let digits = redis.or(valkey);
        let digits = digits.filter(|digits| digits.iter().all(u8::is_ascii_digit));
        let digits = digits.ok_or(ErrorKind::BadMagic)?;
        let version = digits.iter().fold(0, |n, digit| n * 10 + u32::from(digit - b'0'));
        if !known.contains(&version) || !self.settings.thresholds.rdb.accepts(version) {
            return Err(ErrorKind::Version(version));
        }
        self.version = version;
        Ok(Step::Item(Item::Header { version }))
    }

    /// Fields that are a number in the form of a length.
    fn number(&mut self, state: State, n: u64) -> Result<Step, ErrorKind> {
        Ok(match state {
            State::Database => {
                self.db = u32::try_from(n).map_err(|_| ErrorKind::BadLength)?;
                Step::Item(Item::SelectDb(self.db))
            }
            State::Keys => Step::Next(State::Volatile { keys: n }),
            State::Volatile { keys } => Step::Item(Item::ResizeDb { keys, volatile: n }),
            State::Ranges(_) if n > wire::slot::SLOTS as u64 => return Err(ErrorKind::BadLength),
            State::Ranges(name) if n > 0 => {
                Step::Next(State::RangeEnds { name, ends: Vec::new(), count: 2 * n as usize })
            }
            State::RangeEnds { name, mut ends, count } => {
                ends.push(n);
                if ends.len() == count {
                    Step::Item(Item::SlotImport { name, ends })
                } else {
                    Step::Next(State::RangeEnds { name, ends, count })
                }
            }
            State::Lengths(left @ 2..) => Step::Next(State::Lengths(left - 1)),
            State::Idle => {
                self.idle = Some(n);
                Step::Next(State::Opcode)
            }
            _ => Step::Next(State::Opcode),
        })
    }

    /// Fields of a fixed size.
    fn fixed(&mut self, state: State, input: &mut &[u8]) -> Step {
        let done = match state {
            State::ExpiresSeconds => self.fields.array(input).map(|bytes| {
                self.expires = expiry(i64::from(i32::from_le_bytes(bytes)).saturating_mul(1000));
            }),
            State::ExpiresMillis => self.fields.array(input).map(|bytes| {
                self.expires = expiry(i64::from_le_bytes(bytes));
            }),
            _ => self.fields.array(input).map(|[freq]| self.freq = Some(freq)),
        };
        match done {
            None => self.need_input(state),
            Some(()) => Step::Next(State::Opcode),
        }
    }

    /// Fields that are a string.
    fn text(&mut self, state: State, input: &mut &[u8]) -> Result<Step, ErrorKind> {
        let Some(text) = self.fields.text(Target::Bytes, input)? else {
            return Ok(self.need_input(state));
        };
        let text = text.into_bytes();
        Ok(match state {
            State::AuxName => Step::Next(State::AuxValue(text)),
            State::AuxValue(key) => Step::Item(Item::Aux { key, value: text }),
            State::Import => Step::Next(State::Ranges(text)),
            _ => Step::Item(Item::Function(text)),
        })
    }

    fn key(&mut self, mut value: ValueDecoder, input: &mut &[u8]) -> Result<Step, ErrorKind> {
        let Some(key) = self.fields.text(Target::Bytes, input)? else {
            return Ok(self.need_input(State::Key(value)));
        };
        if self.settings.skips_values {
            value.discard();
        }
        self.value(key.into_bytes(), value, input)
    }

    /// The key is read for the error to name it.
    fn foreign(&mut self, code: u8, input: &mut &[u8]) -> Result<Step, ErrorKind> {
        let Some(key) = self.fields.text(Target::Bytes, input)? else {
            return Ok(self.need_input(State::UnsupportedKey(code)));
        };
        let key = key.into_bytes();
        if code == code::MODULE {
            return Ok(Step::Next(State::ModuleType(key)));
        }
        let name = missing_type(code, self.version).or(type_name(code));
        Err(self.unsupported(key, name.unwrap_or_default().into()))
    }

    fn module_value(&mut self, key: Vec<u8>, id: ModuleId) -> Result<Step, ErrorKind> {
        let Some(mut value) = ValueDecoder::for_module(id) else {
            if self.check_mode {
                return Ok(Step::Next(State::Skipping(Some(key), ModuleSkipper::for_value(id))));
            }
            return Err(self.unsupported(key, id.describe()));
        };
        if self.settings.skips_values {
            value.discard();
        }
        // The payload of an oversized value begins with the ID.
        let mut consumed = Vec::new();
        put_length(id.0, &mut consumed);
        self.keep_bytes(&consumed, &mut value);
        Ok(Step::Next(State::Value(key, value)))
    }

    fn unsupported(&mut self, key: Vec<u8>, type_name: String) -> ErrorKind {
        self.failed_key = Some(key.clone());
        ErrorKind::UnsupportedType { type_name, key }
    }

    fn value(
        &mut self,
        key: Vec<u8>,
        mut value: ValueDecoder,
        input: &mut &[u8],
    ) -> Result<Step, ErrorKind> {
        let before = *input;
        let result = value.next(&mut self.fields, &self.settings, input);
        let consumed = &before[..before.len() - input.len()];
        let value = match result {
            Ok(Some(Loaded::Empty(_))) if self.check_mode => {
                return Err(self.about(key, CollectionError::Empty.of_type(self.code)));
            }
            Ok(Some(value)) => value,
            Ok(None) => {
                self.keep_bytes(consumed, &mut value);
                return Ok(self.need_input(State::Value(key, value)));
            }
            Err(error) => return Err(self.about(key, error)),
        };
        let (expires, idle, freq) = (self.expires.take(), self.idle.take(), self.freq.take());
        let item = KeyItem { db: self.db, key, expires, idle, freq, value };
        Ok(Step::Item(match self.finish_payload(consumed) {
            Some(part) => Item::Oversized(KeyItem { value: Loaded::Bytes(part), ..item }),
            None => Item::Key(item),
        }))
    }

    fn pass(
        &mut self,
        key: Option<Vec<u8>>,
        mut passage: ModuleSkipper,
        input: &mut &[u8],
    ) -> Result<Step, ErrorKind> {
        match (passage.next(&mut self.fields, input), key) {
            (Ok(None), key) => Ok(self.need_input(State::Skipping(key, passage))),
            (Ok(Some(())), None) => Ok(Step::Item(passage.module())),
            (Ok(Some(())), Some(_)) => {
                (self.idle, self.freq) = (None, None);
                Ok(Step::Item(Item::Skipped { expires: self.expires.take() }))
            }
            (Err(error), None) => Err(error),
            (Err(error), Some(key)) => Err(self.about(key, error)),
        }
    }

    /// Attaches the key to an error in its value.
    fn about(&mut self, key: Vec<u8>, error: ErrorKind) -> ErrorKind {
        self.failed_key = Some(key.clone());
        match error {
            ErrorKind::BadCollection { type_name, fault, .. } => {
                ErrorKind::BadCollection { type_name, fault, key }
            }
            other => other,
        }
    }
}

fn operation(code: u8, version: u32) -> Result<State, ErrorKind> {
    Ok(match code {
        _ if missing_type(code, version).is_some() => State::UnsupportedKey(code),
        _ if is_blessing(code, version) => return Err(ErrorKind::BlessedKey),
        _ if is_foreign(code, version) => return Err(ErrorKind::unknown(code, version)),
        opcode::HASH_TEMPLATE => State::Template(Box::new(TemplateDecoder::new(code))),
        opcode::KEY_METADATA => return Err(ErrorKind::UnsupportedKeyMetadata),
        opcode::SLOT_INFO => State::Lengths(3),
        opcode::FUNCTION => State::Function,
        opcode::FUNCTION_PRE_RELEASE => return Err(ErrorKind::UnsupportedFunction),
        opcode::MODULE_AUX => State::Skipping(None, ModuleSkipper::for_aux()),
        opcode::IDLE => State::Idle,
        opcode::FREQ => State::Freq,
        opcode::AUX => State::AuxName,
        opcode::RESIZE_DB => State::Keys,
        opcode::EXPIRES_MS => State::ExpiresMillis,
        opcode::EXPIRES_S => State::ExpiresSeconds,
        opcode::SELECT_DB => State::Database,
        opcode::END => State::Checksum,
        code => match ValueDecoder::new(code, version) {
            Some(value) => State::Key(value),
            None if type_name(code).is_some() => State::UnsupportedKey(code),
            None => return Err(ErrorKind::unknown(code, version)),
        },
    })
}

/// Redis expiries are signed: -1 means none, and other negative times have expired.
fn expiry(millis: i64) -> Option<u64> {
    (millis != -1).then(|| u64::try_from(millis).unwrap_or(0))
}
