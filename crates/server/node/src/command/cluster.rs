//! CLUSTER: queries are answered from the current topology, and changes go to the control plane.

use crate::clustering::{
    assigned_slot, parse_slot, slot_number, topology_replies, without_timeout,
};
use crate::node::Node;
use crate::request::RequestContext;
use authority::discard::Proof;
use cluster::message::DataPlaneState;
use cluster::topology::ClientLink;
use cluster::topology::UNASSIGNED;
use cluster::{NodeId, Topology};
use machine::{Now, Out};
use session::{Mode, Queue, Session};
use store::keyspace::DbSlot;
use wire::command::CommandId;
use wire::number;
use wire::reply::{Protocol, Reply};
use wire::slot::slot;

const NOT_INTEGER: &str = "ERR value is not an integer or out of range";

impl Node {
    /// Runs a CLUSTER subcommand.
    pub(crate) fn cluster_command(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let Some(clustering) = &self.clustering else {
            return reply.error("ERR This instance has cluster support disabled");
        };
        let Some(topology) = clustering.topology().cloned() else {
            return reply.error("CLUSTERDOWN The cluster is down");
        };
        if let Err(error) = self.check_slot_command(args) {
            return reply.error(error);
        }
        let prefer = self.config.cluster.announce.endpoint.as_str();
        let link = topology_replies::link_of(session);
        match id {
            CommandId::ClusterMyid => reply.bulk(topology.me().id.as_str().as_bytes()),
            CommandId::ClusterMyshardid => reply.bulk(topology.me().shard.as_str().as_bytes()),
            CommandId::ClusterNodes => {
                reply.verbatim(*b"txt", topology_replies::nodes(&topology, link).as_bytes());
            }
            CommandId::ClusterSlots => topology_replies::slots(&topology, prefer, link, &mut reply),
            CommandId::ClusterShards => {
                topology_replies::shards(
                    &topology,
                    prefer,
                    link,
                    self.own_offset(&topology),
                    &mut reply,
                );
            }
            CommandId::ClusterInfo => self.cluster_info(&topology, cx.now, &mut reply),
            CommandId::ClusterKeyslot => reply.integer(i64::from(slot(args[2]))),
            // A tool that sees no keys would reassign the slot, losing the keys that replicas still
            // hold.
            CommandId::ClusterCountkeysinslot
            | CommandId::ClusterGetkeysinslot
            | CommandId::ClusterFlushslot
                if topology.recovering =>
            {
                reply.error("CLUSTERDOWN The cluster is down");
            }
            CommandId::ClusterCountkeysinslot => self.count_keys(session.db, args[2], &mut reply),
            CommandId::ClusterGetkeysinslot => self.get_keys(session.db, args, &mut reply),
            CommandId::ClusterSlotStats => self.slot_stats(&topology, args, &mut reply),
            CommandId::ClusterFlushslot => self.flush_slot(session.db, args, &mut reply),
            CommandId::ClusterReplicas | CommandId::ClusterSlaves => {
                replicas(&topology, args[2], link, &mut reply);
            }
            CommandId::ClusterGetslotmigrations => self.slot_jobs.describe(&mut reply),
            _ if session.transaction.running.is_some() => {
                reply.error("ERR Command not allowed inside a transaction");
            }
            CommandId::ClusterMigrateslots
            | CommandId::ClusterCancelslotmigrations
            | CommandId::ClusterSyncslots => {
                self.slot_migration_command(id, args, &topology, session, cx);
            }
            CommandId::ClusterLinks => {
                let version = if session.protocol == Protocol::Resp3 { "3" } else { "2" };
                self.ask_cluster(&[b"cluster", b"links", version.as_bytes()], session, cx.out);
            }
            CommandId::ClusterHelp => drop(session::command(id, args, Mode::Cluster, &mut reply)),
            _ => self.change_cluster(args, &topology, session, cx),
        }
    }

    /// Forwards any other subcommand to the control plane.
    fn change_cluster(
        &mut self,
        args: &[&[u8]],
        topology: &Topology,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        // A client that makes a blank node a replica loses nothing in the coming full resync.
        let is_blank = || self.data.keyspace.is_empty() && topology.shard_slots().is_empty();
        if args[1].eq_ignore_ascii_case(b"replicate") && is_blank() {
            session.written.forget();
        }
        match without_timeout(args) {
            Ok(args) if gains_slot(args, topology) && self.guard_new_slot(args, session, cx) => {}
            Ok(args) => self.ask_cluster(args, session, cx.out),
            Err(error) => Reply::new(cx.buffer, session.protocol).error(error),
        }
    }

