//! Passwords and access control.

use crate::directive::{Directive, FieldAccess, supported};
use crate::kind::Kind;
use crate::scope::Local;

/// Passwords and access control.
pub(super) const ROWS: &[Directive] = &[
    supported(
        "acl-pubsub-default",
        Kind::Enum(&["allchannels", "resetchannels"]),
        "resetchannels",
        FieldAccess {
            get: |config| {
                if config.admission.acl.grants_channels {
                    b"allchannels".into()
                } else {
                    b"resetchannels".into()
                }
            },
            set: |config, value| config.admission.acl.grants_channels = value == b"allchannels",
        },
    )
    .shared(),
    supported("aclfile", Kind::Text, "", slot!(admission.acl.file)).fixed(),
    supported("acllog-max-len", Kind::Int(0, i64::MAX), "128", slot!(admission.acl.log_max_len))
        .shared(),
    supported(
        "requirepass",
        Kind::Bytes,
        "",
        FieldAccess {
            get: |config| config.admission.acl.requirepass().into(),
            set: |config, value| config.admission.acl.set_requirepass(value),
        },
    )
    .local(Local::Credentials),
];
