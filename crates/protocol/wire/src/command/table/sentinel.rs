//! Commands of the group `sentinel`.

use crate::command::Command;
use crate::command::CommandId as Id;
use crate::command::builder::command;
use crate::command::flag::{ADMIN, LOADING, NONE, ONLY_SENTINEL, SENTINEL, STALE};

pub(super) const ROWS: [Command; 26] = [
    command(Id::Sentinel, "sentinel", -2, ADMIN | SENTINEL | ONLY_SENTINEL, NONE).about(
        "2.8.4",
        "",
        "Commands about the watched deployments.",
    ),
    command(Id::SentinelCkquorum, "ckquorum", 3, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("2.8.4", "", "Reports whether enough sentinels are reachable for a failover.")
        .within(Id::Sentinel),
    command(Id::SentinelConfig, "config", -4, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("6.2.0", "O(N)", "Shows or changes sentinel-wide parameters.")
        .within(Id::Sentinel),
    command(Id::SentinelDebug, "debug", -2, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("7.0.0", "O(N)", "Shows or changes the timing used in tests.")
        .within(Id::Sentinel),
    command(Id::SentinelFailover, "failover", -3, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("2.8.4", "", "Starts a failover; with COORDINATED, after an election.")
        .within(Id::Sentinel),
    command(Id::SentinelFlushconfig, "flushconfig", 2, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("2.8.4", "O(1)", "Writes the configuration file again.")
        .within(Id::Sentinel),
    command(
        Id::SentinelGetMasterAddrByName,
        "get-master-addr-by-name",
        3,
        ADMIN | SENTINEL | ONLY_SENTINEL,
        NONE,
    )
    .about("2.8.4", "O(1)", "Returns the address of a primary.")
    .within(Id::Sentinel),
    command(
        Id::SentinelGetPrimaryAddrByName,
        "get-primary-addr-by-name",
        3,
        ADMIN | SENTINEL | ONLY_SENTINEL,
        NONE,
    )
    .about("8.0.0", "O(1)", "Returns the address of a primary.")
    .within(Id::Sentinel),
    command(Id::SentinelHelp, "help", 2, LOADING | STALE | SENTINEL | ONLY_SENTINEL, NONE)
        .about("6.2.0", "O(1)", "Describes the subcommands.")
        .within(Id::Sentinel),
    command(Id::SentinelInfoCache, "info-cache", -3, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("3.2.0", "O(N)", "Shows the last INFO of each server.")
        .within(Id::Sentinel),
    command(
        Id::SentinelIsMasterDownByAddr,
        "is-master-down-by-addr",
        6,
        ADMIN | SENTINEL | ONLY_SENTINEL,
        NONE,
    )
    .about("2.8.4", "O(1)", "Asks whether a primary seems down, and for a vote.")
    .within(Id::Sentinel),
    command(
        Id::SentinelIsPrimaryDownByAddr,
        "is-primary-down-by-addr",
        6,
        ADMIN | SENTINEL | ONLY_SENTINEL,
        NONE,
    )
    .about("8.0.0", "O(1)", "Asks whether a primary seems down, and for a vote.")
    .within(Id::Sentinel),
    command(Id::SentinelMaster, "master", 3, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("2.8.4", "O(1)", "Describes one watched primary.")
        .within(Id::Sentinel),
    command(Id::SentinelMasters, "masters", 2, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("2.8.4", "O(N)", "Describes the watched primaries.")
        .within(Id::Sentinel),
    command(Id::SentinelMonitor, "monitor", 6, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("2.8.4", "O(1)", "Begins to watch a primary.")
        .within(Id::Sentinel),
    command(Id::SentinelMyid, "myid", 2, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("6.2.0", "O(1)", "Returns this sentinel's ID.")
        .within(Id::Sentinel),
    command(
        Id::SentinelPendingScripts,
        "pending-scripts",
        2,
        ADMIN | SENTINEL | ONLY_SENTINEL,
        NONE,
    )
    .about("2.8.4", "", "Lists the scripts that wait or run.")
    .within(Id::Sentinel),
    command(Id::SentinelPrimaries, "primaries", 2, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("8.0.0", "O(N)", "Describes the monitored primaries.")
        .within(Id::Sentinel),
    command(Id::SentinelPrimary, "primary", 3, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("8.0.0", "O(1)", "Describes one monitored primary.")
        .within(Id::Sentinel),
    command(Id::SentinelRemove, "remove", 3, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("2.8.4", "O(1)", "Stops watching a primary.")
        .within(Id::Sentinel),
    command(Id::SentinelReplicas, "replicas", 3, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("5.0.0", "O(N)", "Describes the replicas of a primary.")
        .within(Id::Sentinel),
    command(Id::SentinelReset, "reset", 3, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("2.8.4", "O(N)", "Forgets what was learnt about primaries.")
        .within(Id::Sentinel),
    command(Id::SentinelSentinels, "sentinels", 3, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("2.8.4", "O(N)", "Describes the other sentinels of a primary.")
        .within(Id::Sentinel),
    command(Id::SentinelSet, "set", -5, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("2.8.4", "O(1)", "Changes how a primary is watched.")
        .within(Id::Sentinel),
    command(
        Id::SentinelSimulateFailure,
        "simulate-failure",
        -3,
        ADMIN | SENTINEL | ONLY_SENTINEL,
        NONE,
    )
    .about("3.2.0", "", "Crashes at a chosen point of a failover.")
    .within(Id::Sentinel),
    command(Id::SentinelSlaves, "slaves", 3, ADMIN | SENTINEL | ONLY_SENTINEL, NONE)
        .about("2.8.0", "O(N)", "Describes the replicas of a primary.")
        .within(Id::Sentinel)
        .deprecated("5.0.0"),
];
