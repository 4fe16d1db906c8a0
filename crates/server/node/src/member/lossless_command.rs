//! LOSSLESS, REPLCONF WITNESS, and what REPLICAOF does in lossless mode.

use crate::delayed_request::DelayedRequest;
use crate::lossless_mode::supersession_reason;
use crate::lossless_mode::{Answer, GenerationOrder, GenerationStep, Goal};
use crate::node::Node;
use crate::request::RequestContext;
use authority::access::Operation;
use authority::mode::Supersession;
use authority::restart::StartupData;
use cluster::NodeId;
use cluster::message::{FailoverCause, ToCluster};
use lossless::{Access, Address, Failure, Generation, Motive, Record};
use machine::{Level, Now, Out, Peer};
use session::{Awaited, Requests, Session};
use wire::command::{self, CommandId};
use wire::reply::Reply;

const NOT_IN_SYNC: &str = "ERR Cannot promote this node: this node is not in the shard's in-sync \
    set. LOSSLESS TAKEOVER promotes it and discards the writes that it lacks";
const NO_WITNESS: &str = "ERR Only a server of a deployment can be a witness. Give this server the \
    deployment-* directives of the others";

impl Node {
    /// REPLCONF WITNESS.
    pub(crate) fn witness_request(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        if session.transaction.running.is_some() || session.modes.replica {
            let error = "ERR Command not allowed inside a transaction";
            return Reply::new(cx.buffer, session.protocol).error(error);
        }
        if !self.member.mode().is_declared() {
            return Reply::new(cx.buffer, session.protocol).error(NO_WITNESS);
        }
        if self.member.mode().supersession() == Some(Supersession::Duplicate) {
            let error = format!("ERR {}", supersession_reason(Supersession::Duplicate));
            return Reply::new(cx.buffer, session.protocol).error(&error);
        }
        session.modes.is_observer = true;
        let access = if !self.doubts(session, cx.now) {
            Access::Full
        } else if session.modes.is_own_user {
            // A forged record could make this server its own witness, which would verify its users.
            Access::Routine
        } else {
            Access::Read
        };
        match self.member.get_mut().witness.request(
            (session.conn, access),
            args,
            cx.now.mono,
            cx.out,
        ) {
            Some(reply) => cx.buffer.extend_from_slice(reply.as_bytes()),
            None => session.waiting.begin(Awaited::WitnessFile),
        }
    }

    /// `LOSSLESS TAKEOVER [FORCE]`.
    pub(crate) fn lossless_takeover(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let is_forced = match args {
            // A backup is meant to be older.
            [_, _] => {
                self.recovery.startup_data() == StartupData::Restored && !self.role.is_replica()
            }
            [_, _, word] if word.eq_ignore_ascii_case(b"force") => true,
            _ => return reply.error("ERR syntax error"),
        };
        if !self.member.mode().is_lossless() {
            return reply.error("ERR This node is not in lossless mode");
        }
        if !self.role.is_replica() && self.may(Operation::Serve) {
            return reply.ok();
        }
        let text = "LOSSLESS TAKEOVER: this node's data is to replace that of all other copies";
        cx.out.log(Level::Warning, format_args!("{text}"));
        self.member.get_mut().lossless.stand(Motive::Takeover { is_forced }, cx.now.mono);
        self.await_witnesses(Goal::Promotion(FailoverCause::LosslessTakeover), session, cx);
    }

    /// `LOSSLESS RECOVER generation [KEEP | FOLLOW record] [GIVEUP node-id ...]`. Replies with the
    /// shard's record once the change is saved.
    pub(crate) fn lossless_recover(
        &mut self,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let local_address = match session.peer {
            Peer::Tcp { local, .. } => {
                let ip = local.ip().to_canonical().to_string();
                Address::new(&ip, self.config.announced_replication_port())
            }
            Peer::Unix { .. } => None,
        };
        let Some(mut order) = parse_generation_order(words, local_address) else {
            return reply.error("ERR syntax error");
        };
        if !self.member.mode().is_declared() {
            return reply.error("ERR This server has no deployment-name");
        }
        if let Err(why) = self.member.get().lossless.check_order(&order) {
            return reply.error(&format!("ERR Cannot enter the generation: {why}"));
        }
        if let Some(clustering) = &self.clustering {
            let own = clustering.topology().map(|topology| topology.me().id);
            order.given_up.retain(|id| Some(*id) != own);
            clustering.send_to_control_plane(ToCluster::GiveUp(order.given_up.clone()), cx.out);
        }
        // A primary that becomes a replica disconnects its other clients.
        session.modes.is_observer = true;
        session.waiting.begin(Awaited::Witnesses);
        let goal = Goal::Generation(Box::new(order));
        self.member.get_mut().lossless.add_request(session.conn, goal, Answer::Record, cx.now.mono);
    }

    /// LOSSLESS FORGET.
    pub(crate) fn lossless_forget(&mut self, session: &Session, cx: &mut RequestContext<'_>) {
        if !self.member.is_absent() {
            self.forget_deployment("LOSSLESS FORGET", cx.now, cx.out);
        }
        Reply::new(cx.buffer, session.protocol).ok();
    }

