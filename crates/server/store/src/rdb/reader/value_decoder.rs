//! Incremental decoding of one RDB value.

use super::super::build::{Builder, CollectionError};
use super::super::error::ErrorKind;
use super::super::format::{code, node};
use super::super::module_id::ModuleId;
use super::expiring_hash::ExpiringHashDecoder;
use super::fields::{Fields, append};
use super::module_value::ModuleDecoder;
use super::stream::StreamDecoder;
use super::template_hash::TemplateDecoder;
use super::{Loaded, Settings, Target};
use crate::value::Large;
use wire::number::parse_f64;

/// A partially decoded value.
#[derive(Debug)]
pub(in crate::rdb) struct ValueDecoder {
    code: u8,
    /// Elements, pairs or nodes still to read.
    left: u64,
    /// Boxed, because the decoder is moved between reader states.
    builder: Option<Box<Builder>>,
    step: Step,
    is_discarded: bool,
}

/// What comes next.
#[derive(Debug)]
enum Step {
    /// A string, which is the value or a packed form of it.
    Whole,
    Count,
    /// An element, or the first half of a pair.
    First,
    /// The value or score of this field or member.
    Second(Vec<u8>),
    /// A score as text, with `left` bytes to read.
    Score {
        member: Vec<u8>,
        text: Vec<u8>,
        left: u8,
    },
    /// A part of a list: a long element, or a packed run of them.
    Node {
        plain: bool,
    },
    /// All of a stream, which has steps of its own.
    Stream(Box<StreamDecoder>),
    /// Likewise, a hash with field expiries.
    ExpiringHash(Box<ExpiringHashDecoder>),
    /// Likewise, a hash with a template.
    Template(Box<TemplateDecoder>),
    /// Likewise, a module value.
    Module(Box<ModuleDecoder>),
}

/// The step after the present one; `None` while that needs more input.
type Next = Result<Option<Step>, ErrorKind>;

/// Lengths that stand for scores without digits.
mod score {
    pub(super) const NAN: u8 = 253;
    pub(super) const INFINITE: u8 = 254;
    pub(super) const NEGATIVE: u8 = 255;
}

impl ValueDecoder {
    /// Creates a decoder for a type of this RDB version, if it is supported.
    pub(in crate::rdb) fn new(number: u8, version: u32) -> Option<Self> {
        let step = match number {
            code::STRING
            | code::HASH_ZIPMAP
            | code::LIST_ZIPLIST
            | code::SET_INTSET
            | code::ZSET_ZIPLIST
            | code::HASH_ZIPLIST
            | code::HASH_LISTPACK
            | code::ZSET_LISTPACK
            | code::SET_LISTPACK => Step::Whole,
            code::LIST
            | code::SET
            | code::ZSET
            | code::HASH
            | code::ZSET_2
            | code::LIST_QUICKLIST
            | code::LIST_QUICKLIST_2 => Step::Count,
            code::STREAM | code::STREAM_2 | code::STREAM_3 | code::STREAM_4 | code::STREAM_5 => {
                Step::Stream(Box::new(StreamDecoder::new(number)))
            }
            code::HASH_TEMPLATE_LISTPACK..=code::HASH_TEMPLATE_ARRAY_REF => {
                Step::Template(Box::new(TemplateDecoder::new(number)))
            }
            _ => Step::ExpiringHash(Box::new(ExpiringHashDecoder::new(number, version)?)),
        };
        Some(ValueDecoder { code: number, left: 0, builder: None, step, is_discarded: false })
    }

    /// Creates a decoder for what follows the ID of a module value, if that ID is supported.
    pub(in crate::rdb) fn for_module(id: ModuleId) -> Option<Self> {
        let step = Step::Module(Box::new(ModuleDecoder::new(id.loader()?)));
        Some(ValueDecoder { code: code::MODULE, left: 0, builder: None, step, is_discarded: false })
    }

    /// Bytes of memory held for it.
    pub(super) fn held(&self) -> usize {
        match &self.step {
            Step::Stream(stream) => stream.held(),
            Step::ExpiringHash(hash) => hash.held(),
            _ => self.builder.as_ref().map_or(0, |builder| builder.held()),
        }
    }

