//! Requests as servers read them: RESP arrays of bulk strings, and inline lines.
//!
//! ```text
//! bytes ─► Decoder ─► Batch: requests that borrow from the bytes (the common case)
//!                 └─► Assembled: one request that owns its arguments (big bulks, inline lines)
//! ```

mod batch;
mod bulk;
mod encode;
mod find;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub use batch::{BATCH, Batch};
pub use bulk::BIG_BULK;
pub use encode::{encode, put_count, put_word};
pub use find::{Span, find_request};

use crate::{ProtocolError, words};
use bulk::{Bulk, bulk, count};

/// An inline request must end within this many bytes, and so must every header line.
const LINE_MAX: usize = 64 * 1024;

/// Parser state is saved for an incomplete request with at least this many arguments. For fewer,
/// parsing the headers again costs less than an allocation per session.
const SAVE_STATE_ARGS: usize = 16;

/// Size limits for a client's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// False until a required authentication succeeded; then only short requests are read.
    pub authenticated: bool,
    /// The longest argument (`proto-max-bulk-len`).
    pub max_bulk: u64,
    /// Maximum size of an incomplete request in bytes (`client-query-buffer-limit`).
    pub max_query: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { authenticated: true, max_bulk: 512 << 20, max_query: 1 << 30 }
    }
}

/// The result of decoding. The caller discards the `consumed` bytes and passes the rest again,
/// followed by any new input.
#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    /// The batch is full, or there is no further complete request. If the batch is not empty and
    /// bytes remain, handle and clear the batch and decode again: the other variants and errors are
    /// returned only with an empty batch.
    More {
        /// Number of bytes consumed.
        consumed: usize,
    },
    /// A bulk string of at least [`BIG_BULK`] bytes follows the consumed bytes. Collect exactly
    /// `len` bytes and pass them to [`Decoder::body`], then continue decoding after them.
    Want {
        /// Number of bytes consumed.
        consumed: usize,
        /// Length of the body that follows them.
        len: usize,
    },
    /// One request that owns its arguments; the batch is empty.
    Assembled {
        /// Number of bytes consumed.
        consumed: usize,
        /// The request.
        request: Assembled,
    },
}

/// A request that owns its arguments: an inline one, or one with at least one big bulk.
#[derive(Debug, PartialEq, Eq)]
pub struct Assembled {
    /// The command name and its arguments.
    pub args: Vec<Arc<[u8]>>,
}

impl<'a> Batch<'a> {
    /// Adds `bytes` to the batch if it is exactly one request and fits. Returns whether it did.
    pub fn take_single(&mut self, bytes: &'a [u8]) -> bool {
        let limits = Limits::default();
        if bytes.first() != Some(&b'*') || self.is_full() {
            return false;
        }
        let Ok(Some((left @ 1.., at))) = count(bytes, &limits) else { return false };
        let mut cursor = Cursor { at, left };
        let walk = cursor.walk(bytes, &limits, |start, end| self.push(&bytes[start..end]));
        let single = matches!(walk, Ok(Walk::Done)) && cursor.at == bytes.len();
        if single {
            self.finish(bytes);
        } else {
            self.abandon();
        }
        single
    }
}

/// Incremental decoder for one session's requests. It buffers only the arguments of a request being
/// assembled, and resumes where it stopped when an incomplete request is passed again.
///
/// Call [`decode`](Self::decode) until it returns an empty batch. After `Want`, collect the body
/// and call [`body`](Self::body) before the next `decode`. Errors are not recoverable.
#[derive(Debug, Default)]
pub struct Decoder {
    /// Where the next argument of a remembered unfinished request begins.
    at: usize,
    /// How many of its arguments are still to come; 0 if no request is remembered.
    left: u32,
    /// Its arguments so far, as offsets from its first byte.
    spans: Vec<(usize, usize)>,
    assembly: Option<Box<Assembly>>,
    /// Number of unconsumed bytes that the caller is buffering.
    unread: usize,
}

#[derive(Debug, Default)]
struct Assembly {
    args: Vec<Arc<[u8]>>,
    left: u32,
    held: usize,
    want: Option<usize>,
    /// The last body's CRLF has not been seen.
    trailer: bool,
}

/// The parser's position within a request's arguments.
struct Cursor {
    at: usize,
    left: u32,
}

enum Walk {
    Done,
    Short,
    Big,
}

enum Step {
    /// This many bytes were consumed: a request (now in the batch) or an empty one.
    Passed(usize),
    /// The rest waits: for more bytes, or for the batch before it to be delivered.
    Wait,
    Return(Progress),
}

