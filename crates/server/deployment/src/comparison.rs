//! DEPLOYMENT COMPARE, by which a server learns of a recovery from a peer that rejects it.
//!
//! The servers that a recovery has given up may be a majority of their witnesses. If the password
//! has changed since, they can read no report from which they would learn of the recovery. A
//! rejection alone proves nothing: the peer may belong to another deployment, or have a mistyped
//! password.

use crate::report::Report;
use lossless::DeploymentId;

/// What a server knows about a deployment ID. The ID is random, so a client that does not know it
/// learns nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It knows of no successor.
    Unknown,
    /// A recovery has given that deployment another ID.
    Superseded,
}

impl Verdict {
    /// The reply of the server with this report.
    pub fn of(own: &Report, deployment: DeploymentId) -> Self {
        if own.former_ids.contains(&deployment) { Verdict::Superseded } else { Verdict::Unknown }
    }

    /// The text of the reply.
    pub fn name(self) -> &'static str {
        match self {
            Verdict::Unknown => "unknown",
            Verdict::Superseded => "superseded",
        }
    }

    /// Reads the reply. A peer that replies with an error tells as little as one that is down.
    pub(crate) fn parse(reply: &[u8]) -> Self {
        let is_superseded = reply == Verdict::Superseded.name().as_bytes();
        if is_superseded { Verdict::Superseded } else { Verdict::Unknown }
    }
}

/// What the verdicts have proved about this server. It stays true when their senders are gone.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    deployment: Option<DeploymentId>,
    is_superseded: bool,
}

impl Findings {
    /// The deployment ID to ask the peers about.
    pub(crate) fn deployment(&self) -> Option<DeploymentId> {
        self.deployment
    }

    pub(crate) fn is_superseded(&self) -> bool {
        self.is_superseded
    }

    /// Drops what no longer applies to the server with this report.
    pub(crate) fn update(&mut self, own: &Report) {
        if self.deployment != own.deployment {
            *self = Findings { deployment: own.deployment, is_superseded: false };
        }
    }

    /// Records a peer's verdict on a deployment ID.
    pub(crate) fn record(&mut self, deployment: DeploymentId, verdict: Verdict) {
        self.is_superseded |= self.deployment == Some(deployment) && verdict == Verdict::Superseded;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64) -> Report {
        let former_ids = vec![DeploymentId(id - 1)];
        Report { deployment: Some(DeploymentId(id)), former_ids, ..Report::default() }
    }

    #[test]
    fn only_a_successor_has_a_verdict() {
        for (id, expected) in [(1, Verdict::Superseded), (2, Verdict::Unknown)] {
            let reply = Verdict::of(&member(2), DeploymentId(id)).name();
            assert_eq!(Verdict::parse(reply.as_bytes()), expected);
        }
    }

    #[test]
    fn a_verdict_lasts_and_applies_only_to_the_id_that_was_asked_about() {
        let mut findings = Findings::default();
        findings.update(&member(2));
        findings.record(DeploymentId(2), Verdict::Superseded);
        findings.record(DeploymentId(2), Verdict::Unknown);
        assert!(findings.is_superseded());
        findings.update(&member(3));
        findings.record(DeploymentId(2), Verdict::Superseded);
        assert!(!findings.is_superseded());
    }
}