    /// Leaves the deployment and the shard without asking any other server.
    pub(super) fn forget_deployment(&mut self, why: &str, now: Now, out: &mut Out) {
        self.disconnect_held(why, out);
        let record = self.member.record().cloned();
        self.leave_deployment();
        self.member.get_mut().lossless.renew_id();
        self.member
            .get_mut()
            .lossless
            .upstream_mut()
            .decline(record.filter(|_| self.primary_link.is_up()));
        self.end_lossless(now, out);
        self.primary_link.retry_now(now.mono);
    }

    /// Keeps CLUSTER SETSLOT from giving a slot to a primary that could not serve it. Returns
    /// whether the command has been rejected, or waits until the shard is founded.
    pub(crate) fn guard_new_slot(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        if !self.member.mode().is_lossless() || self.role.is_replica() {
            return false;
        }
        if let Some(reason) = self.lossless_outage(cx.now.mono) {
            let error = format!("ERR Cannot take a slot: {reason}");
            Reply::new(cx.buffer, session.protocol).error(&error);
            return true;
        }
        if self.member.is_enrolled() {
            return false;
        }
        self.borrow_witnesses(cx.now);
        let mut requests = Requests::default();
        requests.push(command::get(CommandId::ClusterSetslot), args, &[]);
        let answer = Answer::Run(DelayedRequest { conn: session.conn, requests, waited: None });
        self.member.get_mut().lossless.stand(Motive::Vacancy, cx.now.mono);
        self.member.get_mut().lossless.add_request(session.conn, Goal::Shard, answer, cx.now.mono);
        session.waiting.begin(Awaited::Witnesses);
        true
    }

    /// Makes the client wait for the witnesses. In a transaction, only its later commands wait.
    pub(super) fn await_witnesses(
        &mut self,
        goal: Goal,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut answer = Answer::Status;
        if session.transaction.running.is_some() {
            Reply::new(cx.buffer, session.protocol).ok();
            answer = Answer::None;
        }
        session.waiting.begin(Awaited::Witnesses);
        self.member.get_mut().lossless.add_request(session.conn, goal, answer, cx.now.mono);
    }

    /// Whether this is a replica that only the witnesses can promote.
    pub(crate) fn needs_election(&self) -> bool {
        self.role.is_replica() && self.member.mode().is_lossless()
    }

    /// PSYNC FAILOVER on such a replica.
    ///
    /// # Errors
    /// Why the primary has to keep its role.
    pub(crate) fn stand_for_failover(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> Result<(), &'static str> {
        // A primary returns its role by itself, and must keep it if this node could not serve.
        if self.member.cannot_save_state() || self.files.aof().write_error().is_some() {
            return Err("ERR PSYNC FAILOVER refused: this node cannot write its files.");
        }
        // The PSYNC runs again when the witnesses have elected this node.
        let mut requests = Requests::default();
        requests.push(command::get(CommandId::Psync), &args[..3], &[]);
        let answer = Answer::Run(DelayedRequest { conn: session.conn, requests, waited: None });
        let goal = Goal::Promotion(FailoverCause::Manual);
        self.member.get_mut().lossless.stand(Motive::Requested, cx.now.mono);
        self.member.get_mut().lossless.add_request(session.conn, goal, answer, cx.now.mono);
        session.waiting.begin(Awaited::Witnesses);
        Ok(())
    }

    /// REPLICAOF NO ONE on such a replica.
    pub(crate) fn request_election(&mut self, session: &mut Session, cx: &mut RequestContext<'_>) {
        let is_out = self.member.is_enrolled() && !self.member.is_in_sync();
        let is_tainted = self.member.is_enrolled() && self.member.get().lossless.is_tainted();
        let is_transaction = session.transaction.running.is_some();
        let is_sentinel = is_transaction && session.label.name.starts_with("sentinel-");
        let is_served =
            self.primary_link.is_up() && !self.member.get().lossless.protocol().is_vacant();
        let mut reply = Reply::new(cx.buffer, session.protocol);
        // Only the witnesses know for sure, but a transaction cannot wait for them.
        if is_out && is_transaction || is_tainted {
            return reply.error(NOT_IN_SYNC);
        } else if is_served && is_transaction && !is_sentinel && self.member.is_enrolled() {
            return reply
                .error(&format!("ERR Cannot promote this node: {}", Failure::PrimaryServing));
        }
        let motive = if is_sentinel { Motive::Requested } else { Motive::Operator };
        self.member.get_mut().lossless.stand(motive, cx.now.mono);
        self.await_witnesses(Goal::Promotion(FailoverCause::Replicaof), session, cx);
    }
}

fn parse_generation_order(
    words: &[&[u8]],
    local_address: Option<Address>,
) -> Option<GenerationOrder> {
    let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    let (generation, words) = words.split_first()?;
    let generation = Generation::parse(str::from_utf8(generation).ok()?)?;
    let (step, words) = match words {
        [keep, rest @ ..] if is(keep, "KEEP") && generation.number > 0 => {
            (GenerationStep::Keep(local_address), rest)
        }
        [follow, record, rest @ ..] if is(follow, "FOLLOW") => {
            (GenerationStep::Follow(Record::parse(str::from_utf8(record).ok()?)?), rest)
        }
        _ => (GenerationStep::Enter, words),
    };
    let given_up = match words {
        [] => Vec::new(),
        [give_up, ids @ ..] if is(give_up, "GIVEUP") => {
            ids.iter().map(|id| NodeId::parse(id)).collect::<Option<_>>()?
        }
        _ => return None,
    };
    Some(GenerationOrder { generation, step, given_up })
}
