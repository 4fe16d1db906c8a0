//! Network and client directives.

use super::super::directive::{Access, Directive, INT, MEMORY, ignored, supported};
use super::super::kind::Kind;
use super::super::validators;

/// Network and clients.
pub(super) const ROWS: &[Directive] = &[
    supported("bind", Kind::Words, "* -::*", Access::Mutable, slot!(bind)),
    supported("bind-source-addr", Kind::Text, "", Access::Mutable, slot!(repl.source)),
    supported(
        "client-output-buffer-limit",
        Kind::Special(validators::output_limits),
        "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60",
        Access::Mutable,
        slot!(clients.output),
    ),
    supported(
        "client-query-buffer-limit",
        Kind::Memory(1 << 20, MEMORY),
        "1073741824",
        Access::Mutable,
        slot!(admission.max_query),
    ),
    supported("io-threads", Kind::Int(1, 128), "1", Access::Mutable, slot!(clients.io_threads)),
    ignored("io-threads-do-reads", Kind::Bool, "no", Access::Fixed),
    supported(
        "maxclients",
        Kind::Int(1, u32::MAX as i64),
        "10000",
        Access::Mutable,
        slot!(admission.max_clients),
    ),
    supported(
        "maxmemory-clients",
        Kind::MemoryOrPercent,
        "0",
        Access::Mutable,
        slot!(clients.max_memory),
    ),
    supported(
        "metrics-port",
        Kind::Int(0, 65535),
        "0",
        Access::Mutable,
        slot!(process.system.metrics_port),
    ),
    supported("port", Kind::Int(0, 65535), "6379", Access::Mutable, slot!(port)),
    supported(
        "protected-mode",
        Kind::Bool,
        "yes",
        Access::Mutable,
        slot!(admission.protected_mode),
    ),
    supported(
        "proto-max-bulk-len",
        Kind::Memory(1 << 20, MEMORY),
        "536870912",
        Access::Mutable,
        slot!(admission.max_bulk, memory.thresholds.string_bytes),
    ),
    ignored("socket-mark-id", Kind::Int(0, u32::MAX as i64), "0", Access::Fixed),
    supported("tcp-backlog", Kind::Int(0, INT), "511", Access::Fixed, slot!(process.tcp_backlog)),
    supported("tcp-keepalive", Kind::Int(0, INT), "300", Access::Mutable, slot!(clients.keepalive)),
    supported("timeout", Kind::Int(0, INT), "0", Access::Mutable, slot!(clients.timeout)),
    supported("unixsocket", Kind::Text, "", Access::Fixed, slot!(process.unixsocket)),
    supported("unixsocketperm", Kind::Octal, "0", Access::Fixed, slot!(process.unixsocketperm)),
];
