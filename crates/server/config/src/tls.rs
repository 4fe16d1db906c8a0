//! TLS directives, and the ports that depend on them.

use super::field::Text;
use super::{Config, ConfigError, kind};
use machine::{ClientAuth, TlsMode, TlsSettings};
use session::tls::CertificateUser;

/// The `tls-*` directives.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tls {
    /// `tls-port`; 0 disables it.
    pub port: u16,
    /// `cluster-announce-tls-port`; 0: `tls-port`.
    pub announce_port: u16,
    /// `tls-replication`.
    pub replication: bool,
    /// `tls-cluster`.
    pub cluster: bool,
    /// `tls-auto-reload-interval`, in seconds; 0: off.
    pub reload_interval: u64,
    /// The files, protocols and ciphers.
    pub(crate) files: TlsSettings,
}

impl Tls {
    /// What the driver must load, if any link uses TLS.
    pub fn settings(&self) -> Option<TlsSettings> {
        let connects = self.replication || self.cluster;
        (connects || self.port > 0).then(|| TlsSettings { connects, ..self.files.clone() })
    }

    /// Checks that a server that uses TLS has a certificate.
    ///
    /// # Errors
    /// Redis's message.
    pub fn check(&self) -> Result<(), &'static str> {
        let is_missing =
            self.settings().is_some_and(|settings| settings.server.cert_file.is_empty());
        if is_missing { Err("No tls-cert-file configured!") } else { Ok(()) }
    }
}

/// Validates `tls-expected-peer-name`, with Redis's messages.
pub(crate) fn peer_names(_current: &str, words: &[&str]) -> Result<String, ConfigError> {
    let names = kind::one(words)?;
    let problem = if names.chars().any(|character| character != ' ' && character.is_whitespace()) {
        "must not contain whitespace other than spaces separating names"
    } else if !names.is_empty() && names.trim().is_empty() {
        "contains no usable name"
    } else {
        return Ok(names.into());
    };
    Err(format!("tls-expected-peer-name {problem}; use an empty string to disable it"))
}

impl Config {
    /// The port that identifies this server in logs and file names: `port`, or else `tls-port`.
    pub fn main_port(&self) -> u16 {
        if self.port > 0 { self.port } else { self.tls.port }
    }

    /// The port at which other servers and Sentinels reach this one.
    pub fn replication_port(&self) -> u16 {
        if self.tls.replication && self.tls.port > 0 { self.tls.port } else { self.port }
    }

    /// That port as this server announces it, which `replica-announce-port` overrides.
    pub fn announced_replication_port(&self) -> u16 {
        if self.repl.announce_port == 0 { self.replication_port() } else { self.repl.announce_port }
    }

    /// Whether `port` and `tls-port` are one port, on which each client chooses. All other ports
    /// of the server then let their clients choose too.
    pub fn is_tls_optional(&self) -> bool {
        self.port > 0 && self.port == self.tls.port
    }

    /// The client ports that are open, each with whether it uses TLS.
    pub fn client_ports(&self) -> impl Iterator<Item = (u16, bool)> + use<> {
        [(self.port, false), (self.tls.port, true)].into_iter().filter(|(port, _)| *port > 0)
    }

    /// How the proxy at `proxy-port` uses TLS. It accepts plaintext only while the node
    /// does, so that it is no way around client certificates.
    pub fn proxy_transport(&self) -> connector::ProxyTransport {
        let tls_only = self.port == 0 && self.tls.port > 0;
        let connects_with_tls = tls_only || self.tls.cluster;
        let node_port = if connects_with_tls { self.tls.port } else { self.port };
        let listener = match tls_only {
            true => TlsMode::Required,
            false if self.is_tls_optional() => TlsMode::Optional,
            false => TlsMode::Off,
        };
        connector::ProxyTransport { listener, connects_with_tls, node_port }
    }
}

impl Text for ClientAuth {
    fn show(&self) -> String {
        String::from(match self {
            ClientAuth::Yes => "yes",
            ClientAuth::No => "no",
            ClientAuth::Optional => "optional",
        })
    }

    fn take(&mut self, text: &str) {
        *self = match text {
            "no" => ClientAuth::No,
            "optional" => ClientAuth::Optional,
            _ => ClientAuth::Yes,
        };
    }
}

impl Text for CertificateUser {
    fn show(&self) -> String {
        String::from(match self {
            CertificateUser::Off => "off",
            CertificateUser::CommonName => "CN",
            CertificateUser::Uri => "URI",
        })
    }

    fn take(&mut self, text: &str) {
        *self = match text.to_ascii_lowercase().as_str() {
            "cn" => CertificateUser::CommonName,
            "uri" => CertificateUser::Uri,
            _ => CertificateUser::Off,
        };
    }
}
