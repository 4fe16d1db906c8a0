//! Replication between the servers, and the failure detector that a cluster or Sentinels provide.
//!
//! A replica copies a part of its primary's log in each iteration. A full resync discards its log,
//! after which it copies from the start.

use super::World;
use super::checker::Violation;
use super::network::{Ack, Message};
use super::server::{Process, Server};
use crate::{CopyId, Identity, Motive, Record, ReplicaProgress};
use machine::{ConnId, Instant};

/// A server's connection to its primary.
pub(super) struct Upstream {
    /// The primary and the connection.
    link: Option<(usize, ConnId)>,
    needs_snapshot: bool,
    /// When the replication stream last ended.
    down_since: Instant,
    /// The primary has answered that it has lost its copy.
    pub(super) is_invited: bool,
    /// The failure detector starts no election before this time.
    quiet_until: Instant,
}

impl Upstream {
    pub(super) fn new(now: Instant) -> Self {
        let (down_since, quiet_until) = (now, now);
        Upstream { link: None, needs_snapshot: false, down_since, is_invited: false, quiet_until }
    }

    pub(super) fn is_streaming(&self) -> bool {
        self.link.is_some() && !self.needs_snapshot
    }

    pub(super) fn close(&mut self, now: Instant) {
        if self.is_streaming() {
            self.down_since = now;
        }
        self.link = None;
    }
}

impl Process {
    pub(super) fn detach(&mut self, replica: usize, identity: &Identity) {
        self.replica_conns[replica] = None;
        self.replicas.retain(|progress| progress.identity != *identity);
    }
}

impl World {
    /// REPLICAOF.
    pub(super) fn follow(&mut self, server: usize, process: &mut Process, primary: usize) {
        self.log(format_args!("server {server} replicates from {primary}"));
        self.servers[server].primary = Some(primary);
        process.protocol.step_down();
        process.upstream.close(self.net.now);
        process.upstream.is_invited = false;
        process.replicas.clear();
        process.replica_conns.fill(None);
    }

    /// Gives the copy a new ID, because its log has changed other than by replication.
    pub(super) fn renew(&mut self, server: usize, process: &mut Process) {
        process.copy.renew(CopyId(self.net.random()));
        process.protocol.step_down();
        process.upstream.close(self.net.now);
        (process.base, process.data_term) = (self.net.random(), None);
        self.log(format_args!("server {server} has the new copy {}", process.copy.id()));
    }

    /// Whether a message from one server would be handled by the other now.
    fn responds(&self, server: usize, other: usize) -> bool {
        self.net.connects([server, other]) && self.servers[other].hung_until <= self.net.now
    }

    /// If a replica's primary is unavailable, points it to another or lets it stand for election.
    pub(super) fn detect_failure(&mut self, server: usize, process: &mut Process) {
        let Some(primary) = self.servers[server].primary else { return };
        let is_leading = |other: &usize| {
            self.servers[*other].tenure().is_some() && self.responds(server, *other)
        };
        if is_leading(&primary) || !self.schedule.has_detector || self.checker.is_disabled {
            return;
        }
        if let Some(successor) = (0..self.servers.len()).find(is_leading) {
            self.follow(server, process, successor);
        } else if process.protocol.electing().is_some() {
            process.upstream.quiet_until = self.net.now + self.net.up_to_ms(1000);
        } else if process.upstream.quiet_until <= self.net.now {
            process.protocol.stand(Motive::PrimaryFailed, self.net.now);
        }
    }

    /// Runs both ends of the server's replication links.
    pub(super) fn replicate(&mut self, server: usize, process: &mut Process) {
        for (replica, other) in self.servers.iter().enumerate() {
            let Some(conn) = process.replica_conns[replica] else { continue };
            let link = other.process.as_ref().and_then(|process| process.upstream.link);
            if link != Some((server, conn)) && self.net.connects([server, replica]) {
                process.detach(replica, &other.identity);
            }
        }
        match self.servers[server].primary {
            Some(primary) if self.responds(server, primary) => {
                self.contact_primary(server, process, primary);
            }
            // A promoted server keeps its link, so only the protocol stops its acknowledgements.
            None if process.protocol.tenure().is_none() => process.upstream.close(self.net.now),
            _ => {}
        }
        if let Some((primary, conn)) = process.upstream.link
            && process.upstream.is_streaming()
            && process.protocol.may_acknowledge()
            && let Some(offset) = self.servers[server].acknowledge(process)
        {
            let ack = Ack { primary, replica: server, conn, offset };
            self.net.send([server, primary], Message::Ack(ack));
        }
    }

