//! Parsing on I/O threads: the requests of a batch of inputs, with their commands and key hashes.
//!
//! The parser knows nothing about a client, so it takes only what means the same for every
//! authenticated one: complete RESP arrays at the start of an input. The session's decoder gets the
//! rest, and all input for which [`Node::trusts_parser`] does not hold.

use super::prefetch::Lookahead;
use crate::node::Node;
use machine::{ConnId, Parsed, Parser};
use session::Session;
use std::ops::Range;
use store::keyspace::DbSlot;
use store::table::{Hash, Hasher};
use wire::command::{self, Command};
use wire::request::{BATCH, Batch, Span, find_request};
use wire::slot::slot;

/// The parser and its results.
pub(crate) struct RequestParser {
    hasher: Hasher,
    is_clustered: bool,
    /// The requests of each input.
    inputs: Vec<Range<usize>>,
    requests: Vec<ParsedRequest>,
    args: Vec<Span>,
}

/// A request. Its offsets refer to its input.
#[derive(Clone, Copy)]
struct ParsedRequest {
    spec: Option<&'static Command>,
    /// The hash of the first key, if the command has one at a fixed position.
    hash: Hash,
    slot: u16,
    raw: Span,
    /// Its part of [`RequestParser::args`].
    args: Span,
}

/// The requests of one input that have not run yet.
#[derive(Clone, Copy, Default)]
pub(crate) struct ParsedInput<'p> {
    requests: &'p [ParsedRequest],
    args: &'p [Span],
    /// The keyspace has got another hasher since the parser was created.
    has_stale_hashes: bool,
}

impl Parser for RequestParser {
    fn clear(&mut self) {
        self.inputs.clear();
        self.requests.clear();
        self.args.clear();
    }

    fn parse(&mut self, input: &[u8]) {
        let (first, mut at) = (self.requests.len(), 0);
        loop {
            let first_arg = self.args.len();
            let Some(raw) = find_request(input, at, &mut self.args) else { break };
            let arg = |index: usize| Some(&input[self.args[first_arg..].get(index)?.range()]);
            let spec = arg(0).and_then(command::lookup);
            let key =
                spec.filter(|spec| spec.first_key > 0).and_then(|spec| arg(spec.first_key.into()));
            self.requests.push(ParsedRequest {
                spec,
                hash: key.map_or(Hash::default(), |key| self.hasher.hash(key)),
                slot: key.filter(|_| self.is_clustered).map_or(0, slot),
                raw,
                args: Span::new(first_arg..self.args.len()),
            });
            at = raw.range().end;
        }
        self.inputs.push(first..self.requests.len());
    }
}

impl RequestParser {
    #[inline]
    fn input(&self, index: usize, hasher: Hasher) -> ParsedInput<'_> {
        let requests = &self.requests[self.inputs[index].clone()];
        ParsedInput { requests, args: &self.args, has_stale_hashes: hasher != self.hasher }
    }
}

impl<'p> ParsedInput<'p> {
    #[inline]
    pub(crate) fn of(Parsed { parser, index }: Parsed<'p>, hasher: Hasher) -> Self {
        parser
            .downcast::<RequestParser>()
            .map_or_else(Self::default, |parser| parser.input(index, hasher))
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }
}

impl Node {
    pub(crate) fn new_parser(&self) -> RequestParser {
        RequestParser {
            hasher: self.data.keyspace.hasher(),
            is_clustered: self.clustering.is_some(),
            inputs: Vec::new(),
            requests: Vec::new(),
            args: Vec::new(),
        }
    }

    /// Whether the session's decoder and the command lookup would find what the parser has found.
    #[inline]
    pub(super) fn trusts_parser(&self, session: &Session) -> bool {
        session.is_authenticated()
            && session.decoder.is_idle()
            && self.config.admission.renames.is_empty()
    }

    /// Moves requests from `parsed` to the end of a batch, as many as fit. Returns the offset of
    /// the input that follows them.
    #[inline]
    pub(super) fn take_parsed<'a>(
        &self,
        bytes: &'a [u8],
        parsed: &mut ParsedInput<'_>,
        db: u32,
        batch: &mut Batch<'a>,
        ahead: &mut [Lookahead; BATCH],
    ) -> usize {
        let count = parsed.requests.len().min(BATCH - batch.len());
        let (taken, rest) = parsed.requests.split_at(count);
        parsed.requests = rest;
        for request in taken {
            let at = batch.len();
            batch.push_found(bytes, request.raw, &parsed.args[request.args.range()]);
            ahead[at] = match request.spec {
                Some(spec) if request.hash == Hash::default() || parsed.has_stale_hashes => {
                    self.look_ahead_as(spec, db, batch.args(at))
                }
                None => Lookahead::default(),
                spec => {
                    Lookahead { spec, hash: request.hash, db_slot: DbSlot::new(db, request.slot) }
                }
            };
        }
        taken.last().map_or(0, |request| request.raw.range().end)
    }

    /// Like [`Node::prefetch_requests`], for inputs that are parsed.
    pub(crate) fn prefetch_inputs(
        &self,
        inputs: &[(ConnId, &[u8])],
        parser: &RequestParser,
    ) -> u32 {
        let (mut batch, mut ahead) = (Batch::new(), [Lookahead::default(); BATCH]);
        let is_brief = |request: &ParsedRequest| {
            request.spec.is_some_and(|spec| self.specs[spec.id as usize].brief)
        };
        let mut slow = 0;
        for (index, (conn, bytes)) in inputs.iter().enumerate() {
            let mut parsed = parser.input(index, self.data.keyspace.hasher());
            let is_complete = parsed
                .requests
                .last()
                .is_some_and(|request| request.raw.range().end == bytes.len());
            slow |= u32::from(!is_complete || !parsed.requests.iter().all(is_brief)) << index;
            if let ([_], true, Some(session)) =
                (parsed.requests, inputs.len() > 1, self.sessions.get(*conn))
            {
                self.take_parsed(bytes, &mut parsed, session.db, &mut batch, &mut ahead);
            }
        }
        self.prefetch_batch(&batch, &ahead[..batch.len()]);
        slow
    }
}