    /// Whether its bytes mean nothing without the rest of the file.
    pub(super) fn needs_file(&self) -> bool {
        matches!(self.step, Step::Template(_))
    }

    /// Drops the elements, and from now on only looks for the end of the value.
    pub(super) fn discard(&mut self) {
        (self.builder, self.is_discarded) = (None, true);
        match &mut self.step {
            Step::Stream(stream) => stream.is_discarded = true,
            Step::ExpiringHash(hash) => hash.is_discarded = true,
            _ => {}
        }
    }

    fn target(&self, otherwise: Target) -> Target {
        if self.is_discarded { Target::Nothing } else { otherwise }
    }

    /// Returns the bytes buffered of an incomplete text score.
    pub(super) fn begun(&self) -> usize {
        if let Step::Score { text, .. } = &self.step { text.len() } else { 0 }
    }

    /// Consumes input until it runs out or the value is complete.
    pub(in crate::rdb) fn next(
        &mut self,
        fields: &mut Fields,
        settings: &Settings,
        input: &mut &[u8],
    ) -> Result<Option<Loaded>, ErrorKind> {
        if self.code == code::STRING {
            return fields.text(self.target(Target::Value), input);
        }
        loop {
            let target = self.target(Target::Bytes);
            let step = match &mut self.step {
                Step::Module(value) => return value.next(fields, target, input),
                Step::Stream(stream) => {
                    let whole = stream.next(fields, settings, input)?;
                    return Ok(whole.map(|whole| Loaded::Large(Large::Stream(Box::new(whole)))));
                }
                Step::First if self.left == 0 => return self.finish(settings).map(Some),
                Step::ExpiringHash(hash) => return hash.next(fields, settings, input),
                Step::Template(hash) => return hash.next(fields, settings, input),
                Step::Whole => self.whole(fields, settings, input)?,
                Step::Count => self.count(fields, settings, input)?,
                Step::First => self.first(fields, settings, input)?,
                Step::Second(_) => self.second(fields, settings, input)?,
                Step::Score { .. } => self.score(settings, input)?,
                Step::Node { .. } => self.node(fields, settings, input)?,
            };
            let Some(step) = step else { return Ok(None) };
            self.step = step;
        }
    }

    fn whole(&mut self, fields: &mut Fields, settings: &Settings, input: &mut &[u8]) -> Next {
        let Some(text) = fields.text(self.target(Target::Bytes), input)? else { return Ok(None) };
        let bytes = text.into_bytes();
        self.build(0, settings, |builder, code| builder.take(code, &bytes, settings))?;
        Ok(Some(Step::First))
    }

    fn count(&mut self, fields: &mut Fields, settings: &Settings, input: &mut &[u8]) -> Next {
        let Some(count) = fields.number(input)? else { return Ok(None) };
        self.left = count;
        self.build(count, settings, |_, _| Ok(()))?;
        Ok(Some(Step::First))
    }

    fn first(&mut self, fields: &mut Fields, settings: &Settings, input: &mut &[u8]) -> Next {
        if self.code == code::LIST_QUICKLIST {
            return Ok(Some(Step::Node { plain: false }));
        }
        if self.code == code::LIST_QUICKLIST_2 {
            return match fields.number(input)? {
                None => Ok(None),
                Some(kind @ (node::PLAIN | node::PACKED)) => {
                    Ok(Some(Step::Node { plain: kind == node::PLAIN }))
                }
                Some(_) => Err(self.fault(CollectionError::Node)),
            };
        }
        let Some(text) = fields.text(self.target(Target::Bytes), input)? else { return Ok(None) };
        let text = text.into_bytes();
        if matches!(self.code, code::HASH | code::ZSET | code::ZSET_2) {
            return Ok(Some(Step::Second(text)));
        }
        self.element(settings, |builder| builder.add(&text, settings))
    }

