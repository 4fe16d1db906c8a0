//! Network and client directives.

use crate::directive::{Directive, FieldAccess, INT, MEMORY, ignored, supported};
use crate::kind::Kind;
use crate::scope::Local;
use crate::validators;

/// Either value replaces the default of the image and of a Sentinel, which lies between the two.
const PROTECTED_MODE: FieldAccess = FieldAccess {
    set: |config, value| {
        (slot!(admission.protected_mode).set)(config, value);
        config.admission.private_only = false;
    },
    ..slot!(admission.protected_mode)
};

/// Network and clients.
pub(super) const ROWS: &[Directive] = &[
    supported("bind", Kind::Words, "* -::*", slot!(bind)).local(Local::Address),
    supported("bind-source-addr", Kind::Text, "", slot!(repl.source)).local(Local::Address),
    supported(
        "client-output-buffer-limit",
        Kind::Special(validators::output_limits),
        "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60",
        slot!(clients.output),
    )
    .shared(),
    supported(
        "client-query-buffer-limit",
        Kind::Memory(1 << 20, MEMORY),
        "1073741824",
        slot!(admission.max_query),
    )
    .shared(),
    supported("io-threads", Kind::Int(1, 128), "1", slot!(clients.io_threads)).local(Local::Host),
    ignored("io-threads-do-reads", Kind::Bool, "no").fixed(),
    supported("maxclients", Kind::Int(1, u32::MAX as i64), "10000", slot!(admission.max_clients))
        .shared(),
    supported("maxmemory-clients", Kind::MemoryOrPercent, "0", slot!(clients.max_memory)).shared(),
    supported("metrics-port", Kind::Int(0, 65535), "0", slot!(process.system.metrics_port))
        .local(Local::Address),
    supported("port", Kind::Int(0, 65535), "6379", slot!(port)).local(Local::Address),
    supported("protected-mode", Kind::Bool, "yes", PROTECTED_MODE).shared(),
    supported(
        "proto-max-bulk-len",
        Kind::Memory(1 << 20, MEMORY),
        "536870912",
        slot!(admission.max_bulk, memory.thresholds.string_bytes),
    )
    .shared(),
    ignored("socket-mark-id", Kind::Int(0, u32::MAX as i64), "0").fixed(),
    supported("tcp-backlog", Kind::Int(0, INT), "511", slot!(process.tcp_backlog)).fixed(),
    supported("tcp-keepalive", Kind::Int(0, INT), "300", slot!(clients.keepalive)).shared(),
    supported("timeout", Kind::Int(0, INT), "0", slot!(clients.timeout)).shared(),
    supported("unixsocket", Kind::Text, "", slot!(process.unixsocket)).fixed(),
    supported("unixsocketperm", Kind::Octal, "0", slot!(process.unixsocketperm)).fixed(),
];
