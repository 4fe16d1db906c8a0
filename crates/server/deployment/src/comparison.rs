//! DEPLOYMENT COMPARE, by which a server learns from a peer that rejects its credentials.
//!
//! Former servers that return together may have a majority among themselves. If the password has
//! changed meanwhile, they can read no report from which they would learn that they are outdated.
//! A rejection alone proves nothing: the peer may belong to another deployment, or have a mistyped
//! password.

use crate::report::Report;
use crate::settings::{Stamp, Version};
use lossless::DeploymentId;
use std::fmt;

/// What a server knows about a deployment ID. The ID is random, so a client that does not know it
/// learns nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Verdict {
    /// Nothing.
    #[default]
    Unknown,
    /// It is a member of that deployment, and has this version of the settings.
    Member(Version),
    /// A recovery has given that deployment another ID.
    Superseded,
}

impl Verdict {
    /// The reply of the server with this report.
    pub fn of(own: &Report, deployment: DeploymentId) -> Self {
        if own.former_ids.contains(&deployment) {
            Verdict::Superseded
        } else if own.deployment == Some(deployment) {
            Verdict::Member(own.settings.unwrap_or_default().version)
        } else {
            Verdict::Unknown
        }
    }

    /// Reads the reply. A peer that replies with an error tells as little as one that is down.
    pub(crate) fn parse(reply: &[u8]) -> Self {
        match str::from_utf8(reply) {
            Ok("superseded") => Verdict::Superseded,
            text => text.ok().and_then(Version::parse).map_or(Verdict::Unknown, Verdict::Member),
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::Unknown => f.write_str("unknown"),
            Verdict::Member(version) => version.fmt(f),
            Verdict::Superseded => f.write_str("superseded"),
        }
    }
}

/// What the verdicts have proved about this server. It stays true when their senders are gone.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    deployment: Option<DeploymentId>,
    settings: Stamp,
    /// The latest version that a peer has, and this server has missed.
    missed: Option<Version>,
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

    /// Whether this server has missed a change, which may have revoked a password.
    pub(crate) fn is_outdated(&self) -> bool {
        self.is_superseded || self.missed.is_some()
    }

    /// Drops what no longer applies to the server with this report.
    pub(crate) fn update(&mut self, own: &Report) {
        if self.deployment != own.deployment {
            *self = Findings { deployment: own.deployment, ..Findings::default() };
        }
        self.settings = own.settings.unwrap_or_default();
        self.missed = self.missed.filter(|version| self.has_missed(*version));
    }

    /// Records a peer's verdict on a deployment ID.
    pub(crate) fn record(&mut self, deployment: DeploymentId, verdict: Verdict) {
        match verdict {
            _ if self.deployment != Some(deployment) => {}
            Verdict::Superseded => self.is_superseded = true,
            Verdict::Member(version) if self.has_missed(version) => {
                self.missed = self.missed.max(Some(version));
            }
            Verdict::Member(_) | Verdict::Unknown => {}
        }
    }

    /// A version that this server has reserved may exist only on a peer that then fails, so
    /// waiting for it could stop a healthy majority. A removed server has no such reservation.
    fn has_missed(&self, version: Version) -> bool {
        version != self.settings.reserved
            && !self.settings.covers(Stamp { reserved: version, version })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: DeploymentId = DeploymentId(2);

    fn version(number: u64) -> Version {
        Version { number, nonce: 7 }
    }

    fn member(number: u64, reserved: Version) -> Report {
        Report {
            deployment: Some(ID),
            former_ids: vec![DeploymentId(1)],
            settings: Some(Stamp { reserved, version: version(number) }),
            ..Report::default()
        }
    }

    fn findings(own: &Report, verdict: Verdict) -> Findings {
        let mut findings = Findings::default();
        findings.update(own);
        findings.record(ID, verdict);
        findings
    }

    #[test]
    fn only_a_member_or_a_successor_has_a_verdict() {
        for (id, expected) in
            [(1, Verdict::Superseded), (2, Verdict::Member(version(4))), (3, Verdict::Unknown)]
        {
            let reply = Verdict::of(&member(4, version(5)), DeploymentId(id)).to_string();
            assert_eq!(Verdict::parse(reply.as_bytes()), expected);
        }
    }

    #[test]
    fn a_server_stays_outdated_until_it_has_the_version() {
        let mut findings = findings(&member(2, version(2)), Verdict::Member(version(4)));
        findings.record(ID, Verdict::Unknown);
        findings.record(ID, Verdict::Member(version(3)));
        // Changes that fail while a server is cut off raise its reservation.
        for own in [member(3, version(3)), member(3, Version { number: 9, nonce: 1 })] {
            findings.update(&own);
            assert!(findings.is_outdated());
        }
        findings.update(&member(4, version(4)));
        assert!(!findings.is_outdated());
    }

    #[test]
    fn a_version_that_the_server_has_reserved_does_not_stop_it() {
        let verdict = Verdict::Member(version(4));
        assert!(!findings(&member(3, version(4)), verdict).is_outdated());
        let mut findings = findings(&member(3, version(3)), verdict);
        findings.update(&member(3, version(4)));
        assert!(!findings.is_outdated());
    }

    #[test]
    fn a_verdict_applies_only_to_the_id_that_was_asked_about() {
        let mut findings = findings(&member(1, version(1)), Verdict::Superseded);
        assert!(findings.is_superseded());
        findings.update(&Report { deployment: Some(DeploymentId(3)), ..Report::default() });
        findings.record(ID, Verdict::Superseded);
        assert!(!findings.is_outdated());
    }
}
