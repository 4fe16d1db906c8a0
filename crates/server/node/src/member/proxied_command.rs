//! The commands with which a deployment behaves as one server: DEPLOYMENT PROXIED, ROUTE, LOGIN,
//! MERGE and SETTINGS, CONFIG SET on a proxy port, and changes of users on any port.

use crate::node::Node;
use crate::request::RequestContext;
use crate::shared_settings::Edit;
use deployment::Settings;
use machine::{Action, ClientCertificate};
use session::{Awaited, Session};
use wire::command::CommandId;
use wire::number::parse_u64;
use wire::proxied::{HOLD_POPS, RouteReply, TOO_MANY_POP_HOLDS, TUNNEL, TUNNEL_ACCEPTED};
use wire::reply::Reply;
use wire::resumable;

const SYNTAX: &str = "ERR syntax error";
const NOT_SHARED: &str = "ERR This server shares no settings. It is in no deployment, or has not \
    finished joining it";
const IN_TRANSACTION: &str = "ERR The settings of a deployment cannot change inside a transaction";
const LOAD_IS_LOCAL: &str = "ERR ACL LOAD reads the file of one server. Send it to that server's \
    client port";

fn is_tunnel_request(words: &[&[u8]]) -> bool {
    matches!(words, [option] if option.eq_ignore_ascii_case(TUNNEL.as_bytes()))
}

/// Whether a change applies to all servers also if it arrives on a client port. A failover would
/// otherwise undo it, and let a client in, let it write to a standby, or lift its limits.
fn is_shared_on_any_port(id: CommandId, args: &[&[u8]]) -> bool {
    let is_shared = |name: &&[u8]| {
        ["requirepass", "standby", "user-limits"]
            .iter()
            .any(|own| name.eq_ignore_ascii_case(own.as_bytes()))
    };
    match id {
        CommandId::ConfigSet => args.iter().skip(2).step_by(2).any(is_shared),
        _ => matches!(id, CommandId::AclSetuser | CommandId::AclDeluser),
    }
}

impl Node {
    /// Runs a subcommand of DEPLOYMENT.
    pub(crate) fn deployment_command(
        &mut self,
        id: CommandId,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let result = match id {
            CommandId::DeploymentReport => return self.deployment_report(words, session, cx),
            CommandId::DeploymentCompare => return self.deployment_compare(words, session, cx),
            CommandId::DeploymentOrder => return self.deployment_order(words, session, cx),
            CommandId::DeploymentReplies => return self.reply_log_command(words, session, cx),
            CommandId::DeploymentProxied if is_tunnel_request(words) => {
                return self.accept_tunnel(session, cx);
            }
            CommandId::DeploymentProxied => self.mark_proxied(words, session, cx),
            CommandId::DeploymentRoute => self.describe_route(words, session, cx),
            CommandId::DeploymentLogin => self.log_in_for_proxy(words, session, cx),
            CommandId::DeploymentMerge => self.exchange_settings(words, session, cx),
            _ => self.settings_command(words, session, cx),
        };
        if let Err(error) = result {
            Reply::new(cx.buffer, session.protocol).error(error);
        }
    }

    /// `DEPLOYMENT PROXIED TUNNEL`. It needs no permission, because each connection in the tunnel
    /// is admitted and authenticates by itself. I/O threads could not share a tunnel's work.
    fn accept_tunnel(&self, session: &Session, cx: &mut RequestContext<'_>) {
        let has_replied = cx.out.sent(session.conn) > 0 || cx.out.queued(session.conn) > 0;
        let is_unused = !has_replied && cx.buffer.is_empty() && !session.modes.is_proxied;
        let is_possible = self.config.is_replica_set() && self.config.clients.io_threads == 1;
        if is_unused && is_possible && !session.modes.tls {
            cx.out.act(Action::AcceptTunnel { conn: session.conn, reply: TUNNEL_ACCEPTED });
        } else {
            Reply::new(cx.buffer, session.protocol).integer(0);
        }
    }

