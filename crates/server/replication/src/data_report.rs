//! What a Holdfast replica reports about its data in the handshake, and the reply that refuses it.
//!
//! The report is a capability, `holds:<replication ID>:<last write>:<keys|nokeys>:<relation>`,
//! because every server ignores capabilities that it does not know. A repointed replica appends
//! `:repointed` and its previous replication ID to the relation `new`.

use crate::replication_id::ReplicationId;
use alloc::format;
use alloc::string::String;
use authority::restart::{Loss, Relation, ReplicaData};

const PREFIX: &str = "holds:";
const REPOINTED: &str = "repointed";
const ERROR: &str = "DATALOST";
const RELATIONS: [(Relation, &str); 6] = [
    (Relation::Accepting, "accepting"),
    (Relation::Leftover, "leftover"),
    (Relation::New, "new"),
    (Relation::Unverified, "unverified"),
    (Relation::Stored, "stored"),
    (Relation::Live, "live"),
];

/// A replica's report.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Claim {
    /// The replication ID of its data.
    pub id: ReplicationId,
    /// The replication ID that a repointed replica had before that one.
    pub previous: Option<ReplicationId>,
    /// What it holds under that ID.
    pub holding: ReplicaData,
}

impl Claim {
    pub(crate) fn encode(self) -> String {
        let ReplicaData { relation, last_write, has_keys } = self.holding;
        let keys = if has_keys { "keys" } else { "nokeys" };
        let start = format!("{PREFIX}{}:{last_write}:{keys}", self.id);
        match (RELATIONS.iter().find(|(known, _)| *known == relation), self.previous) {
            (Some((_, name)), _) => format!("{start}:{name}"),
            (None, Some(previous)) => format!("{start}:new:{REPOINTED}:{previous}"),
            (None, None) => format!("{start}:new:{REPOINTED}"),
        }
    }

    pub(crate) fn parse(word: &[u8]) -> Option<Self> {
        let mut fields = word.strip_prefix(PREFIX.as_bytes())?.split(|byte| *byte == b':');
        let id = ReplicationId::parse(fields.next()?)?;
        let last_write = wire::number::parse_u64(fields.next()?)?;
        let has_keys = fields.next()? == b"keys";
        let name = fields.next()?;
        let (mut relation, _) = *RELATIONS.iter().find(|(_, known)| known.as_bytes() == name)?;
        if fields.next() == Some(REPOINTED.as_bytes()) {
            relation = Relation::Repointed;
        }
        let previous = fields.next().and_then(ReplicationId::parse);
        Some(Claim { id, previous, holding: ReplicaData { relation, last_write, has_keys } })
    }
}

/// The error that answers PSYNC when a full resync would discard writes that the primary lost.
pub fn loss_error(loss: Loss) -> String {
    format!("{ERROR} {} this primary restarted without writes that the replica has", loss.name())
}

/// Reads that error from a reply line.
pub(crate) fn parse_loss(line: &[u8]) -> Option<Loss> {
    let mut words = line.strip_prefix(b"-")?.split(|byte| *byte == b' ');
    let name = words.next().filter(|word| *word == ERROR.as_bytes()).and(words.next())?;
    Some(if name == Loss::Empty.name().as_bytes() { Loss::Empty } else { Loss::Behind })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_and_refusals_survive_the_wire() {
        let id = ReplicationId::parse(&[b'a'; 40]).unwrap();
        for (relation, _) in RELATIONS {
            let holding = ReplicaData { relation, last_write: 7, has_keys: true };
            let claim = Claim { id, previous: None, holding };
            assert_eq!(Claim::parse(claim.encode().as_bytes()), Some(claim));
        }
        let holding = ReplicaData { relation: Relation::Repointed, last_write: 7, has_keys: true };
        for previous in [None, Some(id)] {
            let claim = Claim { id, previous, holding };
            assert!(claim.encode().contains(":keys:new:"));
            assert_eq!(Claim::parse(claim.encode().as_bytes()), Some(claim));
        }
        assert_eq!(Claim::parse(b"holds:short:7:keys:live"), None);
        for loss in [Loss::Empty, Loss::Behind] {
            assert_eq!(parse_loss(format!("-{}", loss_error(loss)).as_bytes()), Some(loss));
        }
        assert_eq!(parse_loss(b"-LOADING empty"), None);
    }
}
