//! The digest of one key. It covers what replication has to keep equal, and not the encoding.
//!
//! Unlike DEBUG DIGEST, it has the times of expiry and the consumer groups. It leaves out what the
//! copies may legitimately differ in: access times, the idle times and idle consumers of a group,
//! and the cached cardinality and the representation of a HyperLogLog.

use crate::hash::HashRef;
use crate::hyperloglog::HyperLogLog;
use crate::list::{ListRef, Side};
use crate::pack::Element;
use crate::set::SetRef;
use crate::simd::Simd;
use crate::snapshot::Record;
use crate::stream::{Id, Stream};
use crate::value::{Large, View};
use crate::zset::ZsetRef;
use std::hash::Hasher as _;
use twox_hash::XxHash3_64;

/// A dense HyperLogLog is shorter than this.
const MAX_HYPERLOGLOG_BYTES: usize = 16 << 10;
/// The elements between two calls of `pause`.
const PAUSE_INTERVAL: u32 = 1024;

pub(super) fn of_bytes(bytes: &[u8]) -> u64 {
    XxHash3_64::oneshot(bytes)
}

/// Combines two digests, dependent on their order.
pub(super) fn chain(first: u64, second: u64) -> u64 {
    of_bytes(&(u128::from(first) << 64 | u128::from(second)).to_le_bytes())
}

fn of_element(element: Element<'_>) -> u64 {
    element.with(of_bytes)
}

fn of_id(id: Id) -> u64 {
    chain(id.ms, id.seq)
}

/// Collects the digests of a value's elements.
struct Elements<'p> {
    digest: u64,
    count: u32,
    pause: &'p mut dyn FnMut(),
}

impl Elements<'_> {
    fn add_in_order(&mut self, element: u64) {
        self.digest = chain(self.digest, element);
        self.count_one();
    }

    fn add_unordered(&mut self, element: u64) {
        self.digest = self.digest.wrapping_add(element);
        self.count_one();
    }

    fn count_one(&mut self) {
        self.count = self.count.wrapping_add(1);
        if self.count.is_multiple_of(PAUSE_INTERVAL) {
            (self.pause)();
        }
    }

    fn add_string(&mut self, view: View<'_>) {
        if view.string_len() <= MAX_HYPERLOGLOG_BYTES {
            let bytes = view.to_vec();
            let registers = HyperLogLog::new(&bytes, bytes.len())
                .and_then(|estimator| estimator.registers(Simd::detect()));
            return self
                .add_in_order(registers.map_or_else(|_| of_bytes(&bytes), |all| of_bytes(&all)));
        }
        let View::Big(big) = view else { return };
        let mut hasher = XxHash3_64::new();
        for page in big.runs() {
            for part in page.bytes[page.start..][..page.len].chunks(1 << 20) {
                hasher.write(part);
                (self.pause)();
            }
        }
        self.add_in_order(hasher.finish());
    }

    fn add_stream(&mut self, stream: &Stream) {
        self.add_in_order(of_id(stream.log.last_id));
        for entry in stream.log.from(Id::MIN) {
            self.add_in_order(entry.pairs().flatten().map(of_element).fold(of_id(entry.id), chain));
        }
        for (name, group) in stream.groups().iter() {
            self.add_in_order(chain(of_bytes(name), of_id(group.last_id)));
            for (id, pending) in group.pending().iter() {
                self.add_in_order(chain(
                    chain(of_id(*id), of_bytes(pending.owner())),
                    pending.count,
                ));
            }
        }
    }
}

/// Returns `None` if the key expired before `cutoff`.
pub(super) fn of_record(record: &Record<'_>, cutoff: u64, pause: &mut dyn FnMut()) -> Option<u64> {
    let view = record.value;
    let hash = HashRef::of(view, cutoff);
    if record.expires.is_some_and(|at| at < cutoff) || hash.is_some_and(|all| all.live_len() == 0) {
        return None;
    }
    let mut elements = Elements { digest: 0, count: 0, pause };
    if let Some(hash) = hash {
        hash.each(|field, value| {
            let pair = chain(of_element(field), of_element(value.element));
            elements.add_unordered(chain(pair, value.expires.unwrap_or(u64::MAX)));
        });
    } else if let Some(list) = ListRef::of(view) {
        list.each(0..list.len(), Side::Left, |item| {
            elements.add_in_order(of_element(item.element()));
        });
    } else if let Some(set) = SetRef::of(view) {
        set.each(|member| elements.add_unordered(of_element(member)));
    } else if let Some(zset) = ZsetRef::of(view) {
        // The addition turns -0 into 0, as a packed set does.
        zset.each(|member, score| {
            elements.add_in_order(chain(of_element(member), (score + 0.0).to_bits()));
        });
    } else if let Some(stream) = Stream::of(view) {
        elements.add_stream(stream);
    } else if let View::Large(Large::Module(value)) = view {
        elements.add_in_order(of_bytes(&value.save()));
    } else {
        elements.add_string(view);
    }
    let expires = record.expires.unwrap_or(u64::MAX);
    let parts = [of_bytes(record.key), view.kind() as u64, expires, elements.digest];
    Some(parts.into_iter().fold(record.db.into(), chain))
}