    /// `DEPLOYMENT PROXIED [OFF | READONLY | NOUSER] ... [RESUMABLE previous-name]`.
    fn mark_proxied(
        &mut self,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> Result<(), &'static str> {
        let (words, previous) = match words {
            [others @ .., option, name]
                if option.eq_ignore_ascii_case(resumable::OPTION.as_bytes()) =>
            {
                (others, Some(*name))
            }
            _ => (words, None),
        };
        let has =
            |option: &str| words.iter().any(|word| word.eq_ignore_ascii_case(option.as_bytes()));
        let options @ [is_off, reads, has_no_user] = ["off", "readonly", "nouser"].map(has);
        if options.iter().filter(|is_given| **is_given).count() != words.len() {
            return Err(SYNTAX);
        }
        session.modes.is_proxied = !is_off;
        session.modes.is_relayed = !is_off && self.clustering.is_some();
        session.modes.needs_in_sync = reads;
        session.modes.readonly |= reads;
        session.set_gates();
        if !is_off {
            // The connections that a proxy has given up in a partition would use up `maxclients`.
            cx.out.act(Action::EndWhenSilent { conn: session.conn });
        }
        // The user that the proxy's own certificate names is not the client's.
        if has_no_user {
            session.log_out(self.config.admission.acl.default_user());
            self.note_login(session, cx.now);
        }
        let reply = previous.map_or(Ok("OK".into()), |name| self.make_resumable(name, session))?;
        Reply::new(cx.buffer, session.protocol).simple(&reply);
        Ok(())
    }

