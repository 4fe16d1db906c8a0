//! The settings of lossless mode.

use super::directive::FieldAccess;
use super::field::Field;
use super::{Config, ConfigError, PrimaryLogin};
use ::lossless::{Address, LEASE, LinkOptions, parse_witnesses};
use connector::Credentials;

/// `lossless` and its related directives. The first two only show the server's state.
#[derive(Clone, Debug)]
pub struct Lossless {
    /// `lossless`.
    pub on: bool,
    /// `lossless-witnesses`, separated by spaces.
    pub witnesses: String,
    /// `lossless-witness-user` and `lossless-witness-password`.
    pub login: PrimaryLogin,
    /// `lossless-lease`, in milliseconds.
    pub lease: u64,
    /// `lossless-auto-takeover`.
    pub auto_takeover: bool,
    /// `lossless no` is stated, and not just the default.
    pub is_declined: bool,
}

impl Default for Lossless {
    fn default() -> Self {
        Lossless {
            on: false,
            witnesses: String::new(),
            login: PrimaryLogin::default(),
            lease: LEASE.as_millis(),
            auto_takeover: false,
            is_declined: false,
        }
    }
}

/// The accessors of `lossless`.
pub(crate) const MODE: FieldAccess = FieldAccess {
    get: |config| config.lossless.on.show(),
    set: |config, value| {
        config.lossless.on.take(value);
        config.lossless.is_declined = !config.lossless.on;
    },
};

impl Lossless {
    /// The addresses of the witnesses.
    pub fn addresses(&self) -> Vec<Address> {
        parse_witnesses(&self.witnesses).unwrap_or_default()
    }

    /// Ignores a list that the directive could not have, because CONFIG REWRITE would save it. A
    /// record repeats an address after a witness has moved to the address of a lost one.
    pub fn set_addresses<'a>(&mut self, addresses: impl Iterator<Item = &'a Address>) {
        let text = addresses.map(Address::to_string).collect::<Vec<_>>().join(" ");
        if text != self.witnesses && parse_witnesses(&text).is_ok() {
            self.witnesses = text;
        }
    }
}

/// Validates `lossless-witnesses`.
pub(crate) fn witnesses(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let mut normalised = Lossless::default();
    normalised.set_addresses(parse_witnesses(&words.join(" "))?.iter());
    Ok(normalised.witnesses)
}

impl Config {
    /// Whether a server with this configuration and no files accepts writes without any witness.
    /// A cluster node would have no slots.
    pub fn is_asynchronous_primary(&self) -> bool {
        !self.lossless.on
            && self.replicaof.is_empty()
            && !self.cluster.enabled
            && !self.is_declared()
    }

    /// This replica's place among those that replace a lossless primary; 0 if it must not.
    pub fn takeover_priority(&self) -> u32 {
        match self.cluster.enabled {
            true if self.cluster.replica_no_failover => 0,
            true => 100,
            false => self.repl.priority as u32,
        }
    }

    /// How to connect to witnesses.
    pub fn witness_link_options(&self) -> LinkOptions {
        let own =
            PrimaryLogin { user: Vec::new(), password: self.admission.acl.requirepass().into() };
        let mut credentials = Vec::new();
        for PrimaryLogin { user, password } in [&self.lossless.login, &self.primary_login, &own] {
            let user = Some(user.clone()).filter(|user| !user.is_empty());
            let candidate = Credentials { user, password: password.clone() };
            if !password.is_empty() && !credentials.contains(&candidate) {
                credentials.push(candidate);
            }
        }
        LinkOptions {
            tls: self.tls.replication,
            source: self.repl.source.parse().ok(),
            credentials,
        }
    }
}
