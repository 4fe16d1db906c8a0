//! DEPLOYMENT REPORT, COMPARE and ORDER.

use crate::clustering::ClusterState;
use crate::lossless_mode::Goal;
use crate::node::Node;
use crate::recovery::Purpose;
use crate::request::RequestContext;
use authority::discard::{Proof, Release};
use authority::mode::ModeChange;
use cluster::NodeId;
use cluster::message::FailoverCause;
use deployment::{Announcement, ORDER_LIFETIME, Order, Reliance, Verdict};
use lossless::{Address, DeploymentId, Membership, Motive};
use machine::{Level, Now, Out};
use session::Session;
use wire::command::{self, CommandId};
use wire::number::parse_u64;
use wire::proxied::HOLD_POPS;
use wire::reply::Reply;

const UNDECLARED: &str = "ERR This server has no deployment-name";
const NOT_SPARE: &str = "ERR This server is not a spare";

type Outcome = Result<(), &'static str>;

impl Node {
    /// `DEPLOYMENT REPORT [HOLD-POPS | STOPPING shard term | announcement ...] [FROM node]`.
    pub(super) fn deployment_report(
        &mut self,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        if !self.member.mode().is_declared() {
            return reply.error(UNDECLARED);
        }
        session.modes.is_observer = true;
        let words = self.member.get_mut().manager.pollers.take_option(words, cx.now.mono);
        // Without a report, that manager cannot send orders either.
        if Announcement::is_from_older_release(words) {
            return reply.error(&format!("ERR The manager {}", wire::release::TOO_OLD));
        }
        if words == [HOLD_POPS.as_bytes()] {
            self.hold_pops(cx.now.mono, cx.out);
        }
        let own = self.own_report(cx.now);
        reply.bulk(own.to_string().as_bytes());
        // An announcement can declare the users current, which a revoked user must not do.
        let announcement = Announcement::parse(words).filter(|_| !self.doubts(session, cx.now));
        let reliance = Reliance::parse(words)
            .or_else(|| announcement.as_ref().and_then(|manager| Reliance::of(&manager.report)));
        if let Some(reliance) = reliance.filter(|reliance| reliance.concerns(&own)) {
            self.member.get_mut().reliance = Some((reliance, cx.now.mono));
        }
        if let Some(announcement) = announcement {
            let is_leaving = announcement.is_leaving;
            if self.member.get_mut().manager.on_announcement(announcement, &own, cx.now.mono)
                && is_leaving
            {
                self.member.get().proxy_route.hold(cx.out);
            }
        }
    }

    /// `DEPLOYMENT COMPARE deployment-id`. It needs no password.
    pub(super) fn deployment_compare(
        &self,
        words: &[&[u8]],
        session: &Session,
        cx: &mut RequestContext<'_>,
    ) {
        let Some(deployment) = str::from_utf8(words[0]).ok().and_then(DeploymentId::parse) else {
            return answer(Err("ERR syntax error"), session, cx);
        };
        let verdict =
            self.report(cx.now).map_or(Verdict::Unknown, |own| Verdict::of(&own, deployment));
        Reply::new(cx.buffer, session.protocol).bulk(verdict.name().as_bytes());
    }

    /// `DEPLOYMENT ORDER clock argument ...`.
    pub(super) fn deployment_order(
        &mut self,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let clock = cx.now.mono.since(self.started).as_millis();
        let age = parse_u64(words[0]).and_then(|reported| clock.checked_sub(reported));
        let outcome = match Order::parse(&words[1..]) {
            None => Err("ERR syntax error"),
            _ if !self.member.mode().is_declared() => Err(UNDECLARED),
            _ if age.is_none_or(|age| age > ORDER_LIFETIME.as_millis()) => {
                Err("ERR The order is based on an outdated report")
            }
            _ if self.shutdown.is_in_progress() => Err("ERR This server is shutting down"),
            _ if self.is_superseded() => Err("ERR This server has been superseded"),
            Some(Order::Join { deployment, is_founder, balanced_for, witnesses }) => {
                let membership = Membership {
                    deployment,
                    name: self.config.deployment.name.clone(),
                    node: self.member.get().profile.id().to_string(),
                    balanced_for,
                    former_ids: Vec::new(),
                    directives: self.config.remembered_directives(),
                };
                self.join(membership, is_founder, cx.out).map(|()| self.use_witnesses(witnesses))
            }
            _ if !self.is_member() => Err("ERR This server has not joined"),
            Some(order) => return self.carry_out_order(order, session, cx),
        };
        answer(outcome, session, cx);
    }

