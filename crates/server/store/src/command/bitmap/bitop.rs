//! BITOP.

use super::{Context, Request};
use crate::command::args::{is, text};
use crate::events::Event;
use crate::simd::{Bitwise, Simd};
use crate::string::StringRef;
use crate::value::{BigString, INLINE_MAX, NewEntryValue};
use std::sync::Arc;

/// The result is computed in blocks of this many bytes, which stay in the L1 cache.
const BLOCK: usize = 8 * 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    And,
    Or,
    Xor,
    Not,
    /// Bits of the first source that are in no other.
    Diff,
    /// Bits of the other sources that are not in the first.
    Diff1,
    /// Bits of the first source that are also in another.
    AndOr,
    /// Bits that are in exactly one source.
    One,
}

pub(super) fn bitop(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let (key, keys) = (request.arg(2), &request.args[3..]);
    let operation = Operation::parse(request.arg(1), keys.len())?;
    for key in keys {
        cx.data.read_string(cx.data.keyspace.hash(key), key)?;
    }
    let source = |key: &&[u8]| cx.data.get(key).and_then(|entry| StringRef::of(entry.view()));
    let sources: Vec<_> = keys.iter().map(|key| source(key).unwrap_or(StringRef::EMPTY)).collect();
    let result = operation.apply(&sources);
    cx.reply.integer(result.len() as i64);
    let hash = cx.data.keyspace.hash(key);
    if result.is_empty() {
        cx.data.delete(hash, key);
        return Ok(());
    }
    let value = match result.len() {
        ..=INLINE_MAX => NewEntryValue::Raw(&result),
        _ => NewEntryValue::Big(BigString::Shared(Arc::clone(&result))),
    };
    let mut edit = cx.data.edit(hash, key);
    edit.put(value, None);
    let new = edit.has_added();
    match operation {
        Operation::And | Operation::Or | Operation::Xor | Operation::Not => {
            cx.data.effects.verbatim(1);
        }
        // Valkey, and Redis before 8.2, lack the other operations.
        _ => cx.data.effects.command(1, &[b"SET", key, &result]),
    }
    cx.data.notify_write(Event::SET, key, new);
    Ok(())
}

impl Operation {
    fn parse(word: &[u8], sources: usize) -> Result<Self, &'static str> {
        use Operation::{And, AndOr, Diff, Diff1, Not, One, Or, Xor};
        let all = [And, Or, Xor, Not, Diff, Diff1, AndOr, One];
        let names = ["and", "or", "xor", "not", "diff", "diff1", "andor", "one"];
        let index = names.iter().position(|name| is(word, name)).ok_or(text::SYNTAX)?;
        match (all[index], sources) {
            (Not, 2..) => Err("ERR BITOP NOT must be called with a single source key."),
            (Diff, 1) => Err("ERR BITOP DIFF must be called with at least two source keys."),
            (Diff1, 1) => Err("ERR BITOP DIFF1 must be called with at least two source keys."),
            (AndOr, 1) => Err("ERR BITOP ANDOR must be called with at least two source keys."),
            (operation, _) => Ok(operation),
        }
    }

    /// Computes the result, which is as long as the longest source.
    fn apply(self, sources: &[StringRef<'_>]) -> Arc<[u8]> {
        let len = sources.iter().map(StringRef::len).max().unwrap_or(0);
        let mut result: Arc<[u8]> = std::iter::repeat_n(0, len).collect();
        for (index, bytes) in Arc::make_mut(&mut result).chunks_mut(BLOCK).enumerate() {
            self.apply_block(Block { bytes, start: index * BLOCK }, sources);
        }
        result
    }

    /// Computes one block, which starts as zeros.
    fn apply_block(self, mut block: Block<'_>, sources: &[StringRef<'_>]) {
        let (first, others) = sources.split_at(1);
        let steps = match self {
            Operation::And => [(Bitwise::Or, first), (Bitwise::And, others)],
            Operation::Or => [(Bitwise::Or, first), (Bitwise::Or, others)],
            Operation::Xor => [(Bitwise::Or, first), (Bitwise::Xor, others)],
            Operation::Diff => [(Bitwise::Or, first), (Bitwise::AndNot, others)],
            Operation::Diff1 => [(Bitwise::Or, others), (Bitwise::AndNot, first)],
            Operation::AndOr => [(Bitwise::Or, others), (Bitwise::And, first)],
            Operation::Not => {
                block.bytes.fill(0xFF);
                return block.combine(Bitwise::Xor, &first[0]);
            }
            Operation::One => return block.set_unique_bits(sources),
        };
        for (operation, sources) in steps {
            for source in sources {
                block.combine(operation, source);
            }
        }
    }
}

/// A part of the result.
struct Block<'a> {
    bytes: &'a mut [u8],
    /// Offset in the result, in bytes.
    start: usize,
}

impl Block<'_> {
    /// Combines the same part of a source, which counts as followed by zeros, into this block.
    fn combine(&mut self, operation: Bitwise, source: &StringRef<'_>) {
        let mut done = 0;
        for (_, run) in source.runs(self.start..self.start + self.bytes.len()) {
            Simd::detect().combine(operation, &mut self.bytes[done..], run);
            done += run.len();
        }
        if operation == Bitwise::And {
            self.bytes[done..].fill(0);
        }
    }

    fn set_unique_bits(&mut self, sources: &[StringRef<'_>]) {
        let simd = Simd::detect();
        let (mut repeated, mut common) = ([0; BLOCK], [0; BLOCK]);
        let start = self.start;
        let mut common = Block { bytes: &mut common[..self.bytes.len()], start };
        for source in sources.iter().filter(|source| source.len() > start) {
            common.bytes.copy_from_slice(self.bytes);
            common.combine(Bitwise::And, source);
            simd.combine(Bitwise::Or, &mut repeated, common.bytes);
            self.combine(Bitwise::Or, source);
        }
        simd.combine(Bitwise::AndNot, self.bytes, &repeated);
    }
}
