//! CLUSTERSCAN: one iteration over the keys of all nodes.
//!
//! A cursor is `fingerprint-{tag}-position`. Its hash tag routes it to the owner of the slot that
//! it is in. A position is valid only in the process with that fingerprint; any other process
//! starts the slot again, so a failover or migration may repeat keys but does not skip them.

use crate::clustering::parse_slot;
use crate::node::Node;
use machine::Now;
use std::sync::LazyLock;
use store::command::Expired;
use store::keyspace::DbSlot;
use wire::reply::Reply;
use wire::slot::{SLOTS, hash_tag, slot};
use wire::{glob, number};

const TYPES: [&str; 6] = ["string", "list", "set", "zset", "hash", "stream"];

/// For each slot, the lowest number that hashes to it.
static TAGS: LazyLock<Vec<u32>> = LazyLock::new(|| {
    let (mut tags, mut missing) = (vec![0; SLOTS], SLOTS);
    let (mut tag, mut digits) = (0, Vec::new());
    while missing > 0 {
        tag += 1;
        digits.clear();
        number::write_u64(u64::from(tag), &mut digits);
        let entry = &mut tags[usize::from(slot(&digits))];
        if *entry == 0 {
            (*entry, missing) = (tag, missing - 1);
        }
    }
    tags
});

#[derive(Clone, Copy)]
struct Cursor {
    slot: u16,
    position: u64,
}

struct ScanOptions<'a> {
    count: usize,
    pattern: Option<&'a [u8]>,
    kind: Option<&'static str>,
    slot: Option<u16>,
}

impl Node {
    /// CLUSTERSCAN.
    pub(super) fn cluster_scan(&self, db: u32, args: &[&[u8]], now: Now, reply: &mut Reply<'_>) {
        let mut keys = Vec::new();
        let cursor = match self.scan_step(db, args, now, &mut keys) {
            Ok(Some(Cursor { slot, position })) => {
                let fingerprint = if position == 0 { "0" } else { self.scan_fingerprint() };
                format!("{fingerprint}-{{{}}}-{position}", TAGS[usize::from(slot)])
            }
            Ok(None) => String::from("0"),
            Err(error) => return reply.error(&error),
        };
        reply.array(2);
        reply.bulk(cursor.as_bytes());
        reply.bulks(keys.iter());
    }

    /// Collects the next keys. Returns the next cursor, or `None` at the end.
    fn scan_step(
        &self,
        db: u32,
        args: &[&[u8]],
        now: Now,
        keys: &mut Vec<Vec<u8>>,
    ) -> Result<Option<Cursor>, String> {
        let clustering = self.clustering.as_ref();
        let clustering = clustering.ok_or("ERR This instance has cluster support disabled")?;
        let topology = clustering.topology().ok_or("CLUSTERDOWN The cluster is down")?;
        let options = ScanOptions::parse(&args[2..])?;
        let at = if args[1] == b"0" {
            None
        } else {
            Some(self.parse_cursor(args[1]).ok_or("ERR Invalid cursor")?)
        };
        if at.zip(options.slot).is_some_and(|(at, slot)| at.slot != slot) {
            return Err("ERR Cursor slot mismatch with SLOT argument".into());
        }
        let implied = options.pattern.and_then(pattern_slot);
        if implied.zip(options.slot).is_some_and(|(implied, slot)| implied != slot) {
            return Ok(None);
        }
        let (first, last) =
            options.slot.or(implied).map_or((0, SLOTS as u16 - 1), |slot| (slot, slot));
        let Some(mut at) = at.filter(|at| at.slot >= first) else {
            return Ok(Some(Cursor { slot: first, position: 0 }));
        };
        let owner = |slot| topology.owner(slot).map(|owner| owner.id);
        let (routed_to, mut budget) = (owner(at.slot), options.count.saturating_mul(10));
        while at.slot <= last && owner(at.slot) == routed_to && budget > 0 {
            at = self.scan_bucket((db, at), &options, now, keys, &mut budget);
        }
        Ok((at.slot <= last).then_some(at))
    }

    /// Visits one bucket and returns the cursor after it. It costs 1 of `budget`, or 10 per key.
    fn scan_bucket(
        &self,
        (db, at): (u32, Cursor),
        options: &ScanOptions<'_>,
        now: Now,
        keys: &mut Vec<Vec<u8>>,
        budget: &mut usize,
    ) -> Cursor {
        let next_slot = Cursor { slot: at.slot + 1, position: 0 };
        let Some(table) = self.data.keyspace.visible_table(DbSlot::new(db, at.slot)) else {
            return next_slot;
        };
        let mut visited = 0;
        let position = table.scan(at.position, |entry| {
            visited += 1;
            let is_live =
                self.data.expired == Expired::Ignore || !entry.is_expired(now.wall.millis());
            if is_live
                && options.pattern.is_none_or(|pattern| glob::matches(pattern, entry.key()))
                && options.kind.is_none_or(|kind| kind == entry.view().type_name())
            {
                keys.push(entry.key().to_vec());
            }
        });
        *budget = budget.saturating_sub((visited * 10).max(1));
        if position == 0 { next_slot } else { Cursor { position, ..at } }
    }

    fn parse_cursor(&self, word: &[u8]) -> Option<Cursor> {
        let mut parts = word.splitn(3, |byte| *byte == b'-');
        let (fingerprint, tag) = (parts.next()?, parts.next()?);
        let position = number::parse_u64(parts.next()?)?;
        let is_own = fingerprint == self.scan_fingerprint().as_bytes();
        // The request was routed by the whole word.
        let at = Cursor { slot: slot(tag), position: if is_own { position } else { 0 } };
        (at.slot == slot(word)).then_some(at)
    }

    /// Identifies this process, whose hash function decides the order of a slot's keys.
    fn scan_fingerprint(&self) -> &str {
        self.run_id.get(..8).unwrap_or(&self.run_id)
    }
}

impl<'a> ScanOptions<'a> {
    fn parse(words: &[&'a [u8]]) -> Result<Self, String> {
        let mut options = ScanOptions { count: 10, pattern: None, kind: None, slot: None };
        for pair in words.chunks(2) {
            let [option, value] = *pair else { return Err("ERR syntax error".into()) };
            match option.to_ascii_lowercase().as_slice() {
                b"count" => match number::parse_i64(value) {
                    Some(count @ 1..) => options.count = count as usize,
                    Some(_) => return Err("ERR syntax error".into()),
                    None => return Err("ERR value is not an integer or out of range".into()),
                },
                b"match" => options.pattern = Some(value).filter(|pattern| *pattern != b"*"),
                b"type" => {
                    let name = String::from_utf8_lossy(value);
                    let kind = TYPES.into_iter().find(|kind| kind.eq_ignore_ascii_case(&name));
                    options.kind = Some(kind.ok_or(format!("ERR unknown type name '{name}'"))?);
                }
                b"slot" if options.slot.is_some() => {
                    return Err("ERR SLOT option can only be specified once".into());
                }
                b"slot" => options.slot = Some(parse_slot(value)?),
                _ => return Err("ERR syntax error".into()),
            }
        }
        Ok(options)
    }
}

/// The slot of all keys that match a pattern, if its literal prefix decides that.
fn pattern_slot(pattern: &[u8]) -> Option<u16> {
    let prefix = pattern.split(|byte| b"*?[\\".contains(byte)).next()?;
    (prefix.len() == pattern.len() || hash_tag(prefix).len() < prefix.len()).then(|| slot(prefix))
}
