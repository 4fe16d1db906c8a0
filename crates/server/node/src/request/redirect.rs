//! CLIENT CAPA redirect: a replica outside a cluster answers data commands with `-REDIRECT`.

use super::admit::CommandRejection;
use crate::node::Node;
use machine::Out;
use replication::Target;
use session::{Session, gate};
use wire::command::{Command, CommandId, flag};

impl Node {
    /// The primary to redirect clients to, if this node is a replica outside a cluster.
    pub(crate) fn redirect_target(&self) -> Option<&Target> {
        // During a failover the target may still refuse, and writes wait for the outcome.
        let is_settled = !self.pause.hides_role() && !self.role.is_copying();
        self.primary_link.target().filter(|_| self.clustering.is_none() && is_settled)
    }

    /// Redirects a write, and a read unless the client has sent READONLY.
    #[cold]
    pub(super) fn check_redirect(
        &self,
        spec: &Command,
        args: &[&[u8]],
        session: &Session,
        demands: u32,
    ) -> Result<(), CommandRejection> {
        let Some(target) = self.redirect_target() else { return Ok(()) };
        self.check_gates(spec, session, demands & (gate::PROTECTED | gate::AUTH | gate::SINGLE))?;
        let is_read = |spec: &Command| spec.flags.has(flag::READONLY);
        let reads = match &session.transaction.queue {
            Some(queue) if spec.id == CommandId::Exec => {
                (0..queue.requests.len()).any(|index| is_read(queue.requests.get(index).0))
            }
            _ => is_read(spec),
        };
        let writes = (demands | self.demands_in_queue(spec, args)) & gate::WRITE != 0;
        if writes || reads && !session.modes.readonly {
            Err(CommandRejection::Redirect(redirect(target)))
        } else {
            Ok(())
        }
    }

    /// Sends the blocked clients that can be redirected to this node's new primary.
    pub(crate) fn redirect_waiters(&mut self, target: &Target, out: &mut Out) {
        let can_follow =
            |conn: &_| self.sessions.get(*conn).is_some_and(|session| session.modes.redirect);
        let waiters = self.blocking.waiters().map(|(conn, _)| conn).filter(can_follow);
        let error = format!("-{}\r\n", redirect(target));
        for conn in waiters.filter(|_| self.clustering.is_none()).collect::<Vec<_>>() {
            let answering = (&mut self.sessions, &mut self.statistics);
            self.blocking.unblock(conn, Some(error.as_bytes()), answering, out);
        }
    }
}

fn redirect(Target { host, port }: &Target) -> String {
    format!("REDIRECT {}:{port}", wire::words::one_line(host))
}
