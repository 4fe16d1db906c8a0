//! TLS as a state machine sees it: settings and certificate facts. The driver does the encryption.

use alloc::{string::String, vec::Vec};
use core::fmt;

/// Redis's `tls-*` directives. An empty string means that the directive is not set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsSettings {
    /// `tls-cert-file`, `tls-key-file` and `tls-key-file-pass`. Listeners require them.
    pub server: TlsIdentity,
    /// `tls-client-cert-file` and its key. If unset, outgoing connections present `server`.
    pub client: TlsIdentity,
    /// `tls-ca-cert-file`.
    pub ca_cert_file: String,
    /// `tls-ca-cert-dir`.
    pub ca_cert_dir: String,
    /// `tls-expected-peer-name`: names that are separated by spaces. Unless it is empty, each
    /// server to which the process connects must have a certificate for one of these names.
    pub peer_names: String,
    /// `tls-auth-clients`.
    pub auth_clients: ClientAuth,
    /// `tls-protocols`, such as `TLSv1.2 TLSv1.3`.
    pub protocols: String,
    /// `tls-ciphers`: an OpenSSL cipher string for TLS 1.2.
    pub ciphers: String,
    /// `tls-ciphersuites`: TLS 1.3 suites, separated by colons.
    pub ciphersuites: String,
    /// `tls-prefer-server-ciphers`.
    pub prefer_server_ciphers: bool,
    /// `tls-session-caching`.
    pub session_caching: bool,
    /// `tls-session-cache-timeout`.
    pub session_timeout_s: u32,
    /// Whether the process opens TLS connections, which requires a CA certificate.
    pub connects: bool,
}

impl Default for TlsSettings {
    fn default() -> Self {
        TlsSettings {
            server: TlsIdentity::default(),
            client: TlsIdentity::default(),
            ca_cert_file: String::new(),
            peer_names: String::new(),
            ca_cert_dir: String::new(),
            auth_clients: ClientAuth::Yes,
            protocols: String::new(),
            ciphers: String::new(),
            ciphersuites: String::new(),
            prefer_server_ciphers: false,
            session_caching: true,
            session_timeout_s: 300,
            connects: false,
        }
    }
}

/// The PEM files of a certificate chain and its private key, which may be one file.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct TlsIdentity {
    /// The certificate, followed by any intermediates.
    pub cert_file: String,
    /// The private key.
    pub key_file: String,
    /// The passphrase of an encrypted key.
    pub key_pass: String,
}

impl fmt::Debug for TlsIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The passphrase must not reach a log.
        write!(f, "{:?} with key {:?}", self.cert_file, self.key_file)
    }
}

/// Whether a listener requires client certificates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientAuth {
    /// A client must present a valid certificate.
    Yes,
    /// No certificate is requested.
    No,
    /// A certificate must be valid if the client presents one.
    Optional,
}

/// The result of [`Out::load_tls`](crate::Out::load_tls). An error names the file and the cause.
pub type TlsLoaded = Result<TlsInfo, String>;

/// The certificates of a loaded configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TlsInfo {
    /// That of `tls-cert-file`.
    pub server: Option<CertificateInfo>,
    /// That of `tls-client-cert-file`.
    pub client: Option<CertificateInfo>,
    /// The CA certificate that expires first.
    pub ca: Option<CertificateInfo>,
    /// Problems that do not prevent the load, each naming its file.
    pub warnings: Vec<String>,
}

/// What INFO reports about a certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateInfo {
    /// The serial number in upper-case hexadecimal, as OpenSSL prints it.
    pub serial: String,
    /// The expiry as Unix time.
    pub not_after_s: i64,
}

/// The names in a client's verified certificate.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientCertificate {
    /// The subject's first common name.
    pub common_name: Option<String>,
    /// The URIs among the subject alternative names.
    pub uris: Vec<String>,
}
