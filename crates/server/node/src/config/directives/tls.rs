//! TLS.

use super::super::directive::{Access, Directive, INT, not_applicable, supported};
use super::super::kind::Kind;

/// TLS.
pub(super) const ROWS: &[Directive] = &[
    supported(
        "tls-auth-clients",
        Kind::Enum(&["no", "yes", "optional"]),
        "yes",
        Access::Mutable,
        slot!(tls.files.auth_clients),
    ),
    supported(
        "tls-auth-clients-user",
        Kind::Enum(&["cn", "uri", "off"]),
        "off",
        Access::Mutable,
        slot!(admission.certificate_user),
    ),
    supported(
        "tls-auto-reload-interval",
        Kind::Int(0, INT),
        "0",
        Access::Mutable,
        slot!(tls.reload_interval),
    ),
    supported("tls-ca-cert-dir", Kind::Text, "", Access::Mutable, slot!(tls.files.ca_cert_dir)),
    supported("tls-ca-cert-file", Kind::Text, "", Access::Mutable, slot!(tls.files.ca_cert_file)),
    supported("tls-cert-file", Kind::Text, "", Access::Mutable, slot!(tls.files.server.cert_file)),
    supported("tls-ciphers", Kind::Text, "", Access::Mutable, slot!(tls.files.ciphers)),
    supported("tls-ciphersuites", Kind::Text, "", Access::Mutable, slot!(tls.files.ciphersuites)),
    supported(
        "tls-client-cert-file",
        Kind::Text,
        "",
        Access::Mutable,
        slot!(tls.files.client.cert_file),
    ),
    supported(
        "tls-client-key-file",
        Kind::Text,
        "",
        Access::Mutable,
        slot!(tls.files.client.key_file),
    ),
    supported(
        "tls-client-key-file-pass",
        Kind::Text,
        "",
        Access::Mutable,
        slot!(tls.files.client.key_pass),
    ),
    supported("tls-cluster", Kind::Bool, "no", Access::Mutable, slot!(tls.cluster)),
    not_applicable(
        "tls-dh-params-file",
        Kind::Bytes,
        "",
        Access::Mutable,
        "key exchange uses elliptic curves",
    ),
    supported("tls-key-file", Kind::Text, "", Access::Mutable, slot!(tls.files.server.key_file)),
    supported(
        "tls-key-file-pass",
        Kind::Text,
        "",
        Access::Mutable,
        slot!(tls.files.server.key_pass),
    ),
    supported("tls-port", Kind::Int(0, 65535), "0", Access::Mutable, slot!(tls.port)),
    supported(
        "tls-prefer-server-ciphers",
        Kind::Bool,
        "no",
        Access::Mutable,
        slot!(tls.files.prefer_server_ciphers),
    ),
    supported("tls-protocols", Kind::Words, "", Access::Mutable, slot!(tls.files.protocols)),
    supported("tls-replication", Kind::Bool, "no", Access::Mutable, slot!(tls.replication)),
    not_applicable(
        "tls-session-cache-size",
        Kind::Int(0, INT),
        "20480",
        Access::Mutable,
        "sessions resume by tickets, without a cache",
    ),
    supported(
        "tls-session-cache-timeout",
        Kind::Int(0, INT),
        "300",
        Access::Mutable,
        slot!(tls.files.session_timeout_s),
    ),
    supported(
        "tls-session-caching",
        Kind::Bool,
        "yes",
        Access::Mutable,
        slot!(tls.files.session_caching),
    ),
];
