//! Commands of the group `connection`.

use crate::command::Command;
use crate::command::CommandId as Id;
use crate::command::builder::command;
use crate::command::category::IN_CONNECTION;
use crate::command::flag::{
    ADMIN, ALLOW_BUSY, FAST, LOADING, NO_AUTH, NONE, NOSCRIPT, SENTINEL, STALE,
};

pub(super) const ROWS: [Command; 28] = [
    command(
        Id::Auth,
        "auth",
        -2,
        NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | SENTINEL | ALLOW_BUSY,
        IN_CONNECTION,
    )
    .about("1.0.0", "O(N)", "Authenticates the client."),
    command(Id::Client, "client", -2, SENTINEL, NONE).about(
        "2.4.0",
        "",
        "Commands about connections.",
    ),
    command(Id::ClientCaching, "caching", 3, NOSCRIPT | LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("6.0.0", "O(1)", "Sets whether the next command's keys are tracked.")
        .within(Id::Client),
    command(Id::ClientCapa, "capa", -3, NOSCRIPT | LOADING | STALE | ALLOW_BUSY, IN_CONNECTION)
        .about("8.0.0", "O(1)", "Declares what the client can handle.")
        .within(Id::Client),
    command(Id::ClientGetname, "getname", 2, NOSCRIPT | LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("2.6.9", "O(1)", "Returns the connection's name.")
        .within(Id::Client),
    command(
        Id::ClientGetredir,
        "getredir",
        2,
        NOSCRIPT | LOADING | STALE | SENTINEL,
        IN_CONNECTION,
    )
    .about("6.0.0", "O(1)", "Reports where invalidations are sent.")
    .within(Id::Client),
    command(Id::ClientHelp, "help", 2, LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("5.0.0", "O(1)", "Describes the subcommands.")
        .within(Id::Client),
    command(Id::ClientId, "id", 2, NOSCRIPT | LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("5.0.0", "O(1)", "Returns the connection's ID.")
        .within(Id::Client),
    command(Id::ClientImportSource, "import-source", 3, NOSCRIPT | LOADING | STALE, IN_CONNECTION)
        .about("8.1.0", "O(1)", "Lets the connection access expired keys in import mode.")
        .within(Id::Client),
    command(Id::ClientInfo, "info", 2, NOSCRIPT | LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("6.2.0", "O(1)", "Describes this connection.")
        .within(Id::Client)
        .tips(&["nondeterministic_output"]),
    command(
        Id::ClientKill,
        "kill",
        -3,
        ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL,
        IN_CONNECTION,
    )
    .about("2.4.0", "O(N)", "Closes connections.")
    .within(Id::Client),
    command(
        Id::ClientList,
        "list",
        -2,
        ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL,
        IN_CONNECTION,
    )
    .about("2.4.0", "O(N)", "Describes all connections.")
    .within(Id::Client)
    .tips(&["nondeterministic_output"]),
    command(
        Id::ClientNoEvict,
        "no-evict",
        3,
        ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL,
        IN_CONNECTION,
    )
    .about("7.0.0", "O(1)", "Spares this connection when clients take too much memory.")
    .within(Id::Client),
    command(Id::ClientNoTouch, "no-touch", 3, NOSCRIPT | LOADING | STALE, IN_CONNECTION)
        .about("7.2.0", "O(1)", "Keeps this connection's reads from renewing keys.")
        .within(Id::Client),
    command(
        Id::ClientPause,
        "pause",
        -3,
        ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL,
        IN_CONNECTION,
    )
    .about("3.0.0", "O(1)", "Holds commands back for a time.")
    .within(Id::Client),
    command(Id::ClientReply, "reply", 3, NOSCRIPT | LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("3.2.0", "O(1)", "Turns replies on and off.")
        .within(Id::Client),
    command(Id::ClientSetinfo, "setinfo", 4, NOSCRIPT | LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("7.2.0", "O(1)", "Names the client library and its version.")
        .within(Id::Client)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    command(Id::ClientSetname, "setname", 3, NOSCRIPT | LOADING | STALE | SENTINEL, IN_CONNECTION)
        .about("2.6.9", "O(1)", "Names the connection.")
        .within(Id::Client)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    command(
        Id::ClientTracking,
        "tracking",
        -3,
        NOSCRIPT | LOADING | STALE | SENTINEL,
        IN_CONNECTION,
    )
    .about("6.0.0", "O(1)", "Turns tracking for client-side caches on or off.")
    .within(Id::Client),
    command(
        Id::ClientTrackinginfo,
        "trackinginfo",
        2,
        NOSCRIPT | LOADING | STALE | SENTINEL,
        IN_CONNECTION,
    )
    .about("6.2.0", "O(1)", "Shows how this connection tracks keys.")
    .within(Id::Client),
    command(
        Id::ClientUnblock,
        "unblock",
        -3,
        ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL,
        IN_CONNECTION,
    )
    .about("5.0.0", "O(log N)", "Wakes a blocked client.")
    .within(Id::Client),
    command(
        Id::ClientUnpause,
        "unpause",
        2,
        ADMIN | NOSCRIPT | LOADING | STALE | SENTINEL,
        IN_CONNECTION,
    )
    .about("6.2.0", "O(N)", "Resumes paused clients.")
    .within(Id::Client),
    command(Id::Echo, "echo", 2, LOADING | STALE | FAST, IN_CONNECTION).about(
        "1.0.0",
        "O(1)",
        "Replies with its argument.",
    ),
    command(
        Id::Hello,
        "hello",
        -1,
        NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | SENTINEL | ALLOW_BUSY,
        IN_CONNECTION,
    )
    .about("6.0.0", "O(1)", "Agrees on the protocol's version, and authenticates."),
    command(Id::Ping, "ping", -1, FAST | SENTINEL, IN_CONNECTION)
        .about("1.0.0", "O(1)", "Shows that the server is alive.")
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"]),
    command(
        Id::Quit,
        "quit",
        -1,
        ALLOW_BUSY | NOSCRIPT | LOADING | STALE | FAST | NO_AUTH,
        IN_CONNECTION,
    )
    .about("1.0.0", "O(1)", "Closes the connection.")
    .deprecated("7.2.0"),
    command(
        Id::Reset,
        "reset",
        1,
        NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | ALLOW_BUSY,
        IN_CONNECTION,
    )
    .about("6.2.0", "O(1)", "Puts the connection back to its beginning."),
    command(Id::Select, "select", 2, LOADING | STALE | FAST, IN_CONNECTION).about(
        "1.0.0",
        "O(1)",
        "Chooses a database.",
    ),
];
