//! ACL, and the effect of changed users on connected clients.

use crate::node::Node;
use crate::request::RequestContext;
use crate::shared_settings::Edit;
use machine::{ConnId, Now, Out};
use session::acl::{FileRequest, FollowUp};
use session::{Awaited, Session};
use wire::command::CommandId;
use wire::reply::Reply;

impl Node {
    /// Runs a subcommand of ACL.
    pub(super) fn acl_command(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let mode = self.mode();
        let server = (&mut self.config.admission, mode);
        // A transaction must complete in one event-loop iteration, so it cannot wait for a file.
        let in_transaction = session.transaction.running.is_some();
        let client = (&*session, self.data.keyspace.databases());
        match self.acl.run((id, args), client, server, cx.now, &mut reply) {
            FollowUp::None => {}
            FollowUp::UsersChanged => self.apply_users(Some(session), cx.out),
            FollowUp::File(FileRequest::Load) if in_transaction => {
                reply.error("ERR ACL LOAD is not possible inside a transaction");
            }
            FollowUp::File(request) if in_transaction => {
                self.acl.files.push(request, None, self.file_ids.next());
                reply.ok();
            }
            FollowUp::File(request) => {
                self.acl.files.push(request, Some(session.conn), self.file_ids.next());
                session.waiting.begin(Awaited::Rewrite);
            }
        }
    }

    /// Continues ACL LOAD and ACL SAVE. Not called while a script has yielded, whose permissions
    /// must not change halfway.
    #[inline]
    pub(crate) fn advance_acl_file(&mut self, now: Now, out: &mut Out) {
        if self.acl.files.is_due() {
            self.run_acl_file(now, out);
        }
    }

    /// The file has the users without the deployment's settings, which then apply again. What ACL
    /// LOAD changes becomes a setting, or a failover would undo the change.
    #[cold]
    fn run_acl_file(&mut self, now: Now, out: &mut Out) {
        let mut acl = self.shared.for_files(self.config.clone()).admission.acl;
        let completion = self.acl.files.advance(&mut acl, out);
        let Some(completion) = completion else { return };
        let is_loaded = completion.has_loaded();
        let is_shared = is_loaded && self.has_deployment_settings() && !self.is_on_its_own();
        let changed =
            if is_shared { self.shared.changed_by_load(&self.config, &acl) } else { Vec::new() };
        if completion.is_ok() {
            self.shared.on_acl_file(&acl, is_loaded);
        }
        if changed.is_empty() {
            completion.reply(&acl, &mut self.sessions, out);
        } else {
            if let Some(session) = completion.conn.and_then(|conn| self.sessions.get_mut(conn)) {
                session.waiting.begin(Awaited::Settings);
                session.waiting.end(Awaited::Rewrite);
            }
            self.member.change_settings(completion.conn, Edit::Share(changed));
        }
        if is_loaded {
            self.config.admission.acl = acl;
            self.apply_settings(now, out);
            self.apply_users(None, out);
        }
    }

    /// Closes the connection of a client whose user has changed.
    pub(crate) fn disconnect_user(&mut self, conn: ConnId, out: &mut Out) {
        // A client that has made the change gets its reply first.
        if let Some(session) =
            self.sessions.get_mut(conn).filter(|_| self.member.has_changed_settings(conn))
        {
            session.closing = true;
            return;
        }
        // Its waiting request must not run before the connection has closed.
        self.pause.forget(conn);
        self.blocking.forget(conn);
        self.member.drop_requests(conn);
        self.sessions.disconnect(conn, out);
    }

    /// Applies changed users to all clients, including the calling one, and to the proxy port.
    pub(crate) fn apply_users(&mut self, own: Option<&mut Session>, out: &mut Out) {
        for conn in self.config.admission.acl.update_sessions(&mut self.sessions, own) {
            self.disconnect_user(conn, out);
        }
        if let Some(clustering) = &self.clustering {
            clustering.send_proxy_settings(&self.config, out);
        }
    }
}
