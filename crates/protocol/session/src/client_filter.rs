//! The filters of CLIENT LIST and CLIENT KILL: those of Redis and of Valkey.

use crate::acl::{Acl, DEFAULT_USER};
use crate::client::{ClientStats, ClientType, SYNTAX, write_flags};
use crate::session::{Session, Side};
use machine::{Instant, Peer};
use std::collections::BTreeSet;
use std::mem::discriminant;
use wire::number::parse_i64;

/// The letters that FLAGS accepts. No Holdfast client has some of them.
const FLAGS: &[u8] = b"OSMPxbtRBdcuAUreTIiEN";
const BAD_ID: &str = "ERR client-id should be greater than 0";

/// The filter of CLIENT LIST or CLIENT KILL. A client must meet all its conditions.
#[derive(Clone, Default, Debug)]
pub struct ClientFilter {
    /// ID, in the order given.
    pub ids: Option<Vec<u64>>,
    /// Whether the caller itself can match (SKIPME no).
    pub includes_caller: bool,
    /// Each condition, and whether it must hold: false after `NOT-`.
    conditions: Vec<(Condition, bool)>,
    /// The port of ADDR.
    port: Option<u16>,
}

#[derive(Clone, Debug)]
enum Condition {
    Id(BTreeSet<u64>),
    Type(ClientType),
    Addr(String),
    LocalAddr(String),
    Ip(String),
    User(Vec<u8>),
    /// MAXAGE and IDLE: at least this many seconds.
    Age(u64),
    Idle(u64),
    Flags(Vec<u8>),
    /// Whether `r` (redirect) is required.
    Capa(bool),
    Name(String),
    LibraryName(String),
    LibraryVersion(String),
    Db(u32),
}

impl ClientFilter {
    /// The filter that matches only the client with this ID.
    pub fn of_id(id: u64) -> Self {
        let conditions = vec![(Condition::Id([id].into()), true)];
        ClientFilter { ids: Some(vec![id]), includes_caller: true, conditions, port: None }
    }

    /// Parses the arguments of CLIENT LIST.
    ///
    /// # Errors
    /// The error reply for invalid arguments.
    pub fn parse_list(words: &[&[u8]], databases: u32, acl: &Acl) -> Result<Self, String> {
        ClientFilter::parse(words, databases, acl, true)
    }

    /// Parses the arguments of CLIENT KILL: one address, or options.
    ///
    /// # Errors
    /// The error reply for invalid arguments.
    pub fn parse_kill(words: &[&[u8]], databases: u32, acl: &Acl) -> Result<Self, String> {
        match words {
            [address] => ClientFilter::parse(&[b"addr", address], databases, acl, true),
            _ => ClientFilter::parse(words, databases, acl, false),
        }
    }

    fn parse(mut words: &[&[u8]], databases: u32, acl: &Acl, lists: bool) -> Result<Self, String> {
        let mut filter = ClientFilter { includes_caller: lists, ..ClientFilter::default() };
        let mut ids: [Vec<u64>; 2] = Default::default();
        while let [option, value, rest @ ..] = words {
            let option = option.to_ascii_lowercase();
            let (name, wanted) =
                option.strip_prefix(b"not-").map_or((&*option, true), |name| (name, false));
            if name == b"id" {
                let given = parse_ids(&words[1..], lists && wanted)?;
                words = &words[1 + given.len()..];
                ids[usize::from(wanted)].extend(given);
                continue;
            }
            match (&*option, value.to_ascii_lowercase().as_slice()) {
                (b"skipme", b"yes") => filter.includes_caller = false,
                (b"skipme", b"no") => filter.includes_caller = true,
                _ => filter.require(Condition::parse(name, wanted, value, databases, acl)?, wanted),
            }
            words = rest;
        }
        for (ids, wanted) in ids.into_iter().zip([false, true]).filter(|(ids, _)| !ids.is_empty()) {
            filter.require(Condition::Id(ids.iter().copied().collect()), wanted);
            filter.ids = wanted.then_some(ids);
        }
        if words.is_empty() { Ok(filter) } else { Err(SYNTAX.into()) }
    }

    /// Adds a condition. A repeated option replaces the earlier one.
    fn require(&mut self, condition: Condition, wanted: bool) {
        if let (Condition::Addr(address), true) = (&condition, wanted) {
            self.port = address.rsplit(':').next().and_then(|port| port.parse().ok());
        }
        let option = (discriminant(&condition), wanted);
        self.conditions.retain(|(other, wanted)| (discriminant(other), *wanted) != option);
        self.conditions.push((condition, wanted));
    }

    /// A quick test that most sessions fail if the filter has an address.
    #[inline]
    pub fn may_match(&self, session: &Session) -> bool {
        let Peer::Tcp { remote, .. } = &session.peer else { return true };
        self.port.is_none_or(|port| port == remote.port())
    }

    /// Whether a session matches.
    pub fn matches(&self, session: &Session, stats: &ClientStats, now: Instant) -> bool {
        self.conditions
            .iter()
            .all(|(condition, wanted)| condition.holds(session, stats, now) == *wanted)
    }

    /// Whether a replica's link to the primary at `address` matches. The link has no session, so
    /// only its type, flag or address can select it.
    pub fn matches_primary_link(&self, address: &str) -> bool {
        let holds = |condition: &Condition| match condition {
            Condition::Type(kind) => Some(*kind == ClientType::Primary),
            Condition::Flags(flags) => Some(flags == b"M"),
            Condition::Addr(addr) => Some(addr == address),
            _ => None,
        };
        let is_met = |(condition, wanted): &(Condition, bool)| {
            let is_default = matches!(condition, Condition::User(name) if name == DEFAULT_USER);
            holds(condition).unwrap_or(is_default) == *wanted
        };
        self.conditions.iter().any(|(condition, _)| holds(condition).is_some())
            && self.conditions.iter().all(is_met)
    }
}

