//! The commands that only the proxy of a self-managing cluster supports, and its reads from
//! replicas.

use super::{Context, Relay};
use crate::reads::is_replica_read;
use crate::relay::login::Mode;
use crate::relay::merge::{MergePolicy, ReplyMerger};
use crate::relay::request::{OutgoingRequest, PendingRequest, Recipient, Request, RequestId};
use session::admission::TOO_MANY_CLIENTS;
use session::{ClientFilter, ClientStats, ClientType, Session};
use wire::command::{Command, CommandId};
use wire::reply::Reply;

const UNCHECKED: &str = "CLUSTERDOWN No node has confirmed the permission for this command";

impl Relay {
    /// Decides whether a replica gets the client's next request. Returns false if the request has
    /// to wait for earlier ones.
    pub(super) fn choose_replica(&mut self, spec: Option<&Command>, cx: &mut Context<'_>) -> bool {
        let client = &mut *cx.client;
        let reads_replicas = cx.session.modes.readonly
            && spec.is_some_and(|spec| !spec.keys.is_empty() && is_replica_read(spec))
            && self.backends[client.front].deployment().is_some()
            && cx.session.push.tracked.is_none()
            && client.watched.is_none()
            && client.transaction.is_none();
        if reads_replicas != client.reads_replicas && !client.is_answered() {
            return false;
        }
        client.reads_replicas = reads_replicas;
        !reads_replicas || client.set_mode(Mode::Reading, &mut self.links, cx.now.mono)
    }

    /// Dispatches one of those commands. Returns `None` for any other.
    pub(super) fn deployment_command(
        &mut self,
        request: Request<'_>,
        cx: &mut Context<'_>,
    ) -> Option<bool> {
        use CommandId as Id;
        let backend = &self.backends[cx.client.front];
        backend.deployment()?;
        Some(match request.spec.id {
            // Any node can change the settings, but two that do so at once disturb each other.
            Id::ConfigSet
            | Id::AclSetuser
            | Id::AclDeluser
            | Id::AclSave
            | Id::AclLoad
            | Id::DeploymentSettings => {
                self.send_blocking(request, (MergePolicy::AllSucceed, true), &[0], cx)
            }
            Id::Wait => {
                self.send_blocking(request, (MergePolicy::Min, false), &backend.shards(), cx)
            }
            Id::Waitaof => {
                self.send_blocking(request, (MergePolicy::MinOfEach, false), &backend.shards(), cx)
            }
            Id::ClientInfo | Id::ClientList => self.describe_clients(request, cx),
            Id::ClientTracking => self.track(request.args, cx),
            Id::HimportPrepare | Id::HimportDiscard | Id::HimportDiscardall => {
                let mut encoded = Vec::new();
                let mut reply = Reply::new(&mut encoded, cx.session.protocol);
                cx.session.fieldsets.get_or_insert_default().run(
                    request.spec.id,
                    request.args,
                    &mut reply,
                );
                cx.reply(&encoded)
            }
            _ => return None,
        })
    }

    /// Sends a request that may block for any time.
    fn send_blocking(
        &mut self,
        request: Request<'_>,
        how: (MergePolicy, bool),
        shards: &[u16],
        cx: &mut Context<'_>,
    ) -> bool {
        if let Some(is_taken) = self.prepare_apart(shards, cx) {
            return is_taken;
        }
        cx.client.is_blocked = true;
        self.send_apart(request.raw, how, shards, cx);
        true
    }

    /// Returns `None` if [`Self::send_apart`] may follow, and otherwise whether the request has
    /// been taken.
    pub(super) fn prepare_apart(&mut self, shards: &[u16], cx: &mut Context<'_>) -> Option<bool> {
        if !cx.client.is_answered() {
            Some(false)
        } else if shards.is_empty() {
            Some(self.deferred.defer(&mut self.backends, cx))
        } else if !self.links.has_files() {
            Some(cx.reply_error(TOO_MANY_CLIENTS))
        } else {
            None
        }
    }

