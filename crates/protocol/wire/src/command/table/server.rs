//! Commands of the group `server`.

use crate::command::Command;
use crate::command::CommandId as Id;
use crate::command::builder::{command, key};
use crate::command::category::{IN_ADMIN, IN_CONNECTION, IN_DANGEROUS, IN_KEYSPACE};
use crate::command::flag::{
    ADMIN, ALLOW_BUSY, ASKING, DENYOOM, FAST, LOADING, MAY_REPLICATE, NO_ASYNC_LOADING, NO_AUTH,
    NO_MULTI, NONE, NOSCRIPT, PROTECTED, READONLY, SENTINEL, SKIP_MONITOR, STALE, WRITE,
};
use crate::command::keys::uses::{OW, RO, UPDATE};

/// The flags of a command that a proxy sends before its client's first request.
const HANDSHAKE: u32 = NOSCRIPT | NO_MULTI | LOADING | STALE | ALLOW_BUSY;
/// A proxy sends this command as any user. The command itself requires authentication.
const REPLY_LOG: u32 = NOSCRIPT | NO_MULTI | NO_AUTH | MAY_REPLICATE | SKIP_MONITOR;

pub(super) static ROWS: [Command; 108] = [
    command(Id::Acl, "acl", -2, SENTINEL, NONE).about("6.0.0", "", "Commands about access rules."),
    command(Id::AclCat, "cat", -2, NOSCRIPT | LOADING | STALE | SENTINEL, NONE)
        .about("6.0.0", "O(1)", "Lists the command categories, or the commands of one.")
        .within(Id::Acl),
    command(Id::AclDeluser, "deluser", -3, ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL, NONE)
        .about("6.0.0", "O(1)", "Removes users and closes their connections.")
        .within(Id::Acl)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    command(Id::AclDryrun, "dryrun", -4, ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL, NONE)
        .about("7.0.0", "O(1)", "Reports whether a user could run a command, without running it.")
        .within(Id::Acl),
    command(Id::AclGenpass, "genpass", -2, NOSCRIPT | LOADING | STALE | SENTINEL, NONE)
        .about("6.0.0", "O(1)", "Makes a random password.")
        .within(Id::Acl),
    command(Id::AclGetuser, "getuser", 3, ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL, NONE)
        .about("6.0.0", "O(N)", "Shows the rules of one user.")
        .within(Id::Acl),
    command(Id::AclHelp, "help", 2, LOADING | STALE | SENTINEL, NONE)
        .about("6.0.0", "O(1)", "Describes the subcommands.")
        .within(Id::Acl),
    command(Id::AclList, "list", 2, ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL, NONE)
        .about("6.0.0", "O(N)", "Lists all users as rules that recreate them.")
        .within(Id::Acl),
    command(Id::AclLoad, "load", 2, ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL, NONE)
        .about("6.0.0", "O(N)", "Reads the users again from the ACL file.")
        .within(Id::Acl),
    command(Id::AclLog, "log", -2, ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL, NONE)
        .about("6.0.0", "O(N)", "Shows recent refusals, or forgets them.")
        .within(Id::Acl),
    command(Id::AclSave, "save", 2, ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL, NONE)
        .about("6.0.0", "O(N)", "Writes the users to the ACL file.")
        .within(Id::Acl)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    command(Id::AclSetuser, "setuser", -3, ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL, NONE)
        .about("6.0.0", "O(N)", "Creates a user or changes its rules.")
        .within(Id::Acl)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    command(Id::AclUsers, "users", 2, ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL, NONE)
        .about("6.0.0", "O(N)", "Lists the names of all users.")
        .within(Id::Acl),
    command(Id::AclWhoami, "whoami", 2, NOSCRIPT | LOADING | STALE | SENTINEL, NONE)
        .about("6.0.0", "O(1)", "Reports which user this connection acts as.")
        .within(Id::Acl),
    command(Id::Bgrewriteaof, "bgrewriteaof", 1, NO_ASYNC_LOADING | ADMIN | NOSCRIPT, NONE).about(
        "1.0.0",
        "O(1)",
        "Rewrites the append-only file in the background.",
    ),
    command(Id::Bgsave, "bgsave", -1, NO_ASYNC_LOADING | ADMIN | NOSCRIPT, NONE).about(
        "1.0.0",
        "O(1)",
        "Saves a snapshot in the background.",
    ),
    command(Id::Command, "command", -1, LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("2.8.13", "O(N)", "Describes all commands.")
        .tips(&["nondeterministic_output_order"]),
    command(Id::CommandCount, "count", 2, LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("2.8.13", "O(1)", "Counts the commands.")
        .within(Id::Command),
    command(Id::CommandDocs, "docs", -2, LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("7.0.0", "O(N)", "Documents commands for people.")
        .within(Id::Command)
        .tips(&["nondeterministic_output_order"]),
    command(Id::CommandGetkeys, "getkeys", -3, LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("2.8.13", "O(N)", "Finds the keys in a command line.")
        .within(Id::Command),
    command(
        Id::CommandGetkeysandflags,
        "getkeysandflags",
        -3,
        LOADING | STALE | SENTINEL,
        IN_CONNECTION,
    )
    .about("7.0.0", "O(N)", "Finds the keys in a command line and how each is used.")
    .within(Id::Command),
    command(Id::CommandHelp, "help", 2, LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("5.0.0", "O(1)", "Describes the subcommands.")
        .within(Id::Command),
    command(Id::CommandInfo, "info", -2, LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("2.8.13", "O(N)", "Describes the given commands.")
        .within(Id::Command)
        .tips(&["nondeterministic_output_order"]),
    command(Id::CommandList, "list", -2, LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("7.0.0", "O(N)", "Lists the names of commands.")
        .within(Id::Command)
        .tips(&["nondeterministic_output_order"]),
    command(Id::Commandlog, "commandlog", -2, NONE, NONE).about(
        "8.1.0",
        "",
        "Commands about slow commands and large requests and replies.",
    ),
    command(Id::CommandlogGet, "get", 4, ADMIN | LOADING | STALE, NONE)
        .about("8.1.0", "O(N)", "Shows the newest entries of a command log.")
        .within(Id::Commandlog)
        .tips(&["request_policy:all_nodes", "nondeterministic_output"]),
    command(Id::CommandlogHelp, "help", 2, LOADING | STALE, NONE)
        .about("8.1.0", "O(1)", "Describes the subcommands.")
        .within(Id::Commandlog),
    command(Id::CommandlogLen, "len", 3, ADMIN | LOADING | STALE, NONE)
        .about("8.1.0", "O(1)", "Counts the entries of a command log.")
        .within(Id::Commandlog)
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"]),
    command(Id::CommandlogReset, "reset", 3, ADMIN | LOADING | STALE, NONE)
        .about("8.1.0", "O(N)", "Empties a command log.")
        .within(Id::Commandlog)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    command(Id::Config, "config", -2, NONE, NONE).about(
        "2.0.0",
        "",
        "Commands about configuration.",
    ),
    command(Id::ConfigGet, "get", -3, ADMIN | NOSCRIPT | LOADING | STALE, NONE)
        .about("2.0.0", "O(N)", "Shows parameters whose names match.")
        .within(Id::Config),
    command(Id::ConfigHelp, "help", 2, LOADING | STALE, NONE)
        .about("5.0.0", "O(1)", "Describes the subcommands.")
        .within(Id::Config),
    command(Id::ConfigResetstat, "resetstat", 2, ADMIN | NOSCRIPT | LOADING | STALE, NONE)
        .about("2.0.0", "O(1)", "Sets the statistics back to zero.")
        .within(Id::Config)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    command(Id::ConfigRewrite, "rewrite", 2, ADMIN | NOSCRIPT | LOADING | STALE, NONE)
        .about("2.8.0", "O(1)", "Writes the parameters in force to the configuration file.")
        .within(Id::Config)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    command(Id::ConfigSet, "set", -4, ADMIN | NOSCRIPT | LOADING | STALE, NONE)
        .about("2.0.0", "O(N)", "Changes parameters of the running server.")
        .within(Id::Config)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    command(Id::Dbsize, "dbsize", 1, READONLY | FAST, IN_KEYSPACE)
        .about("1.0.0", "O(1)", "Counts the keys of the selected database.")
        .tips(&["request_policy:all_shards", "response_policy:agg_sum"]),
    command(Id::Debug, "debug", -2, ADMIN | NOSCRIPT | LOADING | STALE | PROTECTED, NONE)
        .about("1.0.0", "", "Commands for testing the server itself.")
        .system(),
    command(Id::Deployment, "deployment", -2, NONE, NONE).about(
        "7.2.4",
        "",
        "Commands of a deployment that manages itself.",
    ),
    command(Id::DeploymentCompare, "compare", 3, HANDSHAKE | NO_AUTH | SKIP_MONITOR, NONE)
        .about("7.2.4", "O(N)", "Tells an unauthenticated server whether it is superseded.")
        .within(Id::Deployment),
    command(Id::DeploymentHelp, "help", 2, LOADING | STALE, NONE)
        .about("7.2.4", "O(1)", "Describes the subcommands.")
        .within(Id::Deployment),
    command(Id::DeploymentLogin, "login", -3, HANDSHAKE | ADMIN, NONE)
        .about("7.2.4", "O(N)", "Authenticates a proxy port's client by its certificate.")
        .within(Id::Deployment),
    command(Id::DeploymentMerge, "merge", 4, ADMIN | NOSCRIPT | NO_MULTI | LOADING | STALE, NONE)
        .about("7.2.4", "O(N)", "Exchanges the deployment's settings with another server.")
        .within(Id::Deployment),
    command(Id::DeploymentOrder, "order", -4, ADMIN | NOSCRIPT | NO_MULTI | STALE, NONE)
        .about("7.2.4", "O(N)", "Carries out one step of the deployment's manager.")
        .within(Id::Deployment),
    command(Id::DeploymentProxied, "proxied", -2, HANDSHAKE | NO_AUTH, NONE)
        .about("7.2.4", "O(1)", "Marks the connection as one that comes through a proxy port.")
        .within(Id::Deployment),
    command(Id::DeploymentReplies, "replies", -3, REPLY_LOG, NONE)
        .about("7.2.4", "O(N)", "Opens or fetches the reply log of a proxy's client.")
        .within(Id::Deployment),
    command(Id::DeploymentReport, "report", -2, ADMIN | NOSCRIPT | LOADING | STALE, NONE)
        .about("7.2.4", "O(N)", "Describes this server to the deployment's manager.")
        .within(Id::Deployment)
        .tips(&["nondeterministic_output"]),
    command(Id::DeploymentRoute, "route", -2, HANDSHAKE | NO_AUTH | SKIP_MONITOR, NONE)
        .about("7.2.4", "O(N)", "Tells a standalone proxy the topology and the primary.")
        .within(Id::Deployment)
        .tips(&["nondeterministic_output"]),
    command(
        Id::DeploymentSettings,
        "settings",
        -3,
        ADMIN | NOSCRIPT | NO_MULTI | LOADING | STALE,
        NONE,
    )
    .about("7.2.4", "O(N)", "Lists or drops the settings that override the servers' files.")
    .within(Id::Deployment),
    command(Id::Eventlog, "eventlog", -2, SENTINEL, NONE).about(
        "7.2.4",
        "",
        "Commands about the history of starts and failovers.",
    ),
    command(Id::EventlogGet, "get", -2, ADMIN | LOADING | STALE | SENTINEL, NONE)
        .about("7.2.4", "O(N)", "Shows the newest starts, role changes and failovers.")
        .within(Id::Eventlog)
        .tips(&["nondeterministic_output"]),
    command(Id::EventlogHelp, "help", 2, LOADING | STALE | SENTINEL, NONE)
        .about("7.2.4", "O(1)", "Describes the subcommands.")
        .within(Id::Eventlog),
    command(Id::Failover, "failover", -1, ADMIN | NOSCRIPT | STALE, NONE).about(
        "6.2.0",
        "O(1)",
        "Hands the primary role over to a replica in an orderly way.",
    ),
    command(Id::Flushall, "flushall", -1, WRITE, IN_KEYSPACE | IN_DANGEROUS)
        .about("1.0.0", "O(N)", "Removes all keys of all databases.")
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"]),
    command(Id::Flushdb, "flushdb", -1, WRITE, IN_KEYSPACE | IN_DANGEROUS)
        .about("1.0.0", "O(N)", "Removes all keys of the selected database.")
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"]),
    command(Id::Hotkeys, "hotkeys", -2, NONE, NONE).about(
        "8.6.0",
        "",
        "Commands that find the busiest keys.",
    ),
    command(Id::HotkeysGet, "get", 2, ADMIN | NOSCRIPT, NONE)
        .about("8.6.0", "O(K)", "Returns the keys with the most CPU time and traffic.")
        .within(Id::Hotkeys)
        .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"]),
    command(Id::HotkeysHelp, "help", 2, LOADING | STALE, NONE)
        .about("8.6.1", "O(1)", "Describes the subcommands.")
        .within(Id::Hotkeys),
    command(Id::HotkeysReset, "reset", 2, ADMIN | NOSCRIPT, NONE)
        .about("8.6.0", "O(1)", "Discards the results.")
        .within(Id::Hotkeys)
        .tips(&["request_policy:special"]),
    command(Id::HotkeysStart, "start", -2, ADMIN | NOSCRIPT, NONE)
        .about("8.6.0", "O(1)", "Begins to track keys.")
        .within(Id::Hotkeys)
        .tips(&["request_policy:special"]),
    command(Id::HotkeysStop, "stop", 2, ADMIN | NOSCRIPT, NONE)
        .about("8.6.0", "O(1)", "Ends the tracking of keys.")
        .within(Id::Hotkeys)
        .tips(&["request_policy:special"]),
    command(Id::Info, "info", -1, LOADING | STALE | SENTINEL, IN_DANGEROUS)
        .about("1.0.0", "O(1)", "Reports figures about the server.")
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
    command(Id::Lastsave, "lastsave", 1, LOADING | STALE | FAST, IN_ADMIN | IN_DANGEROUS)
        .about("1.0.0", "O(1)", "Reports when the last snapshot was saved.")
        .tips(&["nondeterministic_output"]),
    command(Id::Latency, "latency", -2, NONE, NONE).about("2.8.13", "", "Commands about latency."),
    command(Id::LatencyDoctor, "doctor", 2, ADMIN | NOSCRIPT | LOADING | STALE, NONE)
        .about("2.8.13", "O(1)", "Explains observed latency in words.")
        .within(Id::Latency)
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
    command(Id::LatencyGraph, "graph", 3, ADMIN | NOSCRIPT | LOADING | STALE, NONE)
        .about("2.8.13", "O(1)", "Draws the latency of an event.")
        .within(Id::Latency)
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
    command(Id::LatencyHelp, "help", 2, LOADING | STALE, NONE)
        .about("2.8.13", "O(1)", "Describes the subcommands.")
        .within(Id::Latency),
    command(Id::LatencyHistogram, "histogram", -2, ADMIN | NOSCRIPT | LOADING | STALE, NONE)
        .about("7.0.0", "O(N)", "Shows how long commands took, as histograms.")
        .within(Id::Latency)
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
    command(Id::LatencyHistory, "history", 3, ADMIN | NOSCRIPT | LOADING | STALE, NONE)
        .about("2.8.13", "O(1)", "Shows the recorded spikes of an event.")
        .within(Id::Latency)
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
    command(Id::LatencyLatest, "latest", 2, ADMIN | NOSCRIPT | LOADING | STALE, NONE)
        .about("2.8.13", "O(1)", "Shows the latest spike of every event.")
        .within(Id::Latency)
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
    command(Id::LatencyReset, "reset", -2, ADMIN | NOSCRIPT | LOADING | STALE, NONE)
        .about("2.8.13", "O(1)", "Forgets recorded spikes.")
        .within(Id::Latency)
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum"]),
    command(Id::Lolwut, "lolwut", -1, READONLY | FAST, NONE).about(
        "5.0.0",
        "",
        "Displays art and the version.",
    ),
    command(Id::Lossless, "lossless", -2, NONE, NONE).about(
        "7.2.4",
        "",
        "Commands that repair a shard in lossless mode.",
    ),
    command(Id::LosslessCompare, "compare", 2, ADMIN | NOSCRIPT | NO_MULTI, NONE)
        .about("7.2.4", "O(1)", "Starts to compare the copies of a shard in the background.")
        .within(Id::Lossless),
    command(Id::LosslessForget, "forget", 2, ADMIN | NOSCRIPT | NO_MULTI | STALE, NONE)
        .about("7.2.4", "O(1)", "Leaves lossless mode without asking the witnesses.")
        .within(Id::Lossless),
    command(Id::LosslessHelp, "help", 2, LOADING | STALE, NONE)
        .about("7.2.4", "O(1)", "Describes the subcommands.")
        .within(Id::Lossless),
    command(Id::LosslessRecover, "recover", -3, ADMIN | NOSCRIPT | NO_MULTI | STALE, NONE)
        .about("7.2.4", "O(1)", "Enters a generation, after the loss of most witnesses.")
        .within(Id::Lossless),
    command(Id::LosslessTakeover, "takeover", -2, ADMIN | NOSCRIPT | NO_MULTI | STALE, NONE)
        .about("7.2.4", "O(1)", "Becomes the primary, discarding what other copies have.")
        .within(Id::Lossless),
    command(Id::Memory, "memory", -2, NONE, NONE).about("4.0.0", "", "Commands about memory."),
    command(Id::MemoryDoctor, "doctor", 2, NONE, NONE)
        .about("4.0.0", "O(1)", "Explains memory problems in words.")
        .within(Id::Memory)
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
    command(Id::MemoryHelp, "help", 2, LOADING | STALE, NONE)
        .about("4.0.0", "O(1)", "Describes the subcommands.")
        .within(Id::Memory),
    command(Id::MemoryMallocStats, "malloc-stats", 2, NONE, NONE)
        .about("4.0.0", "", "Reports the allocator's own figures.")
        .within(Id::Memory)
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
    command(Id::MemoryPurge, "purge", 2, NONE, NONE)
        .about("4.0.0", "", "Asks the allocator to give memory back.")
        .within(Id::Memory)
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"]),
    command(Id::MemoryStats, "stats", 2, NONE, NONE)
        .about("4.0.0", "O(1)", "Reports where the memory goes.")
        .within(Id::Memory)
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
    command(Id::MemoryUsage, "usage", -3, READONLY, NONE)
        .about("4.0.0", "O(N)", "Estimates the memory one key takes.")
        .keys(&[key(2, RO)])
        .within(Id::Memory),
    command(Id::Module, "module", -2, NONE, NONE).about("4.0.0", "", "Commands about modules."),
    command(Id::ModuleHelp, "help", 2, LOADING | STALE, NONE)
        .about("5.0.0", "O(1)", "Describes the subcommands.")
        .within(Id::Module),
    command(Id::ModuleList, "list", 2, ADMIN | NOSCRIPT, NONE)
        .about("4.0.0", "O(N)", "Lists the loaded modules.")
        .within(Id::Module)
        .tips(&["nondeterministic_output_order"]),
    command(Id::ModuleLoad, "load", -3, NO_ASYNC_LOADING | ADMIN | NOSCRIPT, NONE)
        .about("4.0.0", "O(1)", "Loads a module.")
        .within(Id::Module),
    command(Id::ModuleLoadex, "loadex", -3, NO_ASYNC_LOADING | ADMIN | NOSCRIPT, NONE)
        .about("7.0.0", "O(1)", "Loads a module with configuration.")
        .within(Id::Module),
    command(Id::ModuleUnload, "unload", 3, NO_ASYNC_LOADING | ADMIN | NOSCRIPT, NONE)
        .about("4.0.0", "O(1)", "Unloads a module.")
        .within(Id::Module),
    command(Id::Monitor, "monitor", 1, ADMIN | NOSCRIPT | LOADING | STALE, NONE).about(
        "1.0.0",
        "",
        "Streams every command the server runs.",
    ),
    command(Id::Psync, "psync", -3, NO_ASYNC_LOADING | ADMIN | NO_MULTI | NOSCRIPT, NONE).about(
        "2.8.0",
        "",
        "Asks a primary for its stream, from an offset on.",
    ),
    command(Id::Replay, "replay", 2, ADMIN | NOSCRIPT | NO_MULTI, NONE).about(
        "7.2.4",
        "O(1)",
        "Marks the connection as one that replays the writes of another deployment.",
    ),
    command(Id::Replconf, "replconf", -1, ADMIN | NOSCRIPT | LOADING | STALE | ALLOW_BUSY, NONE)
        .about("3.0.0", "O(1)", "Negotiates and reports between replica and primary.")
        .system(),
    command(Id::Replicaof, "replicaof", 3, NO_ASYNC_LOADING | ADMIN | NOSCRIPT | STALE, NONE)
        .about("5.0.0", "O(1)", "Makes the server a replica of another, or a primary."),
    command(
        Id::RestoreAsking,
        "restore-asking",
        -4,
        WRITE | DENYOOM | ASKING,
        IN_KEYSPACE | IN_DANGEROUS,
    )
    .about("3.0.0", "O(1)", "Restores a key that is on its way between cluster nodes.")
    .keys(&[key(1, OW | UPDATE)])
    .system(),
    command(
        Id::Role,
        "role",
        1,
        NOSCRIPT | LOADING | STALE | FAST | SENTINEL,
        IN_ADMIN | IN_DANGEROUS,
    )
    .about("2.8.12", "O(1)", "Returns the server's replication role."),
    command(Id::Save, "save", 1, NO_ASYNC_LOADING | ADMIN | NOSCRIPT | NO_MULTI, NONE).about(
        "1.0.0",
        "O(N)",
        "Saves a snapshot and waits for it.",
    ),
    command(
        Id::Shutdown,
        "shutdown",
        -1,
        ADMIN | NOSCRIPT | LOADING | STALE | NO_MULTI | SENTINEL | ALLOW_BUSY,
        NONE,
    )
    .about("1.0.0", "O(N)", "Ends the server, saving first if so configured."),
    command(Id::Slaveof, "slaveof", 3, NO_ASYNC_LOADING | ADMIN | NOSCRIPT | STALE, NONE)
        .about("1.0.0", "O(1)", "Makes the server a replica of another, or a primary.")
        .deprecated("5.0.0"),
    command(Id::Slowlog, "slowlog", -2, NONE, NONE).about(
        "2.2.12",
        "",
        "Commands about slow commands.",
    ),
    command(Id::SlowlogGet, "get", -2, ADMIN | LOADING | STALE, NONE)
        .about("2.2.12", "O(N)", "Shows the slowest recent commands.")
        .within(Id::Slowlog)
        .tips(&["request_policy:all_nodes", "nondeterministic_output"]),
    command(Id::SlowlogHelp, "help", 2, LOADING | STALE, NONE)
        .about("6.2.0", "O(1)", "Describes the subcommands.")
        .within(Id::Slowlog),
    command(Id::SlowlogLen, "len", 2, ADMIN | LOADING | STALE, NONE)
        .about("2.2.12", "O(1)", "Counts the entries of the slow log.")
        .within(Id::Slowlog)
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"]),
    command(Id::SlowlogReset, "reset", 2, ADMIN | LOADING | STALE, NONE)
        .about("2.2.12", "O(N)", "Forgets the entries of the slow log.")
        .within(Id::Slowlog)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    command(Id::Swapdb, "swapdb", 3, WRITE | FAST, IN_KEYSPACE | IN_DANGEROUS).about(
        "4.0.0",
        "O(N)",
        "Exchanges two databases.",
    ),
    command(Id::Sync, "sync", 1, NO_ASYNC_LOADING | ADMIN | NO_MULTI | NOSCRIPT, NONE).about(
        "1.0.0",
        "",
        "Asks a primary for a whole copy and its stream.",
    ),
    command(Id::Time, "time", 1, LOADING | STALE | FAST, NONE)
        .about("2.6.0", "O(1)", "Returns the server's clock.")
        .tips(&["nondeterministic_output"]),
];