    fn cluster_info(&self, topology: &Topology, now: Now, reply: &mut Reply<'_>) {
        let mut text = info(topology, self.is_unleased(now));
        if let count @ 1.. = self.unowned_keys() {
            text += &format!("cluster_unowned_keys:{count}\r\n");
        }
        reply.verbatim(*b"txt", text.as_bytes());
    }

    /// A replica that cannot be promoted reports 0, as it does to its peers.
    fn own_offset(&self, topology: &Topology) -> u64 {
        let has_offset = self.role.is_primary() || topology.me().data.offset > 0;
        if has_offset { self.stream.confirmed() } else { 0 }
    }

    /// Whether this node rejects writes to its slots because it has no lease.
    pub(super) fn is_unleased(&self, now: Now) -> bool {
        let lacks_lease =
            self.clustering.as_ref().is_some_and(|cluster| cluster.lacks_lease(now.mono));
        lacks_lease && !self.pause.is_failover()
    }

    fn count_keys(&self, db: u32, slot: &[u8], reply: &mut Reply<'_>) {
        match (number::parse_i64(slot), slot_number(slot)) {
            (None, _) => reply.error(NOT_INTEGER),
            (_, Some(slot)) => reply.integer(self.keys_in(db, slot) as i64),
            (_, None) => reply.error("ERR Invalid slot"),
        }
    }

    /// CLUSTER FLUSHSLOT. The memory is always freed in the background.
    fn flush_slot(&mut self, db: u32, args: &[&[u8]], reply: &mut Reply<'_>) {
        let is_mode = |word: &[u8]| matches!(&*word.to_ascii_lowercase(), b"sync" | b"async");
        match (parse_slot(args[2]), &args[3..]) {
            (_, [_, _, ..]) => reply.error(&syntax_error(args[1])),
            (Err(error), _) => reply.error(error),
            (_, [mode]) if !is_mode(mode) => reply.error("ERR syntax error"),
            (Ok(slot), _) => {
                self.delete_slots(&[slot].into_iter().collect(), db, &Proof::by_command());
                reply.ok();
            }
        }
    }

    fn keys_in(&self, db: u32, slot: u16) -> usize {
        self.data.keyspace.visible_table(DbSlot::new(db, slot)).map_or(0, |table| table.len())
    }

    /// Forwards a CLUSTER command to the control plane. The client waits for the reply.
    fn ask_cluster(&mut self, args: &[&[u8]], session: &mut Session, out: &mut Out) {
        let command = (words(args), self.dataset_facts(args));
        if let Some(clustering) = &mut self.clustering {
            clustering.submit_command(command, session, out);
        }
    }

    /// Whether a command may be forwarded with the rest of its transaction.
    pub(crate) fn may_ask_cluster(&mut self, args: &[&[u8]]) -> bool {
        self.check_slot_command(args).is_ok()
    }

    /// Forwards the commands of a transaction to the control plane as one request.
    pub(crate) fn ask_cluster_all(&mut self, queue: &Queue, session: &mut Session, out: &mut Out) {
        let mut commands = Vec::new();
        for index in 0..queue.requests.len() {
            let (_, args, _) = queue.requests.get(index);
            // The control plane rejects an invalid option.
            let args = without_timeout(&args).unwrap_or(&args);
            commands.push((words(args), self.dataset_facts(args)));
        }
        if let Some(clustering) = &mut self.clustering {
            clustering.submit_transaction(commands, session, out);
        }
    }

    /// Returns the facts about the dataset that the control plane needs for a command. They stay
    /// valid until its reply.
    fn dataset_facts(&mut self, args: &[&[u8]]) -> DataPlaneState {
        let slot = assigned_slot(args);
        if let (Some(slot), Some(clustering)) = (slot, &self.clustering) {
            self.migrations.close_slot(clustering.next_number(), slot);
        }
        DataPlaneState {
            no_keys: self.data.keyspace.is_empty(),
            keys_in_slot: slot.map_or(0, |slot| {
                (0..self.data.keyspace.databases()).map(|db| self.keys_in(db, slot) as u64).sum()
            }),
            no_replicas: self.replica_links.replicas().is_empty()
                && self.clustering.as_ref().is_none_or(|cluster| cluster.live_replicas() == 0),
        }
    }

