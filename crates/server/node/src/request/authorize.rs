//! Checks the requests of users with ACL restrictions, and logs denials.

use super::admit::CommandRejection;
use crate::clients::{client_stats, kind};
use crate::node::Node;
use machine::{Now, Out};
use session::acl::{Context, Databases, Denial, Reason, Violation};
use session::{Session, gate};
use wire::command::Command;

impl Node {
    /// Checks a request against the permissions of the session's user.
    #[inline]
    pub(super) fn check_user(
        &self,
        spec: &Command,
        args: &[&[u8]],
        session: &Session,
    ) -> Result<(), Denial> {
        session.user().check(spec, args, self.databases_of(session))
    }

    #[inline]
    pub(crate) fn databases_of(&self, session: &Session) -> Databases {
        Databases::of(session, self.data.keyspace.databases())
    }

    /// Returns the error for a request that the client's user may not send.
    #[cold]
    pub(super) fn deny(
        &mut self,
        denial: Denial,
        spec: &Command,
        args: &[&[u8]],
        session: &mut Session,
        now: Now,
        out: &Out,
    ) -> CommandRejection {
        // These errors take precedence.
        let earlier = gate::PROTECTED | gate::AUTH | gate::SINGLE;
        let demands = self.specs[spec.id as usize].demands & earlier;
        if let Err(rejection) = self.check_gates(spec, session, demands) {
            return rejection;
        }
        session.activity.last = Some(spec.id);
        let violation = Violation::of_request(denial, spec, args, session, Context::of(session));
        self.log_violation(violation, session, now, out);
        CommandRejection::Error(format!("NOPERM {}", denial.message(session.user(), spec)))
    }

    /// Checks a command that EXEC or a script is about to run.
    #[inline]
    pub(super) fn authorize_nested(
        &mut self,
        spec: &Command,
        args: &[&[u8]],
        session: &Session,
        context: Context,
        now: Now,
        out: &Out,
    ) -> Result<(), Denial> {
        // The transaction has authenticated as another user.
        if self.doubts(session, now) && self.refuses_unverified(session, spec, args) {
            return Err(Denial { reason: Reason::Command, index: 0 });
        }
        if !session.is_restricted() {
            return Ok(());
        }
        self.check_user(spec, args, session).inspect_err(|denial| {
            let violation = Violation::of_request(*denial, spec, args, session, context);
            self.log_violation(violation, session, now, out);
        })
    }

    /// Adds an entry to ACL LOG.
    #[cold]
    pub(super) fn log_violation(
        &mut self,
        violation: Violation,
        session: &Session,
        now: Now,
        out: &Out,
    ) {
        let stats = client_stats(session, kind(session, &self.replica_links), out);
        self.acl.log.record(violation, session, &stats, &self.config.admission.acl, now);
    }
}
