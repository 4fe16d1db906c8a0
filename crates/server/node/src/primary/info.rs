//! Reports replicas in INFO and ROLE, and finds them by address.

use super::ReplicaLinks;
use authority::capacity::MemoryUse;
use authority::restart::Relation;
use machine::{ConnId, Instant};
use replication::{Claim, Handshake, Replica, ReplicaState, Target};
use session::{Session, Sessions};
use std::fmt::Write;
use wire::reply::Reply;

impl ReplicaLinks {
    /// `sync_full`, `sync_partial_ok` and `sync_partial_err`.
    pub(crate) fn counts(&self) -> [u64; 3] {
        self.counts
    }

    /// Resets the counters for CONFIG RESETSTAT.
    pub(crate) fn reset_counts(&mut self) {
        self.counts = [0; 3];
    }

    /// Returns the number of replicas within `min-replicas-max-lag`.
    pub(crate) fn good(&self) -> usize {
        self.good
    }

    /// Returns a replica's announced address, or else its peer address.
    pub(crate) fn host(&self, conn: ConnId, sessions: &Sessions) -> String {
        self.replicas.get(conn).map(|replica| host_of(conn, replica, sessions)).unwrap_or_default()
    }

    /// Returns the `slaveN` lines of INFO.
    pub(crate) fn info_lines(&self, sessions: &Sessions, now: Instant) -> String {
        let mut text = String::new();
        for (number, (conn, replica)) in self.replicas.iter().enumerate() {
            let host = host_of(conn, replica, sessions);
            let host = wire::words::one_line(&host);
            let online = replica.stage == ReplicaState::Online;
            let lag = now.since(replica.last_seen).as_millis() / 1000 * u64::from(online);
            // Writing to a String cannot fail.
            let _ = write!(
                text,
                "slave{number}:ip={host},port={},state={},offset={},lag={lag}\r\n",
                replica.handshake.port,
                replica.stage.name(),
                replica.acked
            );
        }
        text
    }

    /// Writes the replica list of the ROLE reply.
    pub(crate) fn reply_role(&self, sessions: &Sessions, reply: &mut Reply<'_>) {
        let online = |(_, replica): &(_, &Replica)| replica.stage == ReplicaState::Online;
        let replicas: Vec<_> = self.replicas.iter().filter(online).collect();
        reply.array(replicas.len());
        for (conn, replica) in replicas {
            reply.array(3);
            reply.bulk(host_of(conn, replica, sessions).as_bytes());
            reply.bulk(replica.handshake.port.to_string().as_bytes());
            reply.bulk(replica.acked.to_string().as_bytes());
        }
    }

    /// Returns the replica with this address and whether it is online.
    pub(crate) fn find(
        &self,
        host: &str,
        port: i64,
        sessions: &Sessions,
    ) -> Option<(Target, bool)> {
        let (_, replica) = self.replicas.iter().find(|(conn, replica)| {
            i64::from(replica.handshake.port) == port && host_of(*conn, replica, sessions) == host
        })?;
        let target = Target { host: host.into(), port: replica.handshake.port };
        Some((target, replica.stage == ReplicaState::Online))
    }

    /// Returns a replica that has acknowledged offset `end`; only `wanted`, if that is given.
    /// Otherwise one with too little memory is returned only if all are like that.
    pub(crate) fn find_caught_up(
        &self,
        end: u64,
        wanted: Option<&Target>,
        memory: MemoryUse,
        sessions: &Sessions,
    ) -> Option<Target> {
        let has_room = |replica: &Replica| {
            replica.stage == ReplicaState::Online && !memory.is_too_much_for(replica.max_memory)
        };
        let needs_room = wanted.is_none() && self.replicas.iter().any(|(_, other)| has_room(other));
        let mut candidates =
            self.replicas.iter().filter(|(_, other)| !needs_room || has_room(other));
        candidates.find_map(|(conn, replica)| {
            let host = host_of(conn, replica, sessions);
            let target = Target { host, port: replica.handshake.port };
            let whole = replica.stage == ReplicaState::Online && replica.acked == end;
            (whole && wanted.is_none_or(|wanted| *wanted == target)).then_some(target)
        })
    }

    /// Returns the address and handshake of a Holdfast replica whose PSYNC is not yet accepted.
    pub(crate) fn handshake(&self, session: &Session) -> Option<(Target, &Handshake)> {
        let introduced =
            |replica: &&Replica| replica.holdfast && replica.stage == ReplicaState::Handshake;
        let says = &self.replicas.get(session.conn).filter(introduced)?.handshake;
        let host = says.ip.clone().unwrap_or_else(|| without_port(&session.remote()));
        Some((Target { host, port: says.port }, says))
    }

    /// The replicas that could supply lost writes after a crash.
    pub(crate) fn recovery_sources(&self, sessions: &Sessions) -> Vec<Target> {
        let accepts = |claim: Claim| claim.holding.relation == Relation::Accepting;
        let source =
            |replica: &Replica| replica.holdfast && !replica.handshake.claim.is_some_and(accepts);
        let replicas = self.replicas.iter().filter(|(_, replica)| source(replica));
        replicas
            .map(|(conn, replica)| Target {
                host: host_of(conn, replica, sessions),
                port: replica.handshake.port,
            })
            // A session is not in the table while its own command runs.
            .filter(|replica| !replica.host.is_empty())
            .collect()
    }
}

/// Returns a replica's announced address, or else its peer address.
fn host_of(conn: ConnId, replica: &Replica, sessions: &Sessions) -> String {
    if let Some(ip) = &replica.handshake.ip {
        return ip.clone();
    }
    without_port(&sessions.get(conn).map(Session::remote).unwrap_or_default())
}

impl ReplicaLinks {
    /// Logs the end of a session, if it was a replica's.
    pub(crate) fn log_loss(&self, session: &Session, out: &mut machine::Out) {
        let replica = self.replicas.get(session.conn);
        if let Some(replica) = replica.filter(|replica| replica.stage != ReplicaState::Handshake) {
            let host =
                replica.handshake.ip.clone().unwrap_or_else(|| without_port(&session.remote()));
            let port = replica.handshake.port;
            let text = format_args!("Connection with replica {host}:{port} lost.");
            out.log(machine::Level::Notice, text);
        }
    }
}

fn without_port(remote: &str) -> String {
    let host = remote.rsplit_once(':').map_or(remote, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']').to_string()
}
