//! CLUSTER commands that the control plane works on, and the clients that wait for them.

use super::Clustering;
use cluster::mail::{Held, ToCluster};
use front::{Awaited, Session, Sessions};
use machine::{ConnId, Out};

/// A client's command.
pub(super) struct Asked {
    number: u64,
    conn: ConnId,
    /// The answer, while one to an earlier command of the client is still to come.
    reply: Option<Vec<u8>>,
}

/// The words after CLUSTER, and what the control plane has to know of our data for them.
pub(crate) type Command = (Vec<Vec<u8>>, Held);

impl Clustering {
    /// The number of the next command.
    pub(crate) fn next_number(&self) -> u64 {
        self.numbers + 1
    }

    /// Hands a changing command to the control plane; the client waits.
    pub(crate) fn ask(&mut self, (words, held): Command, session: &mut Session, out: &mut Out) {
        let number = self.wait(session);
        self.tell(ToCluster::Command { number, words, held }, out);
    }

    /// All commands of a transaction, as one.
    pub(crate) fn ask_all(&mut self, commands: Vec<Command>, session: &mut Session, out: &mut Out) {
        let number = self.wait(session);
        self.tell(ToCluster::Transaction { number, commands }, out);
    }

    /// The client's command is done, and answered with OK once the picture shows it.
    pub(crate) fn await_picture(&mut self, session: &mut Session, out: &mut Out) {
        let number = self.wait(session);
        self.tell(ToCluster::Fence { number }, out);
    }

    /// Has nodes.conf written, without a client that waits for it.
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

    /// The control plane has answered.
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
        // A client that has several under way is answered when all are done, and goes on.
        if asked.iter().any(|one| one.conn == conn && one.reply.is_none()) {
            return;
        }
        let own = asked.extract_if(.., |one| one.conn == conn);
        let replies: Vec<u8> = own.filter_map(|one| one.reply).flatten().collect();
        sessions.answer_late(conn, Awaited::Cluster, &replies, out);
    }

    /// A client is gone: nobody waits for the answer any more.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.asked.retain(|asked| asked.conn != conn);
        self.writers.retain(|writer| *writer != conn);
    }
}
