//! Replication IDs, which identify the history that a replication offset refers to.

use alloc::vec::Vec;
use core::fmt;

/// A replication ID: 40 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicationId([u8; 40]);

impl ReplicationId {
    /// Generates an ID from a source of random bits.
    pub fn random(rng: impl FnMut() -> u64) -> Self {
        ReplicationId(machine::random_id(rng))
    }

    /// Parses the wire form. Returns `None` unless it is 40 alphanumeric bytes.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let id: [u8; 40] = text.try_into().ok()?;
        id.iter().all(u8::is_ascii_alphanumeric).then_some(ReplicationId(id))
    }

    /// The ID of the empty dump that FLUSHALL writes under this one, and the reverse.
    #[must_use]
    pub fn flushed(mut self) -> Self {
        self.0.reverse();
        self
    }

    /// Its digits.
    pub fn as_str(&self) -> &str {
        core::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl fmt::Display for ReplicationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for ReplicationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A node's current and previous replication IDs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicationIds {
    /// `master_replid`.
    pub id: ReplicationId,
    /// `master_replid2`, and the offset up to which it is valid.
    pub previous: Option<(ReplicationId, u64)>,
    /// The offset at which `id` began. A replica that is further ahead under an earlier ID has
    /// writes that this node lost.
    pub start_offset: u64,
}

impl ReplicationIds {
    /// Creates the state for an ID that starts at offset 0 or was received from a primary.
    pub fn new(id: ReplicationId) -> Self {
        ReplicationIds { id, previous: None, start_offset: 0 }
    }

    /// Starts a new ID at the given offset, without a previous ID and without losing writes.
    pub fn unrelated(id: ReplicationId, position: u64) -> Self {
        ReplicationIds { id, previous: None, start_offset: position }
    }

    /// Switches to a new ID at the given offset and keeps the current one as `master_replid2`, as
    /// on promotion.
    #[must_use]
    pub fn branch(self, id: ReplicationId, position: u64) -> Self {
        ReplicationIds { id, previous: Some((self.id, position)), start_offset: position }
    }

    /// Whether the stream of `id` up to the given offset is a prefix of this node's stream.
    pub fn shares(&self, id: ReplicationId, position: u64) -> bool {
        id == self.id
            || self.previous.is_some_and(|(previous, upto)| id == previous && position <= upto)
    }
}

/// The replication IDs that have preceded `master_replid`, each with the offset up to which it is
/// valid. They let a backup continue after several failovers and restarts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EarlierIds(Vec<(ReplicationId, u64)>);

impl EarlierIds {
    /// The most IDs that are kept.
    const LIMIT: usize = 16;

    /// Adds the ID that has just ended.
    pub fn push(&mut self, id: ReplicationId, end: u64) {
        self.0.retain(|(other, _)| *other != id);
        if self.0.len() == Self::LIMIT {
            self.0.remove(0);
        }
        self.0.push((id, end));
    }

    /// See [`ReplicationIds::shares`].
    pub fn shares(&self, id: ReplicationId, position: u64) -> bool {
        self.0.iter().any(|(earlier, end)| *earlier == id && position <= *end)
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Parses the text form.
    pub fn parse(text: &str) -> Option<Self> {
        let mut ids = EarlierIds::default();
        for entry in text.split(',').filter(|entry| !entry.is_empty()) {
            let (id, end) = entry.split_once('=')?;
            ids.push(ReplicationId::parse(id.as_bytes())?, end.parse().ok()?);
        }
        Some(ids)
    }
}

/// `ID=OFFSET,...`, the oldest first.
impl fmt::Display for EarlierIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (id, end)) in self.0.iter().enumerate() {
            write!(f, "{}{id}={end}", if index == 0 { "" } else { "," })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_old_replication_id_is_valid_only_up_to_the_switch_offset() {
        let old = ReplicationId::parse(&[b'a'; 40]).unwrap();
        let new = ReplicationId::random(|| 0x0123_4567_89ab_cdef);
        let identity = ReplicationIds::new(old).branch(new, 100);
        assert!(identity.shares(new, 1_000_000));
        assert!(identity.shares(old, 100));
        assert!(!identity.shares(old, 101));
        assert_eq!(identity.start_offset, 100);
        assert_eq!(ReplicationId::parse(b"short"), None);
        assert_eq!(new.as_str().len(), 40);
    }
}