    fn second(&mut self, fields: &mut Fields, settings: &Settings, input: &mut &[u8]) -> Next {
        match self.code {
            code::ZSET_2 => {
                let Some(bits) = fields.array(input) else { return Ok(None) };
                let first = self.taken();
                self.scored(&first, f64::from_le_bytes(bits), settings)
            }
            code::ZSET => {
                let Some([len]) = fields.array(input) else { return Ok(None) };
                let member = self.taken();
                match len {
                    score::NAN => Err(self.fault(CollectionError::Score)),
                    score::INFINITE => self.scored(&member, f64::INFINITY, settings),
                    score::NEGATIVE => self.scored(&member, f64::NEG_INFINITY, settings),
                    left => Ok(Some(Step::Score { member, text: Vec::new(), left })),
                }
            }
            _ => {
                let Some(value) = fields.text(self.target(Target::Bytes), input)? else {
                    return Ok(None);
                };
                let (field, value) = (self.taken(), value.into_bytes());
                self.element(settings, |builder| builder.add_pair(&field, &value, settings))
            }
        }
    }

    /// Takes the field or member saved by the previous step.
    fn taken(&mut self) -> Vec<u8> {
        match std::mem::replace(&mut self.step, Step::First) {
            Step::Second(first) => first,
            _ => Vec::new(),
        }
    }

    fn score(&mut self, settings: &Settings, input: &mut &[u8]) -> Next {
        let Step::Score { text, left, .. } = &mut self.step else { return Ok(None) };
        let (bytes, rest) = input.split_at(input.len().min(usize::from(*left)));
        append(text, bytes, 0);
        *left -= bytes.len() as u8;
        *input = rest;
        if *left > 0 {
            return Ok(None);
        }
        let Step::Score { member, text, .. } = std::mem::replace(&mut self.step, Step::First)
        else {
            return Ok(None);
        };
        let score = parse_f64(&text).ok_or_else(|| self.fault(CollectionError::Score))?;
        self.scored(&member, score, settings)
    }

    fn scored(&mut self, member: &[u8], score: f64, settings: &Settings) -> Next {
        if score.is_nan() {
            return Err(self.fault(CollectionError::Score));
        }
        self.element(settings, |builder| builder.add_scored(member, score, settings))
    }

    fn node(&mut self, fields: &mut Fields, settings: &Settings, input: &mut &[u8]) -> Next {
        let Some(text) = fields.text(self.target(Target::Bytes), input)? else { return Ok(None) };
        let (text, code) = (text.into_bytes(), self.code);
        let plain = matches!(self.step, Step::Node { plain: true });
        self.element(settings, |builder| {
            if !plain {
                builder.take(code, &text, settings)
            } else if text.is_empty() {
                // An empty plain node is invalid.
                Err(CollectionError::Encoding)
            } else {
                builder.add(&text, settings)
            }
        })
    }

    /// Adds an element and counts it as read.
    fn element(
        &mut self,
        settings: &Settings,
        add: impl FnOnce(&mut Builder) -> Result<(), CollectionError>,
    ) -> Next {
        self.left = self.left.saturating_sub(1);
        self.build(0, settings, |builder, _| add(builder))?;
        Ok(Some(Step::First))
    }

    fn build(
        &mut self,
        announced: u64,
        settings: &Settings,
        add: impl FnOnce(&mut Builder, u8) -> Result<(), CollectionError>,
    ) -> Result<(), ErrorKind> {
        if self.is_discarded {
            return Ok(());
        } else if self.builder.is_none() {
            self.builder = Builder::new(self.code, announced, settings).map(Box::new);
        }
        let result =
            self.builder.as_mut().map_or(Err(CollectionError::Encoding), |b| add(b, self.code));
        result.map_err(|fault| self.fault(fault))
    }

    fn finish(&mut self, settings: &Settings) -> Result<Loaded, ErrorKind> {
        if self.is_discarded {
            return Ok(Loaded::Bytes(Vec::new()));
        }
        let finished =
            self.builder.take().map_or(Err(CollectionError::Encoding), |b| b.finish(settings));
        finished.map_err(|fault| self.fault(fault))
    }

    fn fault(&self, fault: CollectionError) -> ErrorKind {
        fault.of_type(self.code)
    }
}
