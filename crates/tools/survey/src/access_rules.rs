//! A server's ACL users and replication login, reduced to what can be compared without the secrets.

use crate::record::Record;
use client::reply::text;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use wire::value::Value;

/// Who may log in to a server, and how it logs in to a primary.
#[derive(Clone, Debug, Default)]
pub struct AccessRules {
    /// The rules of each user; empty if they could not be read.
    pub users: BTreeMap<String, BTreeSet<String>>,
    /// `masteruser`, and `masterauth` as the ACL rule that would accept it.
    pub(crate) login: Option<(String, String)>,
}

impl AccessRules {
    /// Reads the reply to CONFIG GET, which still has its secrets, and that to ACL LIST.
    pub(crate) fn read(config: &Value, list: &Value) -> Self {
        let user = |line: String| {
            let mut words = line.split(' ').skip(1).map(String::from);
            Some((words.next()?, words.collect()))
        };
        let name = Record::read(config).0.remove("masteruser").filter(|name| !name.is_empty());
        // A password need not be UTF-8.
        let is_password = |pair: &&[Value; 2]| pair[0].as_bytes() == Some(b"masterauth");
        let password = config.items().as_chunks().0.iter().find(is_password);
        let password =
            password.and_then(|pair| pair[1].as_bytes()).filter(|bytes| !bytes.is_empty());
        AccessRules {
            users: list.items().iter().filter_map(text).filter_map(user).collect(),
            login: password
                .map(|bytes| (name.unwrap_or_else(|| "default".into()), hash_rule(bytes))),
        }
    }

    /// Whether this server is known to reject the replication login of `replica`.
    pub fn rejects(&self, replica: &AccessRules) -> bool {
        let accepts = |(name, password): &(String, String)| {
            self.users.get(name).is_some_and(|rules| {
                rules.contains("on") && (rules.contains("nopass") || rules.contains(password))
            })
        };
        !self.users.is_empty() && replica.login.as_ref().is_some_and(|login| !accepts(login))
    }
}

fn hash_rule(password: &[u8]) -> String {
    format!("#{}", base16ct::lower::encode_string(&Sha256::digest(password)))
}
