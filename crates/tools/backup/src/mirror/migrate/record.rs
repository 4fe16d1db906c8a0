//! What a migration's directory remembers: its two sides, and which of them has the newest data.

use crate::archive::Archive;
use crate::primaries::Primaries;
use crate::{Error, Result};
use serde::{Deserialize, Serialize};

/// A phase is recorded before its first change, so an interrupted one is never skipped.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Phase {
    /// The source has all data.
    Copying,
    /// The target has all data, and may accept writes.
    Switched,
    /// The target has all data, and the source is being overwritten.
    Returning,
    /// The source has all data again.
    Returned,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Record {
    /// The addresses of the source's servers.
    source: Vec<String>,
    /// The target's `deployment_id`.
    target: String,
    phase: Phase,
}

impl Record {
    pub(super) fn new(source: &Primaries, target: &Primaries) -> Self {
        let servers = source.deployment.serving().flat_map(survey::Shard::servers);
        let nodes = servers.map(|index| &source.deployment.nodes[index]);
        let source = nodes.map(|node| survey::name(&(node.host.clone(), node.address.1))).collect();
        let target = target.all[0].reading.info.field("deployment_id").unwrap_or_default().into();
        Record { source, target, phase: Phase::Copying }
    }

    /// The recorded phase. Fails if the directory is that of other servers than these.
    pub(super) fn stored_phase(&self, archive: &Archive) -> Result<Option<Phase>> {
        let Some(stored) = archive.migration::<Record>()? else { return Ok(None) };
        let has_source = stored.source.iter().any(|address| self.source.contains(address));
        if has_source && stored.target == self.target {
            return Ok(Some(stored.phase));
        }
        Err(Error::Refused(format!(
            "{} belongs to the migration from {} into the deployment {}. Check both addresses, or \
             choose another --dir",
            archive.location(),
            stored.source.join(", "),
            stored.target
        )))
    }

    pub(super) fn save(&self, phase: Phase, archive: &Archive) -> Result<()> {
        archive.set_migration(&Record { phase, ..self.clone() })
    }

    /// The addresses of the source.
    pub(super) fn source(&self) -> String {
        self.source.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_record_stays_readable() {
        for phase in ["copying", "switched", "returning", "returned"] {
            let text =
                format!(r#"{{"source":["10.0.0.1:6379"],"target":"a5eb","phase":"{phase}"}}"#);
            let record: Record = serde_json::from_str(&text).unwrap();
            assert_eq!(client::json::compact(&record), text);
        }
    }
}
