//! Random identifiers, and terms.

use std::fmt;

macro_rules! random_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub struct $name(pub u64);

        impl $name {
            /// Parses the hexadecimal form.
            pub fn parse(text: &str) -> Option<Self> {
                u64::from_str_radix(text, 16).ok().map($name)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:016x}", self.0)
            }
        }
    };
}

random_id! {
    /// Identifies a node's dataset for as long as only replication changes it.
    CopyId
}

random_id! {
    /// Identifies one run of a server. It tells a server from its clone, which has the same copy
    /// ID, and may announce the same address.
    ProcessId
}

random_id! {
    /// Identifies a primary and its replicas, from enabling lossless mode until disabling it.
    ShardId
}

random_id! {
    /// Identifies the servers that the `deployment-*` directives have brought together.
    DeploymentId
}

random_id! {
    /// Identifies a witness's file. A witness that has lost its file is a different witness.
    WitnessId
}

/// Identifies one primary's tenure. A higher term supersedes a lower one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Term {
    /// Incremented by each election.
    pub number: u64,
    /// Random, so that no two elections have the same term.
    pub nonce: u64,
}

impl Term {
    /// The promise for a shard that has been superseded. No election can outbid it, not even that
    /// of a version without generations.
    pub(crate) const LAST: Term = Term { number: (1 << 62) - 1, nonce: u64::MAX };

    /// Parses `NUMBER.NONCE`.
    pub fn parse(text: &str) -> Option<Self> {
        let (number, nonce) = text.split_once('.')?;
        // The limit leaves room to increment any accepted number.
        let number = number.parse().ok().filter(|number| *number < 1 << 62)?;
        Some(Term { number, nonce: u64::from_str_radix(nonce, 16).ok()? })
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:x}", self.number, self.nonce)
    }
}
