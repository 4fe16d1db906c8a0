//! The function libraries of a self-managing cluster: the clients that wait until the other shards
//! have their change, and what other shards have changed on this one.

use deployment::{LibraryDistribution, LibraryScope, LibraryUpdate, Manager, Report};
use machine::{ConnId, Instant, Out, Span};
use std::collections::{BTreeMap, BTreeSet};
use store::effects::Effects;
use store::functions::{self, Functions};
use wire::reply::{Protocol, Reply};

/// How long a client waits for the other shards. That outlasts the failover of one.
const TIMEOUT: Span = Span::secs(5);
/// See [`deployment::report::Functions::has_settled_libraries`].
const SETTLING_TIME: Span = Span::secs(20);
/// The most names in [`SharedLibraries::delivered`]. Deleted libraries would accumulate there.
const MAX_DELIVERED: usize = 10_000;

/// A change of one library: its new source code, or `None` if it is deleted.
pub(crate) type Differences<'t> = BTreeMap<Vec<u8>, Option<&'t [u8]>>;

/// A client whose FUNCTION command has run on this shard.
struct WaitingClient {
    conn: ConnId,
    reply: Vec<u8>,
    deadline: Instant,
}

#[derive(Default)]
pub(crate) struct SharedLibraries {
    distribution: LibraryDistribution,
    clients: Vec<WaitingClient>,
    /// Why the last update of the present change has failed, if one has.
    last_failure: Option<String>,
    /// The libraries that another shard has changed here, and that no client of this server has
    /// changed since. A cluster client sends its command to every primary, and expects each to
    /// succeed.
    delivered: BTreeSet<Vec<u8>>,
    summary: Summary,
}

/// What the report says about the libraries.
#[derive(Default)]
struct Summary {
    of: functions::Version,
    digest: String,
    changed_at: Instant,
}

/// What has to change so that `own` has exactly these `texts` in this scope.
pub(crate) fn differences<'t>(
    own: &Functions,
    scope: &LibraryScope,
    texts: &'t [Vec<u8>],
) -> Differences<'t> {
    let in_scope = own.iter().filter(|(name, _)| scope.contains(name));
    let mut changes: Differences<'t> = in_scope.map(|(name, _)| (name.to_vec(), None)).collect();
    changes.extend(texts.iter().map(|text| (functions::name(text), Some(&text[..]))));
    changes.retain(|name, text| own.get(name).map(|own| &own[..]) != *text);
    changes
}

/// Changes by the clients of this server.
impl SharedLibraries {
    /// Whether another shard has already given this library the state that a client asks for.
    pub(crate) fn has_delivered(&self, name: &[u8], text: Option<&[u8]>, own: &Functions) -> bool {
        self.delivered.contains(name) && own.get(name).map(|own| &own[..]) == text
    }

    /// A client of this server has changed these libraries, or has repeated their change.
    pub(crate) fn on_command(&mut self, scope: &LibraryScope) {
        self.delivered.retain(|name| !scope.contains(name));
    }

    /// Begins to send that change to the other shards. `nonce` must be random.
    pub(crate) fn distribute(&mut self, scope: LibraryScope, nonce: u64) {
        self.distribution.begin(scope, nonce);
        self.last_failure = None;
    }

