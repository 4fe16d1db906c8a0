//! Deployments that form and repair themselves.

use crate::deployment::{host, name, peers};
use crate::directive::{Directive, INT, rejected, supported};
use crate::kind::Kind;
use crate::scope::Local;
use crate::validators::maintenance_address;

const ALWAYS_PROTECTED: &str = "a deployment is always protected, so remove this directive";

/// Deployments.
pub(super) const ROWS: &[Directive] = &[
    supported(
        "deployment-compare-interval",
        Kind::Int(0, INT),
        "3600",
        slot!(deployment.compare_interval),
    )
    .shared(),
    supported("deployment-host", Kind::Special(host), "", slot!(deployment.host))
        .local(Local::Declaration),
    supported("deployment-name", Kind::Special(name), "", slot!(deployment.name))
        .local(Local::Declaration),
    supported("deployment-paused", Kind::Bool, "no", slot!(deployment.is_paused)).shared(),
    supported("deployment-peers", Kind::Special(peers), "", slot!(deployment.peers))
        .local(Local::Declaration),
    rejected("deployment-protected-mode", Kind::Bool, "yes", ALWAYS_PROTECTED).shared(),
    supported("deployment-replace-after", Kind::Int(1, INT), "60", slot!(deployment.replace_after))
        .local(Local::Declaration),
    supported("deployment-replicas", Kind::Int(1, 15), "2", slot!(deployment.replicas))
        .local(Local::Declaration),
    supported("deployment-shards", Kind::Int(1, 500), "1", slot!(deployment.shards))
        .local(Local::Declaration),
    supported("deployment-stale-reads", Kind::Bool, "no", slot!(deployment.stale_reads)).shared(),
    supported("deployment-witness-only", Kind::Bool, "no", slot!(deployment.is_witness_only))
        .local(Local::Declaration),
    supported("proxy-drain-timeout", Kind::Int(0, 3600), "6", slot!(process.drain_timeout))
        .shared(),
    supported(
        "proxy-maintenance-address",
        Kind::Special(maintenance_address),
        "",
        slot!(process.maintenance_address),
    )
    .shared(),
    supported("proxy-read-port", Kind::Int(0, 65535), "0", slot!(cluster.ports.proxy_read)).fixed(),
    supported("standby", Kind::Bool, "no", slot!(clients.standby)).shared(),
];
