//! `INFO clientstats`: the load that each user and client name causes.
//!
//! A session counts its own work. That is moved to the session's account only when the session
//! changes its account or ends, and for INFO, so a request pays nothing for it.

use crate::statistics::{Field, Statistics};
use machine::Out;
use session::Session;
use std::collections::BTreeMap;
use wire::percent::{self, INFO_SEPARATORS};

/// Some libraries give each connection a name of its own.
const MAX_ACCOUNTS: usize = 256;
const MAX_NAME_LEN: usize = 64;
/// Stands for the names that have found no room. No client can have it, because of the space.
const OTHER_NAMES: &str = "other names";

/// The accounts, and the authenticated connections that belong to them.
#[derive(Default)]
pub(crate) struct Usage {
    accounts: BTreeMap<Owner, Account>,
    /// By client ID.
    connections: BTreeMap<u64, Connection>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Owner {
    user: Vec<u8>,
    name: String,
}

#[derive(Default)]
struct Account {
    connections: u64,
    work: Work,
}

struct Connection {
    owner: Owner,
    /// The owner has another name if this one has found no room.
    name: String,
    /// The session's work that is in an account already.
    counted: Work,
}

#[derive(Clone, Copy, Default)]
struct Work {
    commands: u64,
    ticks: u64,
    input_bytes: u64,
    output_bytes: u64,
}

impl Work {
    fn of(session: &Session, out: &Out) -> Self {
        let activity = session.activity;
        Work {
            commands: activity.commands,
            ticks: activity.ticks,
            input_bytes: activity.input_bytes,
            output_bytes: out.sent(session.conn),
        }
    }

    /// Adds what has been done between two readings. The input that a session has not run yet can
    /// count in the first reading, and not in the second.
    fn add_difference(&mut self, earlier: Work, later: Work) {
        self.commands += later.commands - earlier.commands;
        self.ticks += later.ticks - earlier.ticks;
        self.input_bytes += later.input_bytes.saturating_sub(earlier.input_bytes);
        self.output_bytes += later.output_bytes.saturating_sub(earlier.output_bytes);
    }
}

impl Usage {
    /// Puts a session in the account of its present user and name. Returns whether the session is
    /// a new connection of that user.
    pub(crate) fn assign(&mut self, session: &Session, out: &Out) -> bool {
        let (user, name) = (session.user().name(), &session.label.name);
        let name = &name[..name.floor_char_boundary(MAX_NAME_LEN)];
        let former = self.connections.get(&session.id);
        let is_same_user = former.is_some_and(|own| own.owner.user == user);
        if session.is_authenticated() && is_same_user && former.is_some_and(|own| own.name == name)
        {
            return false;
        }
        self.remove(session, out);
        if !session.is_authenticated() || session.modes.has_left {
            return false;
        }
        let mut owner = Owner { user: user.into(), name: name.into() };
        if !self.accounts.contains_key(&owner) && !self.make_room() {
            owner.name = OTHER_NAMES.into();
        }
        self.accounts.entry(owner.clone()).or_default().connections += 1;
        let connection = Connection { owner, name: name.into(), counted: Work::of(session, out) };
        self.connections.insert(session.id, connection);
        !is_same_user
    }

    /// Drops the least busy account without connections, if there are too many accounts.
    fn make_room(&mut self) -> bool {
        if self.accounts.len() < MAX_ACCOUNTS {
            return true;
        }
        let unused = self.accounts.iter().filter(|(_, account)| account.connections == 0);
        let least_busy = unused.min_by_key(|(_, account)| account.work.ticks);
        let owner = least_busy.map(|(owner, _)| owner.clone());
        owner.is_some_and(|owner| self.accounts.remove(&owner).is_some())
    }

    /// Takes a session out of its account.
    pub(crate) fn remove(&mut self, session: &Session, out: &Out) {
        self.count(session, out);
        let connection = self.connections.remove(&session.id);
        if let Some(account) = connection.and_then(|own| self.accounts.get_mut(&own.owner)) {
            account.connections -= 1;
        }
    }

    /// Brings a session's account up to date.
    pub(crate) fn count(&mut self, session: &Session, out: &Out) {
        if let Some(connection) = self.connections.get_mut(&session.id)
            && let Some(account) = self.accounts.get_mut(&connection.owner)
        {
            let work = Work::of(session, out);
            account.work.add_difference(std::mem::replace(&mut connection.counted, work), work);
        }
    }

    /// The number of a user's connections.
    pub(crate) fn connections_of(&self, user: &[u8]) -> u64 {
        let accounts = self.accounts.iter().filter(|(owner, _)| owner.user == user);
        accounts.map(|(_, account)| account.connections).sum()
    }

    /// CONFIG RESETSTAT, once all sessions have been counted.
    pub(crate) fn reset(&mut self) {
        self.accounts.retain(|_, account| account.connections > 0);
        for account in self.accounts.values_mut() {
            account.work = Work::default();
        }
    }

    /// Writes the section of INFO.
    pub(crate) fn section(&self, statistics: &Statistics, field: &mut Field<'_>) {
        for (number, (owner, Account { connections, work })) in self.accounts.iter().enumerate() {
            let user = percent::encode(&owner.user, INFO_SEPARATORS);
            let name = percent::encode(owner.name.as_bytes(), INFO_SEPARATORS);
            let Work { commands, ticks, input_bytes, output_bytes } = *work;
            let usec = statistics.micros(ticks) as u64;
            let value = format_args!(
                "user={user},name={name},connections={connections},calls={commands},usec={usec},\
                 net_input_bytes={input_bytes},net_output_bytes={output_bytes}"
            );
            field(&format!("clientstat{number}"), &value);
        }
    }
}
