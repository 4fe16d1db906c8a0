//! DEPLOYMENT COMPARE, which a server sends to a peer that has rejected its credentials.
//!
//! Former servers that return together may have a majority among themselves. If the password has
//! changed meanwhile, they can read no report from which they would learn that they are outdated.
//! A rejection alone proves nothing: the peer may belong to another deployment, or have a mistyped
//! password.

use crate::report::Report;
use lossless::DeploymentId;
use wire::number::parse_u64;

/// The sender's deployment ID and settings version. The ID is random, so a client that does not
/// know it learns nothing from the reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Comparison {
    deployment: DeploymentId,
    /// The number of the version of its settings.
    version: u64,
}

/// What the recipient knows about the sender.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Verdict {
    /// Nothing that concerns it.
    #[default]
    Unknown,
    /// Its deployment has later settings, which may have revoked a password.
    Outdated,
    /// A recovery has given its deployment another ID.
    Superseded,
}

impl Comparison {
    pub(crate) fn of(own: &Report) -> Option<Self> {
        let version = own.settings.unwrap_or_default().version.number;
        Some(Comparison { deployment: own.deployment?, version })
    }

    pub(crate) fn words(self) -> [String; 4] {
        let Comparison { deployment, version } = self;
        ["DEPLOYMENT".into(), "COMPARE".into(), deployment.to_string(), version.to_string()]
    }

    /// Reads the arguments of the command.
    pub fn parse(words: &[&[u8]]) -> Option<Self> {
        let [deployment, version] = words else { return None };
        let deployment = DeploymentId::parse(str::from_utf8(deployment).ok()?)?;
        Some(Comparison { deployment, version: parse_u64(version)? })
    }

    /// The reply of the server with this report. Its settings count only if a majority has
    /// verified them, so that a server that is cut off cannot stop the others.
    pub fn verdict(self, own: &Report, is_verified: bool) -> Verdict {
        let is_later = |own: Self| own.deployment == self.deployment && own.version > self.version;
        if own.former_ids.contains(&self.deployment) {
            Verdict::Superseded
        } else if is_verified && Comparison::of(own).is_some_and(is_later) {
            Verdict::Outdated
        } else {
            Verdict::Unknown
        }
    }
}

impl Verdict {
    /// The text of the reply.
    pub fn name(self) -> &'static str {
        match self {
            Verdict::Unknown => "unknown",
            Verdict::Outdated => "outdated",
            Verdict::Superseded => "superseded",
        }
    }

    pub(crate) fn parse(reply: &[u8]) -> Self {
        let mut known = [Verdict::Outdated, Verdict::Superseded].into_iter();
        known.find(|verdict| verdict.name().as_bytes() == reply).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Stamp, Version};

    #[test]
    fn only_a_successor_or_a_verified_member_has_a_verdict() {
        let version = Version { number: 4, nonce: 0 };
        let own = Report {
            deployment: Some(DeploymentId(2)),
            former_ids: vec![DeploymentId(1)],
            settings: Some(Stamp { reserved: version, version }),
            ..Report::default()
        };
        for (id, version, is_verified, expected) in [
            (1, 9, false, Verdict::Superseded),
            (2, 3, true, Verdict::Outdated),
            (2, 3, false, Verdict::Unknown),
            (2, 4, true, Verdict::Unknown),
            (3, 0, true, Verdict::Unknown),
        ] {
            let comparison = Comparison { deployment: DeploymentId(id), version };
            assert_eq!(comparison.verdict(&own, is_verified), expected, "{comparison:?}");
        }
    }
}
