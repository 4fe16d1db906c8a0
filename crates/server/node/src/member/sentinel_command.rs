//! The subcommands of SENTINEL by which clients find the primary of a replica set.

use crate::node::Node;
use crate::request::RequestContext;
use deployment::Report;
use lossless::Address;
use session::Session;
use wire::command::{Command, CommandId as Id};
use wire::reply::Reply;

type Fields = Vec<(&'static str, String)>;

impl Node {
    /// Whether this is a command of Sentinels that a server of a replica set knows too.
    #[cold]
    pub(crate) fn answers_as_sentinel(&self, spec: &Command) -> bool {
        self.config.is_replica_set()
            && matches!(
                spec.id,
                Id::Sentinel
                    | Id::SentinelFailover
                    | Id::SentinelGetMasterAddrByName
                    | Id::SentinelGetPrimaryAddrByName
                    | Id::SentinelMaster
                    | Id::SentinelMasters
                    | Id::SentinelMyid
                    | Id::SentinelPrimaries
                    | Id::SentinelPrimary
                    | Id::SentinelReplicas
                    | Id::SentinelSentinels
                    | Id::SentinelSlaves
            )
    }

    pub(crate) fn sentinel_command(
        &mut self,
        id: Id,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        session.modes.is_observer = true;
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let is_named =
            words.first().is_some_and(|name| *name == self.config.deployment.name.as_bytes());
        let primary =
            self.member.get().proxy_route.primary().filter(|_| is_named || words.is_empty());
        match (id, primary) {
            (Id::SentinelMyid, _) => reply.bulk(self.member.get().profile.id().as_str().as_bytes()),
            (Id::SentinelMasters | Id::SentinelPrimaries, _) => {
                write_all(
                    primary.map(|primary| self.primary_fields(primary)).into_iter().collect(),
                    &mut reply,
                );
            }
            (Id::SentinelGetMasterAddrByName | Id::SentinelGetPrimaryAddrByName, _) => {
                // The client then asks another server.
                let Some(primary) = primary.filter(|own| self.is_primary_confirmed(own)) else {
                    return reply.null_array();
                };
                reply.array(2);
                reply.bulk(primary.host().as_bytes());
                reply.bulk(primary.port().to_string().as_bytes());
            }
            (_, None) => reply.error("ERR No such master with that name"),
            (Id::SentinelMaster | Id::SentinelPrimary, Some(primary)) => {
                write(&self.primary_fields(primary), &mut reply);
            }
            (Id::SentinelSentinels, _) => {
                let others = self.peer_reports().filter(|(_, report)| report.run != self.run_id);
                let describe = |(at, report): (_, &Report)| {
                    fields(report.node.clone(), at, &report.node, "sentinel")
                };
                write_all(others.map(describe).collect(), &mut reply);
            }
            (Id::SentinelFailover, Some(primary)) => match self.successor(|_| true) {
                _ if self.failover.is_on() || self.member.is_handing_over() => {
                    reply.error("INPROG Failover already in progress");
                }
                Some(successor) => {
                    reply.ok();
                    self.hand_over(successor, cx.now, cx.out);
                }
                None if self.member.is_elected() => {
                    reply.error("NOGOODSLAVE No suitable replica to promote");
                }
                None => {
                    reply.error(&format!("ERR Send SENTINEL FAILOVER to the primary, {primary}"))
                }
            },
            (_, Some(primary)) => {
                let replicas =
                    self.peer_reports().filter(|(_, report)| report.replication.is_replica);
                write_all(
                    replicas.map(|(at, report)| replica_fields(at, report, primary)).collect(),
                    &mut reply,
                );
            }
        }
    }

    /// The members that answer, including this one.
    pub(super) fn peer_reports(&self) -> impl Iterator<Item = (&Address, &Report)> {
        let deployment = self.member.membership().map(|membership| membership.deployment);
        let reports = self.member.get().manager.reports().map(|(_, report)| report);
        let members = reports.filter(move |peer| {
            peer.deployment == deployment
                && (deployment.is_some() || peer.name == self.config.deployment.name)
        });
        let located = members.filter_map(|report| Some((report.address.as_ref()?, report)));
        located.collect::<std::collections::BTreeMap<_, _>>().into_iter()
    }

    /// Whether clients should connect to the primary that this server knows. A primary without its
    /// lease may be cut off from the other servers, which have then elected a successor.
    fn is_primary_confirmed(&self, address: &Address) -> bool {
        let is_own = self.identity().is_some_and(|own| own.address == *address);
        let lacks_lease = is_own && self.is_member() && !self.member.is_serving();
        self.member.get().proxy_route.has_target() && !lacks_lease
    }

    fn primary_fields(&self, address: &Address) -> Fields {
        let own = self.peer_reports().find(|(at, _)| *at == address).map(|(_, report)| report);
        let is_down = !self.is_primary_confirmed(address)
            || self.member.get().lossless.protocol().is_vacant();
        let flags = if is_down { "s_down,o_down,master" } else { "master" };
        let name = self.config.deployment.name.clone();
        let mut all = fields(name, address, own.map_or("", |report| &report.run), flags);
        let witnesses = self.config.lossless.addresses().len();
        all.extend([
            ("role-reported", "master".into()),
            ("config-epoch", own.map_or(0, |report| report.lossless.term).to_string()),
            (
                "num-slaves",
                self.peer_reports()
                    .filter(|(_, report)| report.replication.is_replica)
                    .count()
                    .to_string(),
            ),
            (
                "num-other-sentinels",
                self.config
                    .declaration()
                    .peers
                    .len()
                    .max(self.peer_reports().count())
                    .saturating_sub(1)
                    .to_string(),
            ),
            ("quorum", (witnesses / 2 + 1).to_string()),
        ]);
        all
    }
}

fn fields(name: String, address: &Address, run_id: &str, flags: &str) -> Fields {
    let (ip, port) = (address.host().into(), address.port().to_string());
    vec![
        ("name", name),
        ("ip", ip),
        ("port", port),
        ("runid", run_id.into()),
        ("flags", flags.into()),
    ]
}

fn replica_fields(address: &Address, report: &Report, primary: &Address) -> Fields {
    // Clients that read from replicas skip one that is down.
    let flags = if report.replication.is_linked { "slave" } else { "s_down,slave" };
    let mut all = fields(address.to_string(), address, &report.run, flags);
    all.extend([
        ("role-reported", "slave".into()),
        ("master-link-status", if report.replication.is_linked { "ok" } else { "err" }.into()),
        ("master-host", primary.host().into()),
        ("master-port", primary.port().to_string()),
        ("slave-repl-offset", report.replication.offset.to_string()),
    ]);
    all
}

fn write(fields: &Fields, reply: &mut Reply<'_>) {
    reply.map(fields.len());
    for (name, value) in fields {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
}

fn write_all(all: Vec<Fields>, reply: &mut Reply<'_>) {
    reply.array(all.len());
    for fields in &all {
        write(fields, reply);
    }
}
