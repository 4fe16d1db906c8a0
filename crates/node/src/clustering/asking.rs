//! Forwards CLUSTER commands to the control plane and tracks the clients that wait for them.

use super::Clustering;
use cluster::mail::{Held, ToCluster};
use front::{Awaited, Session, Sessions};
use machine::{ConnId, Out};

/// A client's CLUSTER command that the control plane is processing.
pub(super) struct Asked {
    number: u64,
    conn: ConnId,
    /// The reply, buffered until the client's other pending commands have theirs.
    reply: Option<Vec<u8>>,
}

/// The arguments after CLUSTER, and the facts about the keyspace that the control plane needs.
pub(crate) type Command = (Vec<Vec<u8>>, Held);

impl Clustering {
    /// The number of the next command.
    pub(crate) fn next_number(&self) -> u64 {
        self.numbers + 1
    }

    /// Sends a state-changing command to the control plane and blocks the client.
    pub(crate) fn ask(&mut self, (words, held): Command, session: &mut Session, out: &mut Out) {
        let number = self.wait(session);
        self.tell(ToCluster::Command { number, words, held }, out);
    }

    /// Sends all commands of a transaction as one request.
    pub(crate) fn ask_all(&mut self, commands: Vec<Command>, session: &mut Session, out: &mut Out) {
        let number = self.wait(session);
        self.tell(ToCluster::Transaction { number, commands }, out);
    }

    /// Delays the `+OK` of a finished command until the topology reflects it.
    pub(crate) fn await_picture(&mut self, session: &mut Session, out: &mut Out) {
        let number = self.wait(session);
        self.tell(ToCluster::Fence { number }, out);
    }

    /// Requests a save of nodes.conf that no client waits for.
    pub(crate) fn save_config(&self, out: &mut Out) {
        let (words, held) = (vec![b"SAVECONFIG".to_vec()], Held::default());
        self.tell(ToCluster::Command { number: 0, words, held }, out);
    }

    fn wait(&mut self, session: &mut Session) -> u64 {
        self.numbers += 1;
        self.asked.push(Asked { number: self.numbers, conn: session.conn, reply: None });
        session.waiting.begin(Awaited::Cluster);
        self.numbers
    }

    /// Handles a reply from the control plane.
    pub(crate) fn answer(
        &mut self,
        number: u64,
        reply: &[u8],
        sessions: &mut Sessions,
        out: &mut Out,
    ) {
        self.forget_note(number);
        let asked = &mut self.asked;
        let Some(asker) = asked.iter_mut().find(|asked| asked.number == number) else { return };
        asker.reply = Some(reply.to_vec());
        let conn = asker.conn;
        // A client with several pending commands resumes when all of them are done.
        if asked.iter().any(|one| one.conn == conn && one.reply.is_none()) {
            return;
        }
        let own = asked.extract_if(.., |one| one.conn == conn);
        let replies: Vec<u8> = own.filter_map(|one| one.reply).flatten().collect();
        sessions.answer_late(conn, Awaited::Cluster, &replies, out);
    }

    /// Removes a closed connection.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.asked.retain(|asked| asked.conn != conn);
        self.writers.retain(|writer| *writer != conn);
    }
}
