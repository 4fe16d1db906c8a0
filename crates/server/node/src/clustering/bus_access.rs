//! Derives the keys of the cluster bus from the passwords that the servers use for each other.

use cluster::BusAccess;
use config::Config;
use connector::Credentials;
use machine::{Instant, Span};
use session::acl::{Acl, Databases, User, password_digest};
use wire::command::{self, CommandId};

/// For how long this node polls its peers after the control plane has refused one of them.
const SURVEY_TIME: Span = Span::secs(2);

/// What the control plane has been told about who may use the bus.
#[derive(Default)]
pub(crate) struct BusAccessFeed {
    sent: Option<Inputs>,
    survey_until: Instant,
}

/// Everything that a [`BusAccess`] depends on.
#[derive(PartialEq)]
struct Inputs {
    acl: Acl,
    credentials: Vec<Credentials>,
    uses_certificates: bool,
    awaits_adoption: bool,
}

impl BusAccessFeed {
    /// Returns the access rules, if they may have changed since the last call.
    pub(crate) fn update(&mut self, config: &Config, awaits_adoption: bool) -> Option<BusAccess> {
        let inputs = Inputs {
            acl: config.admission.acl.clone(),
            credentials: config.witness_link_options().credentials,
            uses_certificates: config.tls.replication,
            awaits_adoption,
        };
        // A manual node needs keys only to be a peer of a deployment that has a password.
        let is_needed = config.is_declared() || !inputs.credentials.is_empty();
        (is_needed && self.sent.as_ref() != Some(&inputs))
            .then(|| self.sent.insert(inputs).access())
    }

    /// The control plane has refused a node of the cluster.
    pub(crate) fn on_refused_node(&mut self, now: Instant) {
        self.survey_until = now + SURVEY_TIME;
    }

    // UPGRADE(0.4): only a poll shows that a refused node has been rolled back.
    /// Whether this node has to poll its peers, to learn whether that node has an older release.
    pub(crate) fn wants_survey(&self, now: Instant) -> bool {
        now < self.survey_until
    }
}

impl Inputs {
    fn access(&self) -> BusAccess {
        let mut own_passwords =
            Vec::from_iter(self.credentials.iter().map(|login| login.password.clone()));
        let users = || self.acl.users().filter(|user| may_manage(user));
        let mut accepted_keys: Vec<_> =
            users().flat_map(|user| user.password_digests()).copied().collect();
        let is_open = may_manage(self.acl.default_user()) && self.acl.default_user().is_nopass();
        if is_open || own_passwords.is_empty() && self.uses_certificates {
            // The servers need no password for each other, but some may have been given one.
            own_passwords.push(Vec::new());
            accepted_keys.extend(own_passwords.iter().map(|password| password_digest(password)));
        }
        BusAccess { own_passwords, accepted_keys, awaits_adoption: self.awaits_adoption }
    }
}

/// Whether a user may send the manager's orders, which can do all that a bus packet can.
fn may_manage(user: &User) -> bool {
    let (spec, databases) =
        (command::get(CommandId::DeploymentOrder), Databases { selected: 0, count: 1 });
    user.is_enabled() && user.check(spec, &[b"deployment", b"order", b"0", b"0"], databases).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepts(lines: &str, password: &str) -> bool {
        let mut config = config::read(lines.as_bytes(), &mut |_| Ok(Vec::new())).unwrap();
        config.deployment.name = "shop".into();
        let access = BusAccessFeed::default().update(&config, false).unwrap();
        access.accepted_keys.contains(&password_digest(password.as_bytes()))
    }

    #[test]
    fn only_the_password_of_a_user_that_may_manage_is_a_key() {
        let users = "requirepass a\nmasterauth former\nuser app on >b +@all -deployment\n\
                     user peer on >c >d +deployment\nuser disabled off >e +@all\n\
                     user any on nopass +ping";
        for (password, is_key) in [("a", true), ("b", false), ("c", true), ("d", true)] {
            assert_eq!(accepts(users, password), is_key, "{password}");
        }
        assert!(!["e", "former", ""].iter().any(|password| accepts(users, password)));
    }

    #[test]
    fn a_server_without_a_password_accepts_peers_before_and_after_they_get_one() {
        assert!(accepts("masterauth new", "") && accepts("masterauth new", "new"));
        assert!(!accepts("user default on >secret +@all", ""));
    }
}