    fn carry_out_order(
        &mut self,
        order: Order,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let (now, is_clustered) = (cx.now, self.clustering.is_some());
        let outcome = match order {
            Order::Replicate(..) if !self.is_empty_spare() => Err(NOT_SPARE),
            Order::Replicate(node, _) if is_clustered => {
                return self.run_in_cluster(&["REPLICATE", &node], session, cx);
            }
            Order::Replicate(node, address) => NodeId::parse(node.as_bytes())
                .map(|id| self.replicate_from_node(id, address.target(), now, cx.out))
                .ok_or("ERR Invalid node ID"),
            Order::Release if self.is_relied_on(now) => {
                Err("ERR The primary of this server is stopping, and needs it as a successor")
            }
            Order::Release => return self.release(session, cx),
            Order::Declare(shards, replicas) => {
                let line = format!("deployment-shards {shards} deployment-replicas {replicas}");
                let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
                return self.config_set(&words, session, cx);
            }
            Order::ExpectRemoval => {
                self.member.get_mut().profile.expect_removal(self.config.shape());
                Ok(())
            }
            Order::Cluster(words) => {
                return self.run_in_cluster(
                    &words.iter().map(String::as_str).collect::<Vec<_>>(),
                    session,
                    cx,
                );
            }
            Order::Libraries(update) => self.update_libraries(&update, session, now),
            Order::Indexes(commands) => match self.copy_index_definitions(&commands, now) {
                Ok(()) => Ok(()),
                Err(why) => return Reply::new(cx.buffer, session.protocol).error(&why),
            },
            Order::ShareLibraries => {
                self.member.wake_manager();
                let nonce = self.random.number();
                self.member.get_mut().libraries.share_all(
                    &self.data.keyspace.functions,
                    nonce,
                    now.mono,
                )
            }
            Order::Takeover if !self.own_report(now).lossless.service.is_lost() => {
                Err("ERR This shard is not lost")
            }
            Order::Takeover => {
                self.member
                    .get_mut()
                    .lossless
                    .stand(Motive::Takeover { is_forced: true }, now.mono);
                return self.await_witnesses(
                    Goal::Promotion(FailoverCause::LosslessTakeover),
                    session,
                    cx,
                );
            }
            Order::Failover(to) => self
                .successor(|address| *address == to && !is_clustered)
                .map(|to| self.hand_over(to, now, cx.out))
                .ok_or("ERR That replica is not in sync"),
            Order::Witnesses(witnesses) => {
                match self.member.get_mut().lossless.tenure_mut() {
                    Some(tenure) => tenure.change_witnesses(witnesses, now.mono),
                    None => self.use_witnesses(witnesses),
                }
                Ok(())
            }
            Order::Balanced(balanced_for) | Order::Join { balanced_for, .. } => {
                if let Some(membership) = self.member.get_mut().lossless.membership_mut() {
                    membership.balanced_for = balanced_for;
                }
                Ok(())
            }
        };
        answer(outcome, session, cx);
    }

    fn join(&mut self, membership: Membership, is_founder: bool, out: &mut Out) -> Outcome {
        let is_on_its_own =
            self.clustering.is_none() && self.role.is_primary() && !self.member.is_enrolled();
        match self.member.membership() {
            Some(own) if own.deployment != membership.deployment => {
                return Err("ERR This server is in another deployment");
            }
            Some(_) => {}
            None if is_on_its_own && !is_founder && !self.data.keyspace.is_empty() => {
                return Err("ERR This server has data");
            }
            None if !is_founder && self.is_in_other_cluster(membership.deployment) => {
                return Err("ERR This server is in a cluster that has none of the members");
            }
            None => {
                let Membership { name, deployment, .. } = &membership;
                out.log(
                    Level::Notice,
                    format_args!("Joined the deployment '{name}' ({deployment})"),
                );
                // The nodes of a new cluster have no slots, and so no clients.
                let is_adopted = match &self.clustering {
                    Some(clustering) => clustering.holds_slots(),
                    None => self.serves_until_adopted(),
                };
                self.member.get_mut().profile.set_adopted(is_adopted);
                self.member.get_mut().lossless.set_membership(Some(membership));
                self.shared.change(deployment::Settings::forget_versions);
                self.member.get_mut().verification.set_trusted(false);
                if is_founder {
                    self.begin_settings();
                }
            }
        }
        self.change_mode(ModeChange::Join { is_founder });
        self.recovery.keep_record();
        self.member.wake_manager();
        Ok(())
    }

