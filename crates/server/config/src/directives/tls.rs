//! TLS.

use crate::directive::{Directive, INT, not_applicable, supported};
use crate::kind::Kind;

/// TLS.
pub(super) const ROWS: &[Directive] = &[
    supported(
        "tls-auth-clients",
        Kind::Enum(&["no", "yes", "optional"]),
        "yes",
        slot!(tls.files.auth_clients),
    ),
    supported(
        "tls-auth-clients-user",
        Kind::Enum(&["cn", "uri", "off"]),
        "off",
        slot!(admission.certificate_user),
    ),
    supported("tls-auto-reload-interval", Kind::Int(0, INT), "0", slot!(tls.reload_interval)),
    supported("tls-ca-cert-dir", Kind::Text, "", slot!(tls.files.ca_cert_dir)),
    supported("tls-ca-cert-file", Kind::Text, "", slot!(tls.files.ca_cert_file)),
    supported("tls-cert-file", Kind::Text, "", slot!(tls.files.server.cert_file)),
    supported("tls-ciphers", Kind::Text, "", slot!(tls.files.ciphers)),
    supported("tls-ciphersuites", Kind::Text, "", slot!(tls.files.ciphersuites)),
    supported("tls-client-cert-file", Kind::Text, "", slot!(tls.files.client.cert_file)),
    supported("tls-client-key-file", Kind::Text, "", slot!(tls.files.client.key_file)),
    supported("tls-client-key-file-pass", Kind::Text, "", slot!(tls.files.client.key_pass)),
    supported("tls-cluster", Kind::Bool, "no", slot!(tls.cluster)),
    not_applicable("tls-dh-params-file", Kind::Bytes, "", "key exchange uses elliptic curves"),
    supported("tls-key-file", Kind::Text, "", slot!(tls.files.server.key_file)),
    supported("tls-key-file-pass", Kind::Text, "", slot!(tls.files.server.key_pass)),
    supported("tls-port", Kind::Int(0, 65535), "0", slot!(tls.port)),
    supported(
        "tls-prefer-server-ciphers",
        Kind::Bool,
        "no",
        slot!(tls.files.prefer_server_ciphers),
    ),
    supported("tls-protocols", Kind::Words, "", slot!(tls.files.protocols)),
    supported("tls-replication", Kind::Bool, "no", slot!(tls.replication)),
    not_applicable(
        "tls-session-cache-size",
        Kind::Int(0, INT),
        "20480",
        "sessions resume by tickets, without a cache",
    ),
    supported(
        "tls-session-cache-timeout",
        Kind::Int(0, INT),
        "300",
        slot!(tls.files.session_timeout_s),
    ),
    supported("tls-session-caching", Kind::Bool, "yes", slot!(tls.files.session_caching)),
];