    /// Returns the reply, which names the connection.
    fn make_resumable(
        &self,
        previous: &[u8],
        session: &mut Session,
    ) -> Result<String, &'static str> {
        let client = previous.strip_prefix(self.run_id.as_bytes()).and_then(parse_u64);
        let was_disconnected = |client| {
            !self.member.is_absent() && self.member.get().retirements.was_disconnected(client)
        };
        if client.is_some_and(was_disconnected) {
            return Err(resumable::CLOSED_ON_PURPOSE);
        } else if !self.config.is_declared() {
            return Ok("OK".into());
        }
        session.resumable.get_or_insert_default();
        let cursors = if self.has_shared_hash_seed() { resumable::SHARED_CURSORS } else { "-" };
        Ok(format!("OK {}{} {cursors}", self.run_id, session.id))
    }

    /// `DEPLOYMENT ROUTE [HOLD-POPS]`. Every user may send it, so that a proxy needs no privileges.
    fn describe_route(
        &mut self,
        words: &[&[u8]],
        session: &Session,
        cx: &mut RequestContext<'_>,
    ) -> Result<(), &'static str> {
        if !session.is_authenticated() {
            return Err(session::admission::NOAUTH);
        } else if !self.config.is_declared() {
            return Err("ERR This server is in no deployment");
        }
        match words {
            [] => {}
            [option] if option.eq_ignore_ascii_case(HOLD_POPS.as_bytes()) => {
                if !self.admit_pop_hold(session, cx.now.mono) {
                    return Err(TOO_MANY_POP_HOLDS);
                }
                self.hold_pops(cx.now.mono, cx.out);
            }
            _ => return Err(SYNTAX),
        }
        let (primary, term) = self.routed_primary(cx.now.mono).unzip();
        let parts = |address: &lossless::Address| (address.host().into(), address.port());
        let route = RouteReply {
            name: self.config.deployment.name.clone(),
            id: self.member.membership().map(|own| own.deployment.to_string()).unwrap_or_default(),
            is_cluster: self.clustering.is_some(),
            primary: primary.as_ref().map(parts),
            members: self.peer_reports().map(|(address, _)| parts(address)).collect(),
            replicas: Vec::from_iter(
                self.readable_replicas(cx.now.mono).map(|(at, zone)| (parts(&at), zone.into())),
            ),
            term: term.unwrap_or(0),
        };
        route.write(&mut Reply::new(cx.buffer, session.protocol));
        Ok(())
    }

    /// `DEPLOYMENT LOGIN common-name [uri ...]`.
    fn log_in_for_proxy(
        &mut self,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> Result<(), &'static str> {
        if !self.member.mode().is_declared() {
            return Err(NOT_SHARED);
        }
        let mut names = words.iter().map(|word| String::from_utf8_lossy(word).into_owned());
        let common_name = names.next().filter(|name| !name.is_empty());
        let (admission, uris) = (&self.config.admission, names.collect());
        session.log_out(admission.acl.default_user());
        if !admission.log_in_by_certificate(ClientCertificate { common_name, uris }, session) {
            self.sessions.unmatched_certificates += 1;
        }
        self.note_login(session, cx.now);
        Reply::new(cx.buffer, session.protocol).ok();
        Ok(())
    }

    /// `DEPLOYMENT MERGE deployment-id settings`.
    fn exchange_settings(
        &mut self,
        words: &[&[u8]],
        session: &Session,
        cx: &mut RequestContext<'_>,
    ) -> Result<(), &'static str> {
        let deployment =
            self.member.membership().map(|membership| membership.deployment.to_string());
        if deployment.is_none_or(|id| id.as_bytes() != words[0]) || self.is_superseded() {
            return Err("ERR This server is not a member of that deployment");
        }
        let settings = Some(words[1]).filter(|text| text.len() <= Settings::MAX_LEN);
        let settings = settings.and_then(|text| Settings::parse(text).ok()).ok_or(SYNTAX)?;
        // A revoked user must not restore itself. This server reads the sender's settings instead.
        if !self.doubts(session, cx.now) {
            self.merge_settings(settings);
        }
        Reply::new(cx.buffer, session.protocol).bulk(self.shared.get().to_string().as_bytes());
        Ok(())
    }

    /// `DEPLOYMENT SETTINGS LIST | DROP ... | TRUST [code]`.
    fn settings_command(
        &mut self,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> Result<(), &'static str> {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        match (words[0].to_ascii_lowercase().as_slice(), &words[1..]) {
            (b"list", []) => {
                reply.array(self.shared.get().entries().len());
                for (key, entry, source) in self.shared.list(&self.config) {
                    reply.map(3);
                    reply.field(key.kind()).bulk(key.name());
                    match &entry.value {
                        Some(value) => reply.field("value").bulk(value),
                        None => reply.field("value").null(),
                    }
                    reply.field("source").bulk(source.as_bytes());
                }
            }
            (b"trust", code @ ([] | [_])) => {
                match self.trust_users(code.first().copied(), session, cx.now, cx.out) {
                    Ok(status) => reply.simple(status),
                    Err(error) => reply.error(&error),
                }
            }
            (b"drop", _) if !self.has_deployment_settings() => return Err(NOT_SHARED),
            (b"drop", names) => self.begin_edit(Edit::of_drop(names).ok_or(SYNTAX)?, session, cx),
            _ => {
                return Err("ERR DEPLOYMENT SETTINGS takes LIST, DROP DIRECTIVE name ..., \
                     DROP USER name ..., DROP ALL or TRUST [code]");
            }
        }
        Ok(())
    }

    /// Runs a command that applies to the whole deployment. Returns whether it is one.
    pub(crate) fn run_for_deployment(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        use CommandId::{AclDeluser, AclLoad, AclSave, AclSetuser, ConfigSet};
        let is_setting = matches!(id, ConfigSet | AclSetuser | AclDeluser | AclLoad | AclSave);
        if !is_setting {
            return false;
        }
        if !session.modes.is_proxied && (self.is_on_its_own() || !is_shared_on_any_port(id, args)) {
            return false;
        }
        let edit = match id {
            // A cluster's proxy sends these to one node only, and relies on shared settings.
            _ if !self.has_deployment_settings() && session.modes.is_relayed => {
                Err(NOT_SHARED.into())
            }
            _ if !self.has_deployment_settings() => return false,
            // Every change has been saved before its reply.
            AclSave => {
                Reply::new(cx.buffer, session.protocol).ok();
                return true;
            }
            AclLoad => Err(LOAD_IS_LOCAL.into()),
            _ if session.transaction.running.is_some() => Err(IN_TRANSACTION.into()),
            ConfigSet => self
                .parse_config_set(&args[2..], session)
                .and_then(|(_, changes)| Edit::of_directives(changes)),
            _ => Ok(Edit::Users(id, args[2..].iter().map(|word| word.to_vec()).collect())),
        };
        match edit {
            Ok(edit) => self.begin_edit(edit, session, cx),
            Err(error) => Reply::new(cx.buffer, session.protocol).error(&error),
        }
        true
    }

    fn begin_edit(&mut self, edit: Edit, session: &mut Session, cx: &mut RequestContext<'_>) {
        if let Err(error) = edit.check(&self.shared, &self.config) {
            return cx.buffer.extend_from_slice(&error);
        }
        session.waiting.begin(Awaited::Settings);
        self.member.change_settings(Some(session.conn), edit);
    }
}
