//! Passwords, access control and TLS.

use super::super::directive::{Access, Directive, FieldAccess, INT, ignored, rejected, supported};
use super::super::kind::Kind;

/// Passwords, access control and TLS.
pub(super) const ROWS: &[Directive] = &[
    supported(
        "acl-pubsub-default",
        Kind::Enum(&["allchannels", "resetchannels"]),
        "resetchannels",
        Access::Mutable,
        FieldAccess {
            get: |config| match config.admission.acl.grants_channels {
                true => b"allchannels".into(),
                false => b"resetchannels".into(),
            },
            set: |config, value| config.admission.acl.grants_channels = value == b"allchannels",
        },
    ),
    supported("aclfile", Kind::Text, "", Access::Fixed, slot!(admission.acl.file)),
    supported(
        "acllog-max-len",
        Kind::Int(0, i64::MAX),
        "128",
        Access::Mutable,
        slot!(admission.acl.log_max_len),
    ),
    supported(
        "requirepass",
        Kind::Bytes,
        "",
        Access::Mutable,
        FieldAccess {
            get: |config| config.admission.acl.requirepass().into(),
            set: |config, value| config.admission.acl.set_requirepass(value),
        },
    ),
    ignored("tls-auth-clients", Kind::Enum(&["no", "yes", "optional"]), "yes", Access::Mutable),
    ignored("tls-ca-cert-dir", Kind::Bytes, "", Access::Mutable),
    ignored("tls-ca-cert-file", Kind::Bytes, "", Access::Mutable),
    ignored("tls-cert-file", Kind::Bytes, "", Access::Mutable),
    ignored("tls-ciphers", Kind::Text, "", Access::Mutable),
    ignored("tls-ciphersuites", Kind::Text, "", Access::Mutable),
    ignored("tls-client-cert-file", Kind::Bytes, "", Access::Mutable),
    ignored("tls-client-key-file", Kind::Bytes, "", Access::Mutable),
    ignored("tls-client-key-file-pass", Kind::Bytes, "", Access::Mutable),
    rejected("tls-cluster", Kind::Bool, "no", Access::Mutable, "TLS is not implemented"),
    ignored("tls-dh-params-file", Kind::Bytes, "", Access::Mutable),
    ignored("tls-key-file", Kind::Bytes, "", Access::Mutable),
    ignored("tls-key-file-pass", Kind::Bytes, "", Access::Mutable),
    rejected("tls-port", Kind::Int(0, 65535), "0", Access::Mutable, "TLS is not implemented"),
    ignored("tls-prefer-server-ciphers", Kind::Bool, "no", Access::Mutable),
    ignored("tls-protocols", Kind::Words, "", Access::Mutable),
    rejected("tls-replication", Kind::Bool, "no", Access::Mutable, "TLS is not implemented"),
    ignored("tls-session-cache-size", Kind::Int(0, INT), "20480", Access::Mutable),
    ignored("tls-session-cache-timeout", Kind::Int(0, INT), "300", Access::Mutable),
    ignored("tls-session-caching", Kind::Bool, "yes", Access::Mutable),
];