    /// Sets the witnesses for a shard that this server may found.
    fn use_witnesses(&mut self, witnesses: Vec<Address>) {
        if !self.member.is_enrolled() && self.config.lossless.addresses() != witnesses {
            self.config.lossless.set_addresses(witnesses.iter());
            self.member.get_mut().lossless.step_down();
        }
        self.member.get_mut().configure(&self.config);
    }

    /// Takes the witnesses of another member's shard, if this server has none. A restart loses the
    /// list that the manager has sent, and a paused manager does not send it again.
    pub(crate) fn borrow_witnesses(&mut self, now: Now) {
        let needs_shard = self.member.mode().is_lossless() && !self.member.is_enrolled();
        if !needs_shard || !self.config.lossless.addresses().is_empty() {
            return;
        }
        let (own, manager) = (self.own_report(now), &self.member.get().manager);
        let polled = manager.reports().map(|(_, report)| report);
        let witnesses = (manager.announced(now.mono).into_iter().chain(polled))
            .filter(|peer| own.shares_deployment(peer))
            .map(|peer| &peer.lossless.current_witnesses)
            .find(|witnesses| witnesses.len() >= 3);
        if let Some(witnesses) = witnesses {
            self.use_witnesses(witnesses.iter().map(|witness| witness.address.clone()).collect());
        }
    }

    fn is_relied_on(&self, now: Now) -> bool {
        self.member.get().reliance.is_some_and(|(reliance, received)| {
            reliance.binds(&self.own_report(now), now.mono.since(received))
        })
    }

    fn is_empty_spare(&self) -> bool {
        !self.role.is_replica() && !self.member.is_enrolled() && !self.data.has_data()
    }

    /// Takes the next step towards being an empty spare. The manager repeats the order until then.
    fn release(&mut self, session: &mut Session, cx: &mut RequestContext<'_>) {
        let is_cluster_replica = self.clustering.is_some() && self.role.is_replica();
        let has_keys_to_serve = match &self.clustering {
            Some(clustering) => ClusterState::holds_slots(clustering) || self.has_slot_jobs(),
            None => self.member.is_elected() || self.member.get().lossless.is_named_primary(),
        };
        if !is_cluster_replica {
            if has_keys_to_serve {
                return answer(Err("ERR This server is a primary"), session, cx);
            } else if self.member.is_elected() {
                // A primary that has given its slots away.
                self.end_own_shard();
                return answer(Ok(()), session, cx);
            }
        }
        let Some(proof) = self.release_proof() else {
            return answer(self.keep_data_before_release(), session, cx);
        };
        if is_cluster_replica {
            return self.run_in_cluster(&["REPLICATE", "NO", "ONE"], session, cx);
        }
        self.leave_shard("the deployment has made this server a spare", proof, cx.now, cx.out);
        answer(Ok(()), session, cx);
    }

    fn release_proof(&self) -> Option<Proof> {
        Proof::of_release(Release {
            has_data: self.data.has_data() || self.files.is_loading(),
            mirrors_primary: self.primary_link.is_up() && !self.member.get().lossless.is_tainted(),
            has_kept_file: self.rescue.has_kept(self.data_version()),
        })
    }

    fn keep_data_before_release(&mut self) -> Outcome {
        self.rescue.request(Purpose::Released);
        if self.rescue.has_failed() {
            return Err("ERR This server cannot save a copy of its data. See its log");
        }
        Ok(())
    }

    fn run_in_cluster(
        &mut self,
        words: &[&str],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let args: Vec<&[u8]> =
            ["CLUSTER"].iter().chain(words).map(|word| word.as_bytes()).collect();
        match command::lookup_sub(command::get(CommandId::Cluster), args[1]) {
            Some(spec) if spec.accepts(args.len()) => {
                self.cluster_command(spec.id, &args, session, cx)
            }
            _ => answer(Err("ERR syntax error"), session, cx),
        }
    }
}

fn answer(outcome: Outcome, session: &Session, cx: &mut RequestContext<'_>) {
    let mut reply = Reply::new(cx.buffer, session.protocol);
    match outcome {
        Ok(()) => reply.ok(),
        Err(why) => reply.error(why),
    }
}
