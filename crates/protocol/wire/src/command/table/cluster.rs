//! Commands of the group `cluster`.

use crate::command::Command;
use crate::command::CommandId as Id;
use crate::command::builder::{command, key};
use crate::command::category::{IN_CONNECTION, IN_DANGEROUS, IN_KEYSPACE};
use crate::command::flag::{
    ADMIN, FAST, LOADING, NO_ASYNC_LOADING, NONE, NOSCRIPT, READONLY, STALE,
    TOUCHES_ARBITRARY_KEYS, WRITE,
};
use crate::command::keys::uses::NOT_KEY;

pub(super) const ROWS: [Command; 40] = [
    command(Id::Asking, "asking", 1, FAST, IN_CONNECTION).about(
        "3.0.0",
        "O(1)",
        "Lets the next command in while its slot is imported.",
    ),
    command(Id::Cluster, "cluster", -2, NONE, NONE).about(
        "3.0.0",
        "",
        "Commands about the cluster.",
    ),
    command(Id::ClusterAddslots, "addslots", -3, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("3.0.0", "O(N)", "Gives slots to this node.")
        .within(Id::Cluster),
    command(Id::ClusterAddslotsrange, "addslotsrange", -4, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("7.0.0", "O(N)", "Gives ranges of slots to this node.")
        .within(Id::Cluster),
    command(Id::ClusterBumpepoch, "bumpepoch", 2, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("3.0.0", "O(1)", "Raises the configuration epoch.")
        .within(Id::Cluster)
        .tips(&["nondeterministic_output"]),
    command(
        Id::ClusterCancelslotmigrations,
        "cancelslotmigrations",
        2,
        NO_ASYNC_LOADING | ADMIN | STALE,
        NONE,
    )
    .about("9.0.0", "O(N)", "Cancels this node's outgoing slot migrations.")
    .within(Id::Cluster),
    command(Id::ClusterCountFailureReports, "count-failure-reports", 3, ADMIN | STALE, NONE)
        .about("3.0.0", "O(N)", "Counts the peers that report a node as failing.")
        .within(Id::Cluster)
        .tips(&["nondeterministic_output"]),
    command(Id::ClusterCountkeysinslot, "countkeysinslot", 3, STALE, NONE)
        .about("3.0.0", "O(1)", "Counts the keys in a slot.")
        .within(Id::Cluster),
    command(Id::ClusterDelslots, "delslots", -3, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("3.0.0", "O(N)", "Makes this node forget the owners of slots.")
        .within(Id::Cluster),
    command(Id::ClusterDelslotsrange, "delslotsrange", -4, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("7.0.0", "O(N)", "Makes this node forget the owners of slot ranges.")
        .within(Id::Cluster),
    command(Id::ClusterFailover, "failover", -2, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("3.0.0", "O(1)", "Makes this replica take over from its primary.")
        .within(Id::Cluster),
    command(Id::ClusterFlushslot, "flushslot", -3, WRITE | NO_ASYNC_LOADING | ADMIN, IN_KEYSPACE)
        .about("9.0.0", "O(N)", "Deletes the keys in a slot.")
        .within(Id::Cluster),
    command(Id::ClusterFlushslots, "flushslots", 2, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("3.0.0", "O(1)", "Makes this node own no slot.")
        .within(Id::Cluster),
    command(Id::ClusterForget, "forget", 3, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("3.0.0", "O(1)", "Removes a node from this node's view.")
        .within(Id::Cluster),
    command(Id::ClusterGetkeysinslot, "getkeysinslot", 4, STALE, NONE)
        .about("3.0.0", "O(N)", "Lists keys in a slot.")
        .within(Id::Cluster)
        .tips(&["nondeterministic_output"]),
    command(
        Id::ClusterGetslotmigrations,
        "getslotmigrations",
        2,
        NO_ASYNC_LOADING | ADMIN | STALE,
        NONE,
    )
    .about("9.0.0", "O(N)", "Lists running and recent slot migrations.")
    .within(Id::Cluster),
    command(Id::ClusterHelp, "help", 2, LOADING | STALE, NONE)
        .about("5.0.0", "O(1)", "Describes the subcommands.")
        .within(Id::Cluster),
    command(Id::ClusterInfo, "info", 2, STALE, NONE)
        .about("3.0.0", "O(1)", "Reports the state of the cluster.")
        .within(Id::Cluster)
        .tips(&["nondeterministic_output"]),
    command(Id::ClusterKeyslot, "keyslot", 3, STALE, NONE)
        .about("3.0.0", "O(N)", "Returns the slot of a key.")
        .within(Id::Cluster),
    command(Id::ClusterLinks, "links", 2, STALE, NONE)
        .about("7.0.0", "O(N)", "Lists the links to the other nodes.")
        .within(Id::Cluster)
        .tips(&["nondeterministic_output"]),
    command(Id::ClusterMeet, "meet", -4, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("3.0.0", "O(1)", "Introduces another node.")
        .within(Id::Cluster),
    command(Id::ClusterMigrateslots, "migrateslots", -4, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("9.0.0", "O(N)", "Migrates slots to other primaries atomically.")
        .within(Id::Cluster),
    command(Id::ClusterMyid, "myid", 2, STALE, NONE)
        .about("3.0.0", "O(1)", "Returns this node's ID.")
        .within(Id::Cluster),
    command(Id::ClusterMyshardid, "myshardid", 2, STALE, NONE)
        .about("7.2.0", "O(1)", "Returns this node's shard ID.")
        .within(Id::Cluster)
        .tips(&["nondeterministic_output"]),
    command(Id::ClusterNodes, "nodes", 2, STALE, NONE)
        .about("3.0.0", "O(N)", "Describes the cluster as this node sees it.")
        .within(Id::Cluster)
        .tips(&["nondeterministic_output"]),
    command(Id::ClusterReplicas, "replicas", 3, ADMIN | STALE, NONE)
        .about("5.0.0", "O(N)", "Lists the replicas of a primary.")
        .within(Id::Cluster)
        .tips(&["nondeterministic_output"]),
    command(Id::ClusterReplicate, "replicate", -3, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("3.0.0", "O(1)", "Makes this node a replica of a primary.")
        .within(Id::Cluster),
    command(Id::ClusterReset, "reset", -2, ADMIN | STALE | NOSCRIPT, NONE)
        .about("3.0.0", "O(N)", "Makes this node forget the cluster.")
        .within(Id::Cluster),
    command(Id::ClusterSaveconfig, "saveconfig", 2, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("3.0.0", "O(1)", "Writes the cluster's state to disk.")
        .within(Id::Cluster),
    command(
        Id::ClusterSetConfigEpoch,
        "set-config-epoch",
        3,
        NO_ASYNC_LOADING | ADMIN | STALE,
        NONE,
    )
    .about("3.0.0", "O(1)", "Sets the configuration epoch of a new node.")
    .within(Id::Cluster),
    command(Id::ClusterSetslot, "setslot", -4, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("3.0.0", "O(1)", "Moves a slot from hand to hand.")
        .within(Id::Cluster),
    command(Id::ClusterShards, "shards", 2, LOADING | STALE, NONE)
        .about("7.0.0", "O(N)", "Describes the shards and their nodes.")
        .within(Id::Cluster)
        .tips(&["nondeterministic_output"]),
    command(Id::ClusterSlaves, "slaves", 3, ADMIN | STALE, NONE)
        .about("3.0.0", "O(N)", "Lists the replicas of a primary.")
        .within(Id::Cluster)
        .tips(&["nondeterministic_output"])
        .deprecated("5.0.0"),
    command(Id::ClusterSlotStats, "slot-stats", -4, LOADING | STALE, NONE)
        .about("8.0.0", "O(N)", "Reports the keys, memory, CPU time and traffic of slots.")
        .within(Id::Cluster)
        .tips(&["nondeterministic_output", "request_policy:all_shards"]),
    command(Id::ClusterSlots, "slots", 2, LOADING | STALE, NONE)
        .about("3.0.0", "O(N)", "Reports which nodes serve which slots.")
        .within(Id::Cluster)
        .tips(&["nondeterministic_output"])
        .deprecated("7.0.0"),
    command(Id::ClusterSyncslots, "syncslots", -3, NO_ASYNC_LOADING | ADMIN | STALE, NONE)
        .about("9.0.0", "O(1)", "Used internally by atomic slot migration.")
        .within(Id::Cluster),
    command(Id::Clusterscan, "clusterscan", -2, READONLY | TOUCHES_ARBITRARY_KEYS, IN_KEYSPACE)
        .about("9.1.0", "O(N)", "Iterates over the keys of the whole cluster.")
        .keys(&[key(1, NOT_KEY)])
        .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"]),
    command(Id::Readonly, "readonly", 1, FAST | LOADING | STALE, IN_CONNECTION).about(
        "3.0.0",
        "O(1)",
        "Lets this connection read from a replica.",
    ),
    command(Id::Readwrite, "readwrite", 1, FAST | LOADING | STALE, IN_CONNECTION).about(
        "3.0.0",
        "O(1)",
        "Ends reading from a replica.",
    ),
    // Only accepted from a Redis primary and in its AOF.
    command(Id::Trimslots, "trimslots", -5, WRITE, IN_KEYSPACE | IN_DANGEROUS)
        .about("8.4.0", "O(N)", "Deletes the keys in slots that have been migrated.")
        .system()
        .unimplemented(),
];