    /// Keeps a client's reply until they have it. `len` is the size of the changed libraries.
    pub(crate) fn hold(&mut self, conn: ConnId, reply: Vec<u8>, len: usize, now: Instant) {
        let deadline = now + TIMEOUT + deployment::transfer_time(len);
        self.clients.push(WaitingClient { conn, reply, deadline });
    }

    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.clients.retain(|client| client.conn != conn);
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.distribution.is_pending()
    }

    pub(crate) fn has_clients(&self) -> bool {
        !self.clients.is_empty()
    }

    /// Sends the updates that are due. `own` is this server's report, without its closed slots.
    pub(crate) fn send_updates(
        &mut self,
        manager: &mut Manager,
        own: &Report,
        libraries: &Functions,
        nonce: u64,
        now: Instant,
        out: &mut Out,
    ) {
        for (address, result) in manager.take_library_answers() {
            self.distribution.on_answer(&address, result.is_ok(), now);
            if let Err(why) = result {
                self.last_failure = Some(format!("{address} {why}"));
            }
        }
        let is_peer = |peer: &Report| own.shares_deployment(peer) && peer.node != own.node;
        let peers = Vec::from_iter(manager.reports().filter(|(_, peer)| is_peer(peer)));
        for (address, mut update) in
            self.distribution.due_updates(&own.cluster.slots, &peers, nonce, now)
        {
            if manager.is_link_idle(&address) {
                let in_scope = libraries.iter().filter(|(name, _)| update.scope.contains(name));
                update.texts = in_scope.map(|(_, text)| text.to_vec()).collect();
                self.distribution.on_sent(address.clone(), update.slots.clone());
                manager.send_libraries(&address, update, now, out);
            }
        }
    }

    /// Returns the replies that are due.
    pub(crate) fn take_replies(&mut self, now: Instant) -> Vec<(ConnId, Vec<u8>)> {
        let missing = self.distribution.check_progress();
        if missing.is_empty() {
            return self.clients.drain(..).map(|client| (client.conn, client.reply)).collect();
        }
        let late = self.clients.extract_if(.., |client| client.deadline <= now);
        let why = self.last_failure.as_deref().unwrap_or("No primary answers for them");
        let text = || {
            format!(
                "ERR This shard has the change, but the owners of {} slots have not confirmed it. \
                 {why}. This server keeps sending the change. Repeat the command when all \
                 shards are up, with REPLACE if it loads a library",
                missing.len()
            )
        };
        late.map(|client| (client.conn, error(&text()))).collect()
    }

    /// This server is no longer the primary of a shard. Returns the replies.
    pub(crate) fn abandon(&mut self) -> Vec<(ConnId, Vec<u8>)> {
        self.distribution.abandon();
        let text = "ERR This server has lost its slots, and the change may or may not take \
                    effect. Repeat the command on a primary, with REPLACE if it loads a library";
        self.clients.drain(..).map(|client| (client.conn, error(text))).collect()
    }
}

/// Changes by other shards.
impl SharedLibraries {
    /// Notices a change of the libraries, from whichever source.
    pub(crate) fn observe(&mut self, libraries: &Functions, now: Instant) {
        if !libraries.is(&self.summary.of) {
            let digests: String = libraries.texts().map(script::digest).collect();
            let digest = script::digest(digests.as_bytes());
            self.summary = Summary { of: libraries.version(), digest, changed_at: now };
        }
    }

    pub(crate) fn describe(&self, libraries: &Functions, report: &mut Report, now: Instant) {
        report.functions.library_version = Some(self.distribution.version());
        report.functions.library_count = libraries.len() as u64;
        report.functions.library_digest.clone_from(&self.summary.digest);
        report.functions.has_settled_libraries = self.is_settled(libraries, now);
    }

    fn is_settled(&self, libraries: &Functions, now: Instant) -> bool {
        libraries.is(&self.summary.of)
            && now.since(self.summary.changed_at) >= SETTLING_TIME
            && !self.is_pending()
    }

    /// Sends all libraries to the other shards, as the manager has ordered. `nonce` must be random.
    ///
    /// # Errors
    /// The manager has not seen the present libraries.
    pub(crate) fn share_all(
        &mut self,
        libraries: &Functions,
        nonce: u64,
        now: Instant,
    ) -> Result<(), &'static str> {
        if !self.is_settled(libraries, now) {
            return Err("ERR The function libraries of this server are changing");
        }
        let names = libraries.iter().map(|(name, _)| name.to_vec());
        self.distribute(LibraryScope::Named(names.collect()), nonce);
        Ok(())
    }

    /// Returns the changes that an update makes, or `None` if a later one has been applied.
    pub(crate) fn accept<'t>(
        &mut self,
        update: &'t LibraryUpdate,
        own: &Functions,
    ) -> Option<Differences<'t>> {
        let changes = differences(own, &update.scope, &update.texts);
        if !self.distribution.accept(update.version, !changes.is_empty()) {
            return None;
        }
        if self.delivered.len() >= MAX_DELIVERED {
            self.delivered.clear();
        }
        self.delivered.extend(changes.keys().cloned());
        Some(changes)
    }
}

fn error(text: &str) -> Vec<u8> {
    let mut encoded = Vec::new();
    Reply::new(&mut encoded, Protocol::Resp2).error(text);
    encoded
}

/// Applies the differences, and records the commands that replicate them.
pub(crate) fn apply(changes: Differences<'_>, libraries: &mut Functions, effects: &mut Effects) {
    // A function may move from one library to another, so the deletions come first.
    for name in changes.keys().filter(|name| libraries.remove(name)) {
        effects.command(1, &[b"FUNCTION", b"DELETE", name]);
    }
    for text in changes.into_values().flatten() {
        libraries.put(text);
        effects.command(1, &[b"FUNCTION", b"LOAD", b"REPLACE", text]);
    }
}