/// Parses the IDs that `words` begins with. As in Redis, CLIENT LIST ID accepts any integer.
fn parse_ids(words: &[&[u8]], any: bool) -> Result<Vec<u64>, &'static str> {
    let ids: Vec<i64> = words.iter().map_while(|word| parse_i64(word)).collect();
    if any && ids.is_empty() {
        return Err("ERR Invalid client ID");
    }
    if !any && (ids.is_empty() || ids.iter().any(|id| *id < 1)) {
        return Err(BAD_ID);
    }
    Ok(ids.into_iter().map(|id| id as u64).collect())
}

impl Condition {
    /// Parses an option, whose name is in lower case and without `not-`.
    fn parse(
        name: &[u8],
        wanted: bool,
        value: &[u8],
        databases: u32,
        acl: &Acl,
    ) -> Result<Self, String> {
        let text = String::from_utf8_lossy(value).into_owned();
        let seconds = |name: &str| match parse_i64(value) {
            Some(seconds @ 1..) => Ok(seconds as u64),
            Some(_) => Err(format!("ERR {name} should be greater than 0")),
            None => Err(format!("ERR {name} is not an integer or out of range")),
        };
        let letters = |name: &str, known: &[u8]| {
            let option =
                if wanted { "provided".into() } else { format!("NOT-{}", name.to_uppercase()) };
            if value.iter().all(|letter| known.contains(letter)) {
                Ok(value.to_vec())
            } else {
                Err(format!("ERR Unknown {name} found in the {option} filter: {text}"))
            }
        };
        Ok(match name {
            b"type" => match ClientType::by_name(value) {
                Some(kind) => Condition::Type(kind),
                None => return Err(format!("ERR Unknown client type '{text}'")),
            },
            b"addr" => Condition::Addr(text),
            b"laddr" => Condition::LocalAddr(text),
            b"ip" => Condition::Ip(text),
            b"user" if acl.user(value).is_some() => Condition::User(value.into()),
            b"user" => return Err(format!("ERR No such user '{text}'")),
            b"maxage" if wanted => Condition::Age(seconds("maxage")?),
            b"idle" if wanted => Condition::Idle(seconds("idle")?),
            b"flags" => Condition::Flags(letters("flags", FLAGS)?),
            b"capa" => Condition::Capa(!letters("capa", b"r")?.is_empty()),
            b"name" => Condition::Name(text),
            b"lib-name" => Condition::LibraryName(text),
            b"lib-ver" => Condition::LibraryVersion(text),
            b"db" => {
                Condition::Db(parse_db(if wanted { "DB" } else { "NOT-DB" }, value, databases)?)
            }
            _ => return Err(SYNTAX.into()),
        })
    }

    fn holds(&self, session: &Session, stats: &ClientStats, now: Instant) -> bool {
        let seconds = |since| now.since(since).as_millis() / 1000;
        // A name that is not set matches nothing, not even the empty string.
        let is = |own: &str, name: &str| !own.is_empty() && own == name;
        match self {
            Condition::Id(ids) => ids.contains(&session.id),
            Condition::Type(kind) => stats.kind == *kind,
            Condition::Addr(addr) => session.is_at(Side::Remote, addr),
            Condition::LocalAddr(addr) => session.is_at(Side::Local, addr),
            Condition::Ip(ip) => {
                matches!(&session.peer, Peer::Tcp { remote, .. } if ip.parse() == Ok(remote.ip()))
            }
            Condition::User(name) => session.user.name() == name,
            Condition::Age(least) => seconds(session.activity.since) >= *least,
            Condition::Idle(least) => seconds(session.activity.active) >= *least,
            Condition::Flags(flags) => {
                let mut own = Vec::new();
                write_flags(session, stats, &mut own);
                flags.iter().all(|flag| own.contains(flag))
            }
            Condition::Capa(redirect) => !redirect || session.modes.redirect,
            Condition::Name(name) => is(&session.label.name, name),
            Condition::LibraryName(name) => is(&session.label.library[0], name),
            Condition::LibraryVersion(version) => is(&session.label.library[1], version),
            Condition::Db(db) => session.db == *db,
        }
    }
}

fn parse_db(option: &str, value: &[u8], databases: u32) -> Result<u32, String> {
    let db = parse_i64(value).and_then(|db| i32::try_from(db).ok());
    let db = db.ok_or_else(|| format!("ERR {option} is not an integer or out of range"))?;
    let db = u32::try_from(db).ok().filter(|db| *db < databases);
    db.ok_or_else(|| format!("ERR {option} number should be between 0 and {}", databases - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_link_to_the_primary_is_selected_only_by_what_it_has() {
        let selects = |line: &str| {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            ClientFilter::parse_kill(&words, 16, &Acl::default())
                .expect(line)
                .matches_primary_link("h:1")
        };
        for line in ["h:1", "TYPE primary", "FLAGS M", "NOT-TYPE normal", "ADDR h:1 USER default"] {
            assert!(selects(line), "{line}");
        }
        for line in ["h:2", "TYPE normal", "TYPE master ID 1", "NOT-ID 1", "TYPE master MAXAGE 1"] {
            assert!(!selects(line), "{line}");
        }
    }
}
