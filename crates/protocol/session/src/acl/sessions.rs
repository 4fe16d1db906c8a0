//! Applies changes of users to the clients that are connected.

use super::selector::Selector;
use super::user::User;
use super::{Acl, Databases};
use crate::pubsub::Topic;
use crate::session::{Session, Sessions};
use machine::ConnId;
use std::sync::Arc;
use wire::command::{self, CommandId};

impl Acl {
    /// Gives every session the current version of its user. Returns the connections that the
    /// caller must close: their user is deleted, or may no longer receive what they subscribed to.
    /// `own` is the session that is taken out; it closes after its reply.
    pub fn update_sessions(
        &self,
        sessions: &mut Sessions,
        own: Option<&mut Session>,
    ) -> Vec<ConnId> {
        if let Some(own) = own {
            own.closing |= !self.update_session(own);
        }
        let revoked = |session: &mut Session| {
            (!self.update_session(session) && !session.closing).then_some(session.conn)
        };
        sessions.iter_mut().filter_map(revoked).collect()
    }

    /// Returns whether the client may stay connected.
    pub(super) fn update_session(&self, session: &mut Session) -> bool {
        let Some(user) = self.user(session.user.name()) else {
            // The rest of a running transaction must be denied.
            session.set_user(Arc::new(User::disabled(session.user.name(), Selector::new(false))));
            return false;
        };
        if Arc::ptr_eq(user, &session.user) {
            return true;
        }
        session.set_user(Arc::clone(user));
        let (monitor, databases) = (command::get(CommandId::Monitor), Databases::of(session, 1));
        let may_monitor = || user.check(monitor, &[b"monitor"], databases).is_ok();
        let mut names = session.push.subscribed.iter().flat_map(|subscribed| subscribed.iter());
        names.all(|(topic, name)| user.may_subscribe(name, topic == Topic::Pattern))
            && (!session.modes.monitor || may_monitor())
    }
}
