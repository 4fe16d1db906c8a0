//! TLS.

use crate::directive::{Directive, INT, not_applicable, supported};
use crate::kind::Kind;
use crate::scope::Local;

/// TLS.
pub(super) const ROWS: &[Directive] = &[
    supported(
        "tls-auth-clients",
        Kind::Enum(&["no", "yes", "optional"]),
        "yes",
        slot!(tls.files.auth_clients),
    )
    .local(Local::Address),
    supported(
        "tls-auth-clients-user",
        Kind::Enum(&["cn", "uri", "off"]),
        "off",
        slot!(admission.certificate_user),
    )
    .local(Local::Address),
    supported("tls-auto-reload-interval", Kind::Int(0, INT), "0", slot!(tls.reload_interval))
        .local(Local::Address),
    supported("tls-ca-cert-dir", Kind::Text, "", slot!(tls.files.ca_cert_dir))
        .local(Local::Address),
    supported("tls-ca-cert-file", Kind::Text, "", slot!(tls.files.ca_cert_file))
        .local(Local::Address),
    supported("tls-cert-file", Kind::Text, "", slot!(tls.files.server.cert_file))
        .local(Local::Address),
    supported("tls-ciphers", Kind::Text, "", slot!(tls.files.ciphers)).local(Local::Address),
    supported("tls-ciphersuites", Kind::Text, "", slot!(tls.files.ciphersuites))
        .local(Local::Address),
    supported("tls-client-cert-file", Kind::Text, "", slot!(tls.files.client.cert_file))
        .local(Local::Address),
    supported("tls-client-key-file", Kind::Text, "", slot!(tls.files.client.key_file))
        .local(Local::Address),
    supported("tls-client-key-file-pass", Kind::Text, "", slot!(tls.files.client.key_pass))
        .local(Local::Address),
    supported("tls-cluster", Kind::Bool, "no", slot!(tls.cluster)).local(Local::Address),
    not_applicable("tls-dh-params-file", Kind::Bytes, "", "key exchange uses elliptic curves")
        .local(Local::Address),
    supported("tls-key-file", Kind::Text, "", slot!(tls.files.server.key_file))
        .local(Local::Address),
    supported("tls-key-file-pass", Kind::Text, "", slot!(tls.files.server.key_pass))
        .local(Local::Address),
    supported("tls-port", Kind::Int(0, 65535), "0", slot!(tls.port)).local(Local::Address),
    supported(
        "tls-prefer-server-ciphers",
        Kind::Bool,
        "no",
        slot!(tls.files.prefer_server_ciphers),
    )
    .local(Local::Address),
    supported("tls-protocols", Kind::Words, "", slot!(tls.files.protocols)).local(Local::Address),
    supported("tls-replication", Kind::Bool, "no", slot!(tls.replication)).local(Local::Address),
    not_applicable(
        "tls-session-cache-size",
        Kind::Int(0, INT),
        "20480",
        "sessions resume by tickets, without a cache",
    )
    .local(Local::Address),
    supported(
        "tls-session-cache-timeout",
        Kind::Int(0, INT),
        "300",
        slot!(tls.files.session_timeout_s),
    )
    .local(Local::Address),
    supported("tls-session-caching", Kind::Bool, "yes", slot!(tls.files.session_caching))
        .local(Local::Address),
];