    fn get_keys(&self, db: u32, args: &[&[u8]], reply: &mut Reply<'_>) {
        let (Some(_), Some(count)) = (number::parse_i64(args[2]), number::parse_i64(args[3]))
        else {
            return reply.error(NOT_INTEGER);
        };
        let (Some(slot), Ok(count)) = (slot_number(args[2]), usize::try_from(count)) else {
            return reply.error("ERR Invalid slot or number of keys");
        };
        let count = count.min(self.keys_in(db, slot));
        reply.array(count);
        let Some(table) = self.data.keyspace.table(DbSlot::new(db, slot)) else { return };
        let (mut position, mut left) = (0, count);
        while left > 0 {
            position = table.scan(position, |entry| {
                if left > 0 {
                    left -= 1;
                    reply.bulk(entry.key());
                }
            });
            if position == 0 {
                break;
            }
        }
    }
}

/// The error for a subcommand whose arguments have none of its forms.
pub(super) fn syntax_error(name: &[u8]) -> String {
    let name = String::from_utf8_lossy(name);
    format!("ERR unknown subcommand or wrong number of arguments for '{name}'. Try CLUSTER HELP.")
}

/// Whether CLUSTER SETSLOT begins the move of another node's slot to this one.
fn gains_slot(args: &[&[u8]], topology: &Topology) -> bool {
    let [_, name, slot, how, node] = args else { return false };
    let is_foreign = |slot| topology.owner(slot).is_some() && !topology.is_mine(slot);
    // Once keys may have moved, the slot is better off with them.
    let is_importing =
        |slot| topology.moving.as_ref().is_some_and(|moving| moving.from.contains_key(&slot));
    name.eq_ignore_ascii_case(b"setslot")
        && slot_number(slot).is_some_and(|slot| is_foreign(slot) && !is_importing(slot))
        && (how.eq_ignore_ascii_case(b"importing")
            || how.eq_ignore_ascii_case(b"node") && *node == topology.me().id.0)
}

/// Copies the arguments after CLUSTER.
fn words(args: &[&[u8]]) -> Vec<Vec<u8>> {
    args[1..].iter().map(|word| word.to_vec()).collect()
}

fn replicas(topology: &Topology, id: &[u8], link: ClientLink, reply: &mut Reply<'_>) {
    let Some(node) = NodeId::parse(id).and_then(|id| topology.node(id)) else {
        let id = String::from_utf8_lossy(id);
        return reply.error(&format!("ERR Unknown node {id}"));
    };
    if node.primary.is_some() {
        return reply.error("ERR The specified node is not a master");
    }
    let lines: Vec<String> = topology
        .replicas(node.id)
        .map(|replica| topology_replies::line(topology, replica, link))
        .collect();
    reply.bulks(lines.iter());
}

/// CLUSTER INFO. `unleased`: this node rejects writes because it has no lease.
pub(super) fn info(topology: &Topology, unleased: bool) -> String {
    let mut counts = [0; 4];
    for owner in topology.owners.iter().filter(|owner| **owner != UNASSIGNED) {
        let owner = &topology.nodes[usize::from(*owner)];
        counts[0] += 1;
        let state = if owner.fail {
            3
        } else if owner.pfail {
            2
        } else {
            1
        };
        counts[state] += 1;
    }
    let me = topology.me();
    let my_epoch = me
        .primary
        .and_then(|id| topology.node(id))
        .map_or(me.config_epoch, |primary| primary.config_epoch);
    let fields = [
        ("cluster_state", String::from(if topology.ok && !unleased { "ok" } else { "fail" })),
        ("cluster_slots_assigned", counts[0].to_string()),
        ("cluster_slots_ok", counts[1].to_string()),
        ("cluster_slots_pfail", counts[2].to_string()),
        ("cluster_slots_fail", counts[3].to_string()),
        ("cluster_known_nodes", topology.nodes.len().to_string()),
        ("cluster_size", topology.size.to_string()),
        ("cluster_current_epoch", topology.current_epoch.to_string()),
        ("cluster_my_epoch", my_epoch.to_string()),
    ];
    let fields = fields.into_iter().map(|(name, value)| (name.to_string(), value));
    let lease = unleased.then(|| ("cluster_write_lease".into(), "missing".into()));
    let all = fields.chain(topology.traffic.fields()).chain(lease);
    all.map(|(name, value)| format!("{name}:{value}\r\n")).collect()
}
