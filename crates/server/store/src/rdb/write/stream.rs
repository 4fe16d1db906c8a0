//! RDB encoding of the parts of a stream. The format is described in `reader::stream`.

use super::super::stream_node;
use super::super::text::put_length;
use super::super::vendor::Vendor;
use super::ValueWriter;
use crate::stream::{Group, Part, Stream};
use crate::tree::Chunk;

/// Whether the stream is written in the format of Redis 8.8 rather than that of Redis 7.0.
pub(super) fn is_extended(stream: &Stream, vendor: Vendor) -> bool {
    vendor == Vendor::Redis && stream.tracking().is_some()
}

fn numbers(all: &[u64], out: &mut Vec<u8>) {
    for n in all {
        put_length(*n, out);
    }
}

/// The name of the consumer that owns a group's released entries in the format of Redis 7.0. They
/// have the delivery time 0, so any consumer can claim them at once.
fn stand_in(group: &Group) -> Vec<u8> {
    let mut name = b"released".to_vec();
    while group.consumers().get(&name[..]).is_some() {
        name.push(b'_');
    }
    name
}

impl ValueWriter<'_> {
    pub(super) fn part_of_stream(&mut self, stream: &Stream, part: Part<'_>, out: &mut Vec<u8>) {
        let is_extended = is_extended(stream, self.vendor);
        match part {
            Part::Node(node) => {
                self.text(&node.mark().to_bytes(), out);
                self.whole(|scratch| stream_node::write(node, scratch), out);
            }
            Part::Summary => {
                let log = &stream.log;
                put_length(log.len() as u64, out);
                for id in [log.last_id, log.first_id(), log.max_deleted] {
                    numbers(&[id.ms, id.seq], out);
                }
                numbers(&[log.added, stream.groups().len() as u64], out);
            }
            Part::Group(name, group) => {
                self.text(name, out);
                let (last, read) = (group.last_id, group.read_or_unknown() as u64);
                numbers(&[last.ms, last.seq, read, group.pending().len() as u64], out);
            }
            Part::Pending(_, id, pending) => {
                out.extend_from_slice(&id.to_bytes());
                out.extend_from_slice(&pending.delivered().to_le_bytes());
                put_length(pending.count, out);
            }
            Part::Consumers(group) => {
                let has_stand_in = !is_extended && group.released() > 0;
                put_length(group.consumers().len() as u64 + u64::from(has_stand_in), out);
            }
            Part::Consumer([_, name], consumer) => {
                self.text(name, out);
                out.extend_from_slice(&consumer.seen.to_le_bytes());
                if is_extended {
                    out.extend_from_slice(&consumer.active.get().unwrap_or(u64::MAX).to_le_bytes());
                }
                put_length(consumer.pending.len() as u64, out);
            }
            Part::Owned(id) | Part::Released(_, id, _) => out.extend_from_slice(&id.to_bytes()),
            _ if is_extended => self.extended_part(part, out),
            Part::ReleasedEntries(group) if group.released() > 0 => {
                self.text(&stand_in(group), out);
                out.extend_from_slice(&0u64.to_le_bytes());
                put_length(group.released() as u64, out);
            }
            _ => {}
        }
    }

    /// Writes a part that the format of Redis 7.0 does not have.
    fn extended_part(&mut self, part: Part<'_>, out: &mut Vec<u8>) {
        match part {
            Part::ReleasedEntries(group) => put_length(group.released() as u64, out),
            Part::Idempotency(idempotency) => {
                let (limits, producers) = (idempotency.limits(), idempotency.producers().len());
                numbers(&[limits.duration, limits.max_size, producers as u64], out);
            }
            Part::Producer(name, count) => {
                self.text(name, out);
                put_length(count as u64, out);
            }
            Part::IdempotentId([_, iid], id) => {
                self.text(iid, out);
                numbers(&[id.ms, id.seq], out);
            }
            Part::Counters(idempotency) => {
                numbers(&[idempotency.added, idempotency.duplicates], out)
            }
            _ => {}
        }
    }
}
