//! Forwards CLUSTER commands to the control plane and tracks the clients that wait for them.

use super::ClusterState;
use cluster::message::{DataPlaneState, ToCluster};
use machine::{ConnId, Out};
use session::{Awaited, Session, Sessions};

/// A client's CLUSTER command that the control plane is processing.
pub(super) struct PendingCommand {
    number: u64,
    conn: ConnId,
    /// The reply, buffered until the client's other pending commands have theirs.
    reply: Option<Vec<u8>>,
}

/// The arguments after CLUSTER, and the facts about the keyspace that the control plane needs.
pub(crate) type ClusterCommand = (Vec<Vec<u8>>, DataPlaneState);

impl ClusterState {
    /// The number of the next command.
    pub(crate) fn next_number(&self) -> u64 {
        self.numbers + 1
    }

    /// Sends a state-changing command to the control plane and blocks the client.
    pub(crate) fn submit_command(
        &mut self,
        (words, held): ClusterCommand,
        session: &mut Session,
        out: &mut Out,
    ) {
        let number = self.wait(session);
        self.send_to_control_plane(ToCluster::Command { number, words, held }, out);
    }

    /// Sends all commands of a transaction as one request.
    pub(crate) fn submit_transaction(
        &mut self,
        commands: Vec<ClusterCommand>,
        session: &mut Session,
        out: &mut Out,
    ) {
        let number = self.wait(session);
        self.send_to_control_plane(ToCluster::Transaction { number, commands }, out);
    }

    /// Delays the `+OK` of a finished command until the topology reflects it.
    pub(crate) fn await_topology(&mut self, session: &mut Session, out: &mut Out) {
        let number = self.wait(session);
        self.send_to_control_plane(ToCluster::Fence { number }, out);
    }

    /// Requests a save of nodes.conf that no client waits for.
    pub(crate) fn save_config(&self, out: &mut Out) {
        self.submit_unawaited(b"SAVECONFIG", out);
    }

    /// Requests a config epoch above all others, in the same way.
    pub(crate) fn bump_epoch(&self, out: &mut Out) {
        self.submit_unawaited(b"BUMPEPOCH", out);
    }

    /// Whether the control plane is processing a client's command.
    pub(crate) fn has_pending_commands(&self) -> bool {
        !self.pending_commands.is_empty()
    }

    fn submit_unawaited(&self, subcommand: &[u8], out: &mut Out) {
        let (words, held) = (vec![subcommand.to_vec()], DataPlaneState::default());
        self.send_to_control_plane(ToCluster::Command { number: 0, words, held }, out);
    }

    fn wait(&mut self, session: &mut Session) -> u64 {
        self.numbers += 1;
        self.pending_commands.push(PendingCommand {
            number: self.numbers,
            conn: session.conn,
            reply: None,
        });
        session.waiting.begin(Awaited::Cluster);
        self.numbers
    }

    /// Handles a reply from the control plane.
    pub(crate) fn on_reply(
        &mut self,
        number: u64,
        reply: &[u8],
        sessions: &mut Sessions,
        out: &mut Out,
    ) {
        self.forget_note(number);
        let asked = &mut self.pending_commands;
        let Some(pending) = asked.iter_mut().find(|asked| asked.number == number) else { return };
        pending.reply = Some(reply.to_vec());
        let conn = pending.conn;
        // A client with several pending commands resumes when all of them are done.
        if asked.iter().any(|one| one.conn == conn && one.reply.is_none()) {
            return;
        }
        let own = asked.extract_if(.., |one| one.conn == conn);
        let replies: Vec<u8> = own.filter_map(|one| one.reply).flatten().collect();
        sessions.reply_deferred(conn, Awaited::Cluster, &replies, out);
    }

    /// Removes a closed connection.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.pending_commands.retain(|asked| asked.conn != conn);
        self.writers.retain(|writer| *writer != conn);
    }
}