    /// Sends a request that may take long to these shards, over connections that no other request
    /// uses meanwhile.
    pub(super) fn send_apart(
        &mut self,
        request: &[u8],
        (policy, writes): (MergePolicy, bool),
        shards: &[u16],
        cx: &mut Context<'_>,
    ) {
        let (client, now) = (&mut *cx.client, cx.now.mono);
        if self.links.login(client.login).mode == Mode::Plain {
            client.set_mode(Mode::Proxied, &mut self.links, now);
        }
        let number = client.replies.expect_parts(ReplyMerger::new(policy, shards.len()));
        client.waits = true;
        for (&shard, part) in shards.iter().zip(0..) {
            let recipient = Recipient::Client(RequestId { client: client.id, number, part });
            let outgoing = OutgoingRequest { shard, writes, request };
            let pending = PendingRequest::new(recipient, &outgoing, now).blocking();
            self.send(client.front, client.login, pending, request, now, cx.out);
        }
    }

    /// CLIENT TRACKING. The reply waits until every primary tracks the client's keys.
    fn track(&mut self, args: &[&[u8]], cx: &mut Context<'_>) -> bool {
        let (front, id) = (cx.client.front, cx.client.id);
        let shards = self.backends[front].shards();
        if !cx.client.is_answered() {
            return false;
        } else if shards.is_empty() {
            return self.deferred.defer(&mut self.backends, cx);
        }
        let mode =
            match self.trackers.configure((id, cx.session), &args[2..], self.clients.sessions()) {
                Ok(options) => options.map_or(Mode::Plain, |options| Mode::Tracking(id, options)),
                Err(error) => return cx.reply_error(&error),
            };
        cx.client.set_mode(mode, &mut self.links, cx.now.mono);
        if cx.session.push.tracked.is_none() {
            return cx.reply(b"+OK\r\n");
        }
        let mut request = Vec::new();
        self.frontends.renames(front).encode(CommandId::Deployment, &[b"PROXIED"], &mut request);
        let outgoing = OutgoingRequest { shard: 0, writes: false, request: &request };
        self.fan_out(MergePolicy::AllSucceed, &shards, &outgoing, cx);
        true
    }

    /// CLIENT INFO and CLIENT LIST, for the clients of this proxy.
    fn describe_clients(
        &mut self,
        Request { spec, args, .. }: Request<'_>,
        cx: &mut Context<'_>,
    ) -> bool {
        let stats = |session: &Session| {
            let is_own = session.conn == cx.client.id.conn;
            let is_subscriber = self.clients.is_subscriber(session.conn)
                || is_own && !cx.client.pubsub_links.is_empty();
            let kind = if is_subscriber { ClientType::Pubsub } else { ClientType::Normal };
            let held = cx.out.queued(session.conn);
            ClientStats {
                kind,
                blocked: false,
                dirty: false,
                request: (0, 0),
                output: (held, 0, 0),
                held,
                sent: 0,
            }
        };
        let (mut text, now) = (Vec::new(), cx.now.mono);
        if spec.id == CommandId::ClientInfo {
            session::client_info(cx.session, &stats(cx.session), now, &mut text);
        } else if !cx.client.checks.is_confirmed {
            return cx.reply_error(UNCHECKED);
        } else {
            // Only the nodes know which users exist.
            let mut acl = session::acl::Acl::default();
            for name in &args[2..] {
                let _ = acl.set_user(name, &[]);
            }
            let filter = match ClientFilter::parse_list(&args[2..], u32::MAX, &acl) {
                Ok(filter) => filter,
                Err(error) => return cx.reply_error(&error),
            };
            let own = filter.includes_caller.then_some(&*cx.session);
            let mut sessions: Vec<&Session> = self.clients.sessions().iter().chain(own).collect();
            sessions.sort_by_key(|session| session.id);
            for session in
                sessions.into_iter().filter(|session| filter.matches(session, &stats(session), now))
            {
                session::describe(session, &stats(session), now, &mut text);
            }
        }
        let mut encoded = Vec::new();
        Reply::new(&mut encoded, cx.session.protocol).verbatim(*b"txt", &text);
        cx.reply(&encoded)
    }
}
