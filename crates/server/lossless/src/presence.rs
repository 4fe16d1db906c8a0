//! What the running servers of a shard learn of each other through the witnesses.
//!
//! A copy ID in a state file proves nothing if the directory is a snapshot or a clone, and a server
//! cannot tell that from a crash by looking at its files. So every request to a witness carries the
//! sender's [`Presence`]. The witness keeps these in memory, and answers with the [`Attendance`].

use crate::address::Address;
use crate::id::CopyId;
use crate::record::list;
use crate::rule::Rule;
use machine::{ConnId, Instant, Span};
use std::fmt;

/// A process that has sent no request for this long is no longer present.
const LIFETIME: Span = Span::secs(2);
/// The most processes that a witness remembers for one shard.
const MAX_PRESENT: usize = 32;
/// A process sends one request at a time. So one request may be the delayed last one of a process
/// that has exited, but a second shows that it is running.
const PROOF_OF_LIFE: u8 = 2;

/// How much of its shard's history a copy has. The greater of two has more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Position {
    /// The number of the [term of its data](crate::DataTerm), or 0.
    pub(crate) term: u64,
    pub(crate) offset: u64,
}

/// What a process is doing with its copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CopyState {
    /// It is loading its files, or has just done so and is about to become electable.
    Loading,
    /// It is the primary.
    Leading,
    /// It could replace the primary.
    Electable,
    /// Its configuration or its disk keeps it from that.
    Unelectable,
}

const COPY_STATES: [(CopyState, &str); 4] = [
    (CopyState::Loading, "loading"),
    (CopyState::Leading, "leading"),
    (CopyState::Electable, "electable"),
    (CopyState::Unelectable, "unelectable"),
];

/// What a process states about itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Presence {
    /// The server's [name](crate::Identity::name).
    pub(crate) name: String,
    /// Random for each process.
    pub(crate) process: u64,
    pub(crate) copy: CopyId,
    pub(crate) state: CopyState,
    /// The position of its last write.
    pub(crate) position: Position,
    /// It asks for the presence of the others, to compare its copy with theirs.
    pub(crate) compares: bool,
    /// It is a primary with a slow network, and asks to be replaced.
    pub(crate) wants_successor: bool,
}

/// Ends the text of a presence that wants a successor.
const WANTS_SUCCESSOR: &str = "/replace";

impl Presence {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let request = text.strip_suffix(WANTS_SUCCESSOR);
        let parts: Vec<&str> = request.unwrap_or(text).split('/').take(8).collect();
        let [name, process, copy, state, term, offset, compares] = parts[..] else {
            return None;
        };
        let is_node_id = name.len() <= 40 && name.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let is_address = name.len() < 300 && Address::parse(name).is_some();
        Some(Presence {
            name: (is_node_id || is_address).then(|| name.into())?,
            process: u64::from_str_radix(process, 16).ok()?,
            copy: CopyId::parse(copy)?,
            state: COPY_STATES.iter().find(|(_, word)| *word == state)?.0,
            position: Position { term: term.parse().ok()?, offset: offset.parse().ok()? },
            compares: compares == "1",
            wants_successor: request.is_some(),
        })
    }

    /// Whether another process has this one's node ID. A server that is named by its address gets
    /// another name with a copied directory, which [`Origin`](crate::Origin) notices.
    fn is_twin_of(&self, other: &Presence) -> bool {
        self.name == other.name && self.process != other.process && !self.name.contains(':')
    }
}

impl fmt::Display for Presence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Presence { name, process, copy, position: Position { term, offset }, .. } = self;
        let (state, compares) = (COPY_STATES[self.state as usize].1, self.compares);
        write!(f, "{name}/{process:x}/{copy}/{state}/{term}/{offset}/{}", u8::from(compares))?;
        f.write_str(if self.wants_successor { WANTS_SUCCESSOR } else { "" })
    }
}

/// Whether an earlier process has the requester's node ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Twin {
    None,
    /// It may be this server's previous process, whose host has lost power.
    Suspected,
    /// It is running.
    Proven,
}

const TWINS: [(Twin, &str); 3] =
    [(Twin::None, "single"), (Twin::Suspected, "suspected"), (Twin::Proven, "duplicate")];

/// A witness's answer to a presence.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Attendance {
    pub(crate) twin: Twin,
    /// The other processes of the shard, if the requester asks for them. Otherwise only a
    /// primary that wants a successor.
    pub(crate) others: Vec<Presence>,
}

impl Attendance {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (twin, others) = text.split_once(' ')?;
        let others = others.split(',').filter(|entry| *entry != "-");
        Some(Attendance {
            twin: TWINS.iter().find(|(_, word)| *word == twin)?.0,
            others: others.map(Presence::parse).collect::<Option<_>>()?,
        })
    }
}

impl fmt::Display for Attendance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", TWINS[self.twin as usize].1, list(&self.others))
    }
}

/// The processes that are in contact with a witness about one shard, in the order of their arrival.
#[derive(Clone, Debug, Default)]
pub(crate) struct Register(Vec<Entry>);

#[derive(Clone, Debug)]
struct Entry {
    presence: Presence,
    conn: ConnId,
    last_request: Instant,
    /// How many requests an earlier process with its node ID has sent since it arrived.
    twin_requests: u8,
}

impl Register {
    pub(crate) fn attend(&mut self, conn: ConnId, presence: &Presence, now: Instant) -> Attendance {
        self.0.retain(|entry| now.since(entry.last_request) <= LIFETIME);
        let known = self.0.iter().position(|entry| entry.presence.process == presence.process);
        let index = known.unwrap_or(self.0.len());
        let twin_requests = self.0.get(index).map_or(0, |entry| entry.twin_requests);
        let entry = Entry { presence: presence.clone(), conn, last_request: now, twin_requests };
        if known.is_some() {
            self.0[index] = entry;
        } else if index < MAX_PRESENT {
            self.0.push(entry);
        }
        let (earlier, later) = self.0.split_at_mut(index);
        for entry in later.iter_mut().filter(|entry| entry.presence.is_twin_of(presence)) {
            entry.twin_requests = entry.twin_requests.saturating_add(1);
        }
        let has_twin = earlier.iter().any(|entry| entry.presence.is_twin_of(presence));
        let twin = if !has_twin || !Rule::OneProcess.applies() {
            Twin::None
        } else if twin_requests < PROOF_OF_LIFE {
            Twin::Suspected
        } else {
            Twin::Proven
        };
        let all = self.0.iter().map(|entry| &entry.presence);
        let others = all.filter(|other| {
            (presence.compares || other.wants_successor) && other.name != presence.name
        });
        Attendance { twin, others: others.cloned().collect() }
    }

    pub(crate) fn on_closed(&mut self, conn: ConnId) {
        self.0.retain(|entry| entry.conn != conn);
    }
}
