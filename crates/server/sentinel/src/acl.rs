//! A Sentinel's own ACL users, and warnings about permissions that it lacks elsewhere.

use crate::clients::{RequestContext, metrics};
use crate::link::Owner;
use crate::sentinel::Sentinel;
use machine::{FileId, FileOp, Instant, Level, Out, Span, Ticket};
use session::acl::{AclState, Context, Databases, FollowUp, Violation};
use session::{Awaited, Mode, Session};
use wire::command::{Command, CommandId};
use wire::reply::Reply;
use wire::value::Value;

/// The ID under which `aclfile` is open. sentinel.conf has 0.
const FILE: FileId = FileId(1);
/// How often the warning about one missing permission is repeated.
const WARNING_PERIOD: Span = Span::secs(60);
/// The most warnings in that period.
const MAX_WARNINGS: usize = 256;

pub(crate) fn submit(op: FileOp, out: &mut Out) -> Ticket {
    out.file(op)
}

impl Sentinel {
    /// Derives the passwords of ACL GENPASS from `secret`. Without it they depend on the RNG seed,
    /// which the Sentinel's ID reveals.
    #[must_use]
    pub fn with_secret(self, secret: [u8; 32]) -> Self {
        Sentinel { acl: AclState::new(&secret, submit), ..self }
    }

    /// Whether the client's user may send this request. If not, replies with the error.
    pub(crate) fn authorize(
        &mut self,
        spec: &Command,
        args: &[&[u8]],
        session: &Session,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        let Err(denial) = session.user().check(spec, args, Databases::of(session, 1)) else {
            return true;
        };
        let violation = Violation::of_request(denial, spec, args, session, Context::TopLevel);
        self.log_violation(violation, session, cx);
        let error = format!("NOPERM {}", denial.message(session.user(), spec));
        Reply::new(cx.buffer, session.protocol).error(&error);
        false
    }

    pub(crate) fn log_violation(
        &mut self,
        violation: Violation,
        session: &Session,
        cx: &RequestContext<'_>,
    ) {
        self.acl.log.record(
            violation,
            session,
            &metrics(session, cx.out),
            &self.server_config.admission.acl,
            cx.now,
        );
    }

    /// Runs a subcommand of ACL. Without an `aclfile`, changes are saved in sentinel.conf.
    pub(crate) fn acl_command(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let server = (&mut self.server_config.admission, Mode::Sentinel);
        match self.acl.run((id, args), (session, 1), server, cx.now, &mut reply) {
            FollowUp::None => {}
            FollowUp::UsersChanged => {
                self.apply_users(Some(session), cx.out);
                if self.server_config.admission.acl.file.is_empty() {
                    self.state.save();
                }
            }
            FollowUp::File(request) => {
                self.acl.files.push(request, Some(session.conn), FILE);
                session.waiting.begin(Awaited::Rewrite);
            }
        }
    }

    /// Continues ACL LOAD and ACL SAVE.
    pub(crate) fn advance_acl_file(&mut self, out: &mut Out) {
        let acl = &mut self.server_config.admission.acl;
        let Some(completion) = self.acl.files.advance(acl, out) else { return };
        let has_loaded = completion.has_loaded();
        completion.reply(acl, &mut self.sessions, out);
        if has_loaded {
            self.apply_users(None, out);
        }
    }

    fn apply_users(&mut self, own: Option<&mut Session>, out: &mut Out) {
        for conn in self.server_config.admission.acl.update_sessions(&mut self.sessions, own) {
            self.sessions.disconnect(conn, out);
        }
    }

    /// Logs a NOPERM reply of a server or peer, which names the denied command.
    pub(crate) fn log_missing_permission(
        &mut self,
        owner: &Owner,
        reply: &Value,
        now: Instant,
        out: &mut Out,
    ) {
        let Value::Error(error) = reply else { return };
        let error = String::from_utf8_lossy(&error[..error.len().min(256)]);
        if !error.contains("NOPERM") {
            return;
        }
        let (address, directive) = match owner {
            Owner::Server(name, member) => {
                let server = self.groups.get(name).and_then(|group| group.server(member));
                (server.map(|server| &server.address), format!("auth-user {name}"))
            }
            Owner::Peer(id) => {
                (self.peers.get(id).map(|peer| &peer.address), "sentinel-user".into())
            }
        };
        let Some(address) = address.map(|address| address.host_port(true)) else { return };
        let missing =
            if error.contains("channel") { "&__sentinel__:hello" } else { "that command" };
        let text = format!(
            "{address} denied a request ({error}): grant {missing} to 'sentinel {directive}'"
        );
        let logged = &mut self.connections.denials;
        logged.retain(|_, at| now.since(*at) < WARNING_PERIOD);
        if logged.len() < MAX_WARNINGS && !logged.contains_key(&text) {
            out.log(Level::Warning, format_args!("{text}"));
            logged.insert(text, now);
        }
    }
}