impl Decoder {
    /// A decoder at the beginning of a stream.
    pub fn new() -> Self {
        Self::default()
    }

    /// Decodes as many complete requests as fit into `batch`, which must be empty.
    pub fn decode<'a>(
        &mut self,
        bytes: &'a [u8],
        batch: &mut Batch<'a>,
        limits: &Limits,
    ) -> Result<Progress, ProtocolError> {
        if self.assembly.is_some() {
            return self.assemble(bytes, 0, limits);
        }
        let mut consumed = 0;
        while consumed < bytes.len() && !batch.is_full() {
            let rest = &bytes[consumed..];
            match self.step(rest, batch, limits) {
                Ok(Step::Passed(used)) => consumed += used,
                Ok(Step::Wait) if batch.is_empty() && rest.len() > limits.max_query => {
                    return Err(ProtocolError::QueryTooLong);
                }
                Ok(Step::Wait) => break,
                Ok(Step::Return(progress)) => return Ok(progress.after(consumed)),
                Err(error) if batch.is_empty() => return Err(error),
                // Reading it again will fail the same way, with the batch delivered by then.
                Err(_) => break,
            }
        }
        Ok(Progress::More { consumed })
    }

    /// Supplies the body that [`Progress::Want`] requested.
    pub fn body(&mut self, body: Arc<[u8]>) {
        let Some(assembly) = &mut self.assembly else {
            debug_assert!(false, "a body that was not requested");
            return;
        };
        debug_assert_eq!(assembly.want, Some(body.len()), "a body of another length");
        (assembly.want, self.unread) = (None, 0);
        assembly.trailer = true;
        assembly.push(body);
    }

    /// Discards the state of an incomplete request, because input will be passed again from an
    /// earlier request.
    pub fn rewind(&mut self) {
        self.at = 0;
        self.left = 0;
        self.spans.clear();
    }

    /// Returns whether the decoder has no saved state. Unconsumed bytes are not considered.
    pub fn is_idle(&self) -> bool {
        self.left == 0 && self.assembly.is_none()
    }

    /// Records how many unconsumed bytes the caller is buffering.
    #[inline]
    pub fn set_unread(&mut self, bytes: usize) {
        self.unread = bytes;
    }

    /// Returns the length of the buffered input. A requested body counts in full, because it is
    /// allocated before it arrives.
    pub fn input_bytes(&self) -> usize {
        // The unconsumed bytes are the beginning of that body.
        self.assembly
            .as_ref()
            .map_or(self.unread, |partial| partial.held + partial.want.unwrap_or(self.unread))
    }

    /// Returns the memory used by an incomplete request, including unconsumed bytes.
    pub fn held_bytes(&self) -> usize {
        let args = self.assembly.as_ref().map_or(0, |partial| partial.args.capacity());
        let lists = self.spans.capacity() * size_of::<(usize, usize)>();
        self.input_bytes() + lists + args * size_of::<Arc<[u8]>>()
    }

    #[inline]
    fn step<'a>(
        &mut self,
        rest: &'a [u8],
        batch: &mut Batch<'a>,
        limits: &Limits,
    ) -> Result<Step, ProtocolError> {
        if self.left > 0 {
            return self.resume(rest, batch, limits);
        }
        if rest[0] != b'*' {
            return inline(rest, batch);
        }
        let Some((count, at)) = count(rest, limits)? else { return Ok(Step::Wait) };
        if count == 0 {
            return Ok(Step::Passed(at));
        }
        let mut cursor = Cursor { at, left: count };
        match cursor.walk(rest, limits, |start, end| batch.push(&rest[start..end])) {
            Ok(Walk::Done) => {
                batch.finish(&rest[..cursor.at]);
                Ok(Step::Passed(cursor.at))
            }
            unfinished => {
                let taken = batch.abandon();
                self.unfinished(unfinished?, rest, (at, count, taken), batch, limits)
            }
        }
    }

    /// Handles an incomplete request whose `count` arguments start at `at`, `taken` of them read.
    #[cold]
    fn unfinished<'a>(
        &mut self,
        walk: Walk,
        rest: &'a [u8],
        (at, count, taken): (usize, u32, usize),
        batch: &mut Batch<'a>,
        limits: &Limits,
    ) -> Result<Step, ProtocolError> {
        let wait = match walk {
            Walk::Big => !batch.is_empty(),
            _ => taken < SAVE_STATE_ARGS,
        };
        if wait {
            return Ok(Step::Wait);
        }
        (self.at, self.left) = (at, count);
        self.resume(rest, batch, limits)
    }

    /// Continues a request from its saved state.
    #[cold]
    fn resume<'a>(
        &mut self,
        rest: &'a [u8],
        batch: &mut Batch<'a>,
        limits: &Limits,
    ) -> Result<Step, ProtocolError> {
        let mut cursor = Cursor { at: self.at, left: self.left };
        let walk = cursor.walk(rest, limits, |start, end| self.spans.push((start, end)));
        (self.at, self.left) = (cursor.at, cursor.left);
        match walk? {
            Walk::Done => {
                for (start, end) in core::mem::take(&mut self.spans) {
                    batch.push(&rest[start..end]);
                }
                batch.finish(&rest[..cursor.at]);
                Ok(Step::Passed(cursor.at))
            }
            Walk::Short => Ok(Step::Wait),
            Walk::Big if !batch.is_empty() => Ok(Step::Wait),
            Walk::Big => {
                let mut assembly = Box::new(Assembly { left: cursor.left, ..Assembly::default() });
                assembly.left += self.spans.len() as u32;
                for (start, end) in core::mem::take(&mut self.spans) {
                    assembly.push(Arc::from(&rest[start..end]));
                }
                self.left = 0;
                self.assembly = Some(assembly);
                self.assemble(rest, cursor.at, limits).map(Step::Return)
            }
        }
    }

    /// Continues a request that owns its arguments.
    #[cold]
    fn assemble(
        &mut self,
        bytes: &[u8],
        mut at: usize,
        limits: &Limits,
    ) -> Result<Progress, ProtocolError> {
        let Some(assembly) = &mut self.assembly else { return Ok(Progress::More { consumed: 0 }) };
        if assembly.want.is_some() {
            return Ok(Progress::More { consumed: 0 });
        }
        if assembly.trailer {
            if bytes.len() < 2 {
                return Ok(Progress::More { consumed: 0 });
            }
            assembly.trailer = false;
            at = 2;
        }
        while assembly.left > 0 {
            match bulk(bytes, at, limits)? {
                Bulk::Whole { start, end } => {
                    assembly.push(Arc::from(&bytes[start..end]));
                    at = end + 2;
                }
                Bulk::Short if bytes.len() - at > limits.max_query => {
                    return Err(ProtocolError::QueryTooLong);
                }
                Bulk::Short => return Ok(Progress::More { consumed: at }),
                Bulk::Big { len, .. } if len > limits.max_query => {
                    return Err(ProtocolError::QueryTooLong);
                }
                Bulk::Big { start, len } => {
                    assembly.want = Some(len);
                    return Ok(Progress::Want { consumed: start, len });
                }
            }
        }
        let args = core::mem::take(&mut assembly.args);
        self.assembly = None;
        Ok(Progress::Assembled { consumed: at, request: Assembled { args } })
    }
}

