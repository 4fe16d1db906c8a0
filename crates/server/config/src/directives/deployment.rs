//! Deployments that form and repair themselves.

use crate::deployment::{host, name, peers};
use crate::directive::{Directive, INT, rejected, supported};
use crate::kind::Kind;
use crate::validators::maintenance_address;

const ALWAYS_PROTECTED: &str = "a deployment is always protected, so remove this directive";

/// Deployments.
pub(super) const ROWS: &[Directive] = &[
    supported("deployment-host", Kind::Special(host), "", slot!(deployment.host)),
    supported("deployment-name", Kind::Special(name), "", slot!(deployment.name)),
    supported("deployment-paused", Kind::Bool, "no", slot!(deployment.is_paused)),
    supported("deployment-peers", Kind::Special(peers), "", slot!(deployment.peers)),
    rejected("deployment-protected-mode", Kind::Bool, "yes", ALWAYS_PROTECTED),
    supported("deployment-replace-after", Kind::Int(1, INT), "60", slot!(deployment.replace_after)),
    supported("deployment-replicas", Kind::Int(1, 15), "2", slot!(deployment.replicas)),
    supported("deployment-shards", Kind::Int(1, 500), "1", slot!(deployment.shards)),
    supported("deployment-witness-only", Kind::Bool, "no", slot!(deployment.is_witness_only)),
    supported("proxy-drain-timeout", Kind::Int(0, 3600), "6", slot!(process.drain_timeout)),
    supported(
        "proxy-maintenance-address",
        Kind::Special(maintenance_address),
        "",
        slot!(process.maintenance_address),
    ),
    supported("proxy-read-port", Kind::Int(0, 65535), "0", slot!(cluster.ports.proxy_read)).fixed(),
    supported("standby", Kind::Bool, "no", slot!(clients.standby)),
];
