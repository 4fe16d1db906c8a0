//! LOSSLESS, REPLCONF WITNESS, and what CONFIG SET and REPLICAOF do in lossless mode.

use crate::blocked::DelayedRequest;
use crate::config::{Change, Config};
use crate::lossless_mode::supersession_reason;
use crate::lossless_mode::{Answer, GenerationOrder, GenerationStep, Goal, RollCall};
use crate::node::Node;
use crate::request::RequestContext;
use authority::access::Operation;
use authority::mode::{ModeChange, Supersession};
use authority::restart::StartupData;
use cluster::NodeId;
use cluster::message::{FailoverCause, ToCluster};
use lossless::{Access, Address, Failure, Generation, Motive, Record};
use machine::{Level, Peer};
use replication::Target;
use session::{Awaited, Requests, Session};
use wire::command::{self, CommandId};
use wire::reply::Reply;

const NOT_IN_SYNC: &str = "ERR Cannot promote this node: this node is not in the shard's in-sync \
    set. LOSSLESS TAKEOVER promotes it and discards the writes that it lacks";
const NOT_SERVING: &str = "only the shard's serving primary can change this. If it cannot be \
    recovered, see LOSSLESS HELP";

impl Node {
    /// REPLCONF WITNESS.
    pub(super) fn witness_request(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        if session.transaction.running.is_some() || session.modes.replica {
            let error = "ERR Command not allowed inside a transaction";
            return Reply::new(cx.buffer, session.protocol).error(error);
        }
        if self.lossless.mode().supersession() == Some(Supersession::Duplicate) {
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
        match self.witness.request((session.conn, access), args, cx.now.mono, cx.out) {
            Some(reply) => cx.buffer.extend_from_slice(reply.as_bytes()),
            None => session.waiting.begin(Awaited::WitnessFile),
        }
    }

    /// REPLCONF SHARD, from an in-sync replica of this node. A primary that has just restarted
    /// without its state file and the lossless directives would otherwise serve asynchronously.
    pub(super) fn replconf_shard(
        &mut self,
        text: &[u8],
        session: &Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let Some(record) = str::from_utf8(text).ok().and_then(Record::parse) else {
            return reply.error("ERR syntax error");
        };
        reply.ok();
        // Later, it has acknowledged writes that an election would discard.
        let is_starting = self.recovery.is_undecided()
            || self.recovery.is_in_window(cx.now.mono)
            || self.needs_witness_lease() && self.lossless.protocol().has_met_other_shard();
        let is_new = !self.lossless.is_enrolled()
            && !self.config.is_declared()
            && !self.lossless.protocol().forgotten().contains(&record.shard);
        if is_starting && is_new && !self.role.is_replica() && !self.recovery.is_loading() {
            let text = "A replica reports that this node is the primary of a lossless shard";
            cx.out.log(Level::Warning, format_args!("{text}: enabling lossless mode"));
            if self.recovery.is_in_window(cx.now.mono) {
                self.rescue_accepted_writes();
            }
            self.lossless.learn(record);
            self.advance_lossless(cx.now, cx.out);
        }
    }

    /// `LOSSLESS TAKEOVER [FORCE]`.
    pub(super) fn lossless_takeover(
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
        if !self.lossless.mode().is_lossless() {
            return reply.error("ERR This node is not in lossless mode");
        }
        if !self.role.is_replica() && self.may(Operation::Serve) {
            return reply.ok();
        }
        let text = "LOSSLESS TAKEOVER: this node's data is to replace that of all other copies";
        cx.out.log(Level::Warning, format_args!("{text}"));
        self.lossless.stand(Motive::Takeover { is_forced }, cx.now.mono);
        self.await_witnesses(Goal::Promotion(FailoverCause::LosslessTakeover), session, cx);
    }

    /// `LOSSLESS RECOVER generation [KEEP | FOLLOW record] [GIVEUP node-id ...]`. Replies with the
    /// shard's record once the change is saved.
    pub(super) fn lossless_recover(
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
        if let Err(why) = self.lossless.check_order(&order) {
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
        self.lossless.add_request(session.conn, goal, Answer::Record, cx.now.mono);
    }

    /// LOSSLESS FORGET.
    pub(super) fn lossless_forget(&mut self, session: &Session, cx: &mut RequestContext<'_>) {
        self.disconnect_held("LOSSLESS FORGET", cx.out);
        let record = self.lossless.protocol().record().cloned();
        self.leave_deployment();
        self.lossless.renew_id();
        self.lossless.upstream_mut().decline(record.filter(|_| self.primary_link.is_up()));
        self.end_lossless(cx.now, cx.out);
        self.primary_link.retry_now(cx.now.mono);
        Reply::new(cx.buffer, session.protocol).ok();
    }

    /// Keeps CLUSTER SETSLOT from giving a slot to a primary that could not serve it. Returns
    /// whether the command has been rejected, or waits until the shard is founded.
    pub(super) fn guard_new_slot(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        if !self.lossless.mode().is_lossless() || self.role.is_replica() {
            return false;
        }
        if let Some(reason) = self.lossless_outage(cx.now.mono) {
            let error = format!("ERR Cannot take a slot: {reason}");
            Reply::new(cx.buffer, session.protocol).error(&error);
            return true;
        }
        if self.lossless.is_enrolled() {
            return false;
        }
        let mut requests = Requests::default();
        requests.push(command::get(CommandId::ClusterSetslot), args, &[]);
        let answer = Answer::Run(DelayedRequest { conn: session.conn, requests, waited: None });
        self.lossless.stand(Motive::Vacancy, cx.now.mono);
        self.lossless.add_request(session.conn, Goal::Shard, answer, cx.now.mono);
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
        self.lossless.add_request(session.conn, goal, answer, cx.now.mono);
    }

    /// Whether this is a replica that only the witnesses can promote.
    pub(crate) fn needs_election(&self) -> bool {
        self.role.is_replica() && self.lossless.mode().is_lossless()
    }

    /// REPLICAOF NO ONE on such a replica.
    pub(super) fn request_election(&mut self, session: &mut Session, cx: &mut RequestContext<'_>) {
        let is_out = self.lossless.is_enrolled() && !self.lossless.is_in_sync();
        let is_tainted = self.lossless.is_enrolled() && self.lossless.is_tainted();
        let is_transaction = session.transaction.running.is_some();
        let is_sentinel = is_transaction && session.label.name.starts_with("sentinel-");
        let is_served = self.primary_link.is_up() && !self.lossless.protocol().is_vacant();
        let mut reply = Reply::new(cx.buffer, session.protocol);
        // Only the witnesses know for sure, but a transaction cannot wait for them.
        if is_out && is_transaction || is_tainted {
            return reply.error(NOT_IN_SYNC);
        } else if is_served && is_transaction && !is_sentinel && self.lossless.is_enrolled() {
            return reply
                .error(&format!("ERR Cannot promote this node: {}", Failure::PrimaryServing));
        }
        let motive = if is_sentinel { Motive::Requested } else { Motive::Operator };
        self.lossless.stand(motive, cx.now.mono);
        self.await_witnesses(Goal::Promotion(FailoverCause::Replicaof), session, cx);
    }

    /// REPLICAOF on a shard's primary, which must not abandon acknowledged writes.
    pub(super) fn fail_over_to(
        &mut self,
        target: &Target,
        cx: &mut RequestContext<'_>,
    ) -> Result<(), &'static str> {
        let address = Address::new(&target.host, target.port);
        if self.lossless.find_replica(|replica| Some(replica) == address.as_ref()).is_none() {
            return Err(
                "ERR In lossless mode a primary can only replicate from one of its in-sync \
                        replicas. To discard its data, first send CONFIG SET lossless no",
            );
        }
        let port = target.port.to_string();
        let words = [b"TO", target.host.as_bytes(), port.as_bytes(), b"TIMEOUT", b"5000"];
        self.begin_failover(&words, cx.now, cx.out)
    }

    /// CONFIG SET of `lossless` or `lossless-witnesses`. `config` has the changes applied.
    ///
    /// # Errors
    /// Why they are rejected.
    pub(super) fn set_lossless(
        &mut self,
        mut config: Config,
        changes: &[Change],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> Result<(), &'static str> {
        if changes.iter().any(|(directive, _)| !directive.name.starts_with("lossless")) {
            return Err("cannot be set together with unrelated directives");
        }
        config.lossless.check()?;
        let goal = self.lossless_goal(&config, changes)?;
        if goal.is_some() && session.transaction.running.is_some() {
            return Err("not possible inside a transaction");
        }
        let change = match goal {
            Some(Goal::Enable { .. }) => ModeChange::BeginEnabling,
            _ if config.lossless.on => ModeChange::RequireLossless,
            _ => ModeChange::DropLossless,
        };
        if self.lossless.is_enrolled() {
            // The directive follows the record.
            config.lossless.witnesses.clone_from(&self.config.lossless.witnesses);
        } else if !self.role.is_replica() {
            self.lossless.step_down();
        }
        self.apply_config(config, cx.out);
        self.change_mode(change);
        match (&goal, self.lossless.tenure_mut()) {
            (Some(Goal::Disable), Some(tenure)) => tenure.disable(),
            (Some(Goal::Witnesses(new)), Some(tenure)) => {
                tenure.change_witnesses(new.clone(), cx.now.mono)
            }
            (Some(_), _) => self.lossless.stand(Motive::Vacancy, cx.now.mono),
            (None, _) => {}
        }
        if matches!(goal, Some(Goal::Enable { .. })) {
            let replicas = self.replica_links.replicas().iter().count();
            let expected = if self.is_monitored_by_sentinels() { replicas } else { 0 };
            *self.lossless.roll_call() = RollCall::new(expected);
        }
        match goal {
            Some(goal) => self.await_witnesses(goal, session, cx),
            None => Reply::new(cx.buffer, session.protocol).ok(),
        }
        Ok(())
    }

    /// What the witnesses have to store before `config` applies, if anything.
    fn lossless_goal(
        &self,
        config: &Config,
        changes: &[Change],
    ) -> Result<Option<Goal>, &'static str> {
        let (old, new) = (&self.config.lossless, &config.lossless);
        if self.lossless.goals().next().is_some() {
            return Err("another change of lossless mode is in progress");
        }
        if !self.lossless.is_enrolled() {
            let has_slots = self.clustering.as_ref().is_none_or(|cluster| cluster.holds_slots());
            let founds = new.on && !old.on && has_slots && !self.role.is_replica();
            return Ok(founds.then(|| Goal::Enable { previous_witnesses: old.witnesses.clone() }));
        }
        // After a recovery, the directive still has the witnesses that were lost.
        let names_witnesses = changes.iter().any(|(directive, _)| directive.name != "lossless");
        let has_new_witnesses =
            new.witnesses != old.witnesses || (names_witnesses && self.is_own_witness());
        if new.on && !has_new_witnesses {
            return Ok(None);
        }
        let goal = if new.on { Goal::Witnesses(new.addresses()) } else { Goal::Disable };
        let is_serving = !self.role.is_replica() && self.lossless.is_serving();
        if is_serving { Ok(Some(goal)) } else { Err(NOT_SERVING) }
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