impl Assembly {
    fn push(&mut self, arg: Arc<[u8]>) {
        self.held += arg.len();
        self.left -= 1;
        self.args.push(arg);
    }
}

impl Cursor {
    /// Reads arguments until the last one, or until the bytes run out.
    #[inline(always)]
    fn walk(
        &mut self,
        bytes: &[u8],
        limits: &Limits,
        mut take: impl FnMut(usize, usize),
    ) -> Result<Walk, ProtocolError> {
        while self.left > 0 {
            match bulk(bytes, self.at, limits)? {
                Bulk::Whole { start, end } => {
                    take(start, end);
                    self.at = end + 2;
                    self.left -= 1;
                }
                Bulk::Short => return Ok(Walk::Short),
                Bulk::Big { .. } => return Ok(Walk::Big),
            }
        }
        Ok(Walk::Done)
    }
}

impl Progress {
    /// Adds `before` to the consumed count.
    fn after(mut self, before: usize) -> Self {
        match &mut self {
            Self::More { consumed }
            | Self::Want { consumed, .. }
            | Self::Assembled { consumed, .. } => *consumed += before,
        }
        self
    }
}

/// Decodes an inline request.
#[cold]
fn inline<'a>(rest: &'a [u8], batch: &Batch<'a>) -> Result<Step, ProtocolError> {
    let window = &rest[..rest.len().min(LINE_MAX + 1)];
    let Some(newline) = memchr::memchr(b'\n', window) else {
        return if rest.len() > LINE_MAX {
            Err(ProtocolError::InlineTooLong)
        } else {
            Ok(Step::Wait)
        };
    };
    let args = words::split(&rest[..newline])?;
    if args.is_empty() {
        return Ok(Step::Passed(newline + 1));
    }
    if !batch.is_empty() {
        return Ok(Step::Wait);
    }
    let request = Assembled { args: args.into_iter().map(Arc::from).collect() };
    Ok(Step::Return(Progress::Assembled { consumed: newline + 1, request }))
}