    fn contact_primary(&mut self, server: usize, process: &mut Process, primary: usize) {
        let conn = self.servers[primary]
            .process
            .as_ref()
            .and_then(|process| process.replica_conns[server]);
        if process.upstream.link.map(|(_, conn)| conn) != conn {
            process.upstream.close(self.net.now);
        }
        if process.upstream.link.is_none() {
            self.with_process(primary, |world, source| {
                world.handshake(server, process, primary, source);
            });
        } else if process.upstream.needs_snapshot {
            self.discard(server, process);
        } else {
            self.with_process(primary, |world, source| world.stream(server, process, source));
        }
    }

    fn handshake(
        &mut self,
        server: usize,
        process: &mut Process,
        primary: usize,
        source: &mut Process,
    ) {
        let is_primary = self.servers[primary].primary.is_none();
        process.upstream.is_invited = is_primary && !source.protocol.is_listed(source.copy.id());
        if source.protocol.tenure().is_none() {
            return;
        }
        let (conn, identity) = (self.net.new_conn(), self.servers[server].identity.clone());
        let (copy, needs_snapshot) = (process.copy.id(), !source.log.starts_with(&process.log));
        source.detach(server, &identity);
        source.replica_conns[server] = Some(conn);
        source.replicas.push(ReplicaProgress {
            copy,
            process: None,
            identity,
            acknowledged: None,
            needs_snapshot,
            priority: 100,
        });
        process.upstream.link = Some((primary, conn));
        process.upstream.needs_snapshot = needs_snapshot;
    }

    fn stream(&mut self, server: usize, process: &mut Process, source: &Process) {
        let missing = &source.log[process.log.len()..];
        let len = if self.is_slow() { self.net.pick(missing.len() + 1) } else { missing.len() };
        process.log.extend_from_slice(&missing[..len]);
        if process.log.len() as u64 >= source.promoted_at {
            process.data_term = source.data_term;
        }
        if let Some(record) = source.protocol.tenure().map(|tenure| tenure.record())
            && process.protocol.record() != Some(record)
            && process.protocol.learn(record.clone())
        {
            self.renew(server, process);
        }
    }

    /// Accepts a full resync, if the protocol allows it.
    fn discard(&mut self, server: usize, process: &mut Process) {
        let (copy, since) = (process.copy.id(), process.upstream.down_since);
        if process.copy.may_be_listed() && !process.protocol.may_discard(copy, None, since) {
            return;
        }
        // A removal that has reached any witness counts as completed.
        let is_last_copy = |record: &Record| {
            let is_lost = |server: &Server| {
                server.process.as_ref().is_some_and(|process| !record.lists(process.copy.id()))
            };
            record.lists(copy)
                && self.servers.iter().filter(|server| is_lost(server)).count()
                    == self.servers.len() - 1
                && self.checker.agreed_at < since
                && self.newer_witnesses(record).is_empty()
        };
        if self.checker.agreed.as_ref().is_some_and(is_last_copy) {
            self.checker.report(Violation::DiscardedLastCopy);
        }
        process.log.clear();
        self.renew(server, process);
    }

    pub(super) fn handle_ack(&mut self, Ack { primary, replica, conn, offset }: Ack) {
        self.with_process(primary, |world, process| {
            let identity = &world.servers[replica].identity;
            let progress =
                process.replicas.iter_mut().find(|replica| replica.identity == *identity);
            if let (Some(progress), true) = (progress, process.replica_conns[replica] == Some(conn))
            {
                progress.acknowledged = progress.acknowledged.max(Some(offset));
            }
        });
    }
}
