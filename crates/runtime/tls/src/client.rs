//! The configuration of outgoing connections.

use crate::Session;
use crate::ciphers::Algorithms;
use crate::files::{Identity, read_trusted};
use crate::verifier::{NameCheck, Verifier};
use machine::TlsIdentity;
use rustls::client::{Resumption, TicketRequest};
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ClientConnection};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::{env, fs, io};

/// Where Linux distributions keep the bundle of public CAs.
const SYSTEM_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The TLS options of redis-cli. An empty string means that the option is not given.
#[derive(Clone, Debug, Default)]
pub struct ClientOptions {
    /// `--cacert`. Without it and `ca_cert_dir`, the system's CAs are trusted. They issue
    /// certificates to anyone, so the server's must then have the name given to `connect`.
    pub ca_cert_file: String,
    /// `--cacertdir`.
    pub ca_cert_dir: String,
    /// `--cert` and `--key`.
    pub identity: TlsIdentity,
    /// `--insecure`: accept any server certificate.
    pub insecure: bool,
    /// `--tls-ciphers`.
    pub ciphers: String,
    /// `--tls-ciphersuites`.
    pub ciphersuites: String,
}

impl ClientOptions {
    /// Reads the files. An error names the file and the cause.
    pub fn load(&self) -> Result<Client, String> {
        let algorithms = Algorithms::parse("", &self.ciphers, &self.ciphersuites)?;
        let mut trusted = read_trusted(&self.ca_cert_file, &self.ca_cert_dir)?;
        let identity = Identity::load(&self.identity, &trusted)?;
        if self.insecure {
            return Client::new(&algorithms, Verifier::insecure(), identity.as_ref());
        }
        let is_public = trusted.is_empty() || self.names_system_cas();
        if trusted.is_empty() {
            let bundle = SYSTEM_BUNDLES.into_iter().find(|path| Path::new(path).exists());
            let file = env::var("SSL_CERT_FILE").unwrap_or(bundle.unwrap_or_default().into());
            trusted = read_trusted(&file, &env::var("SSL_CERT_DIR").unwrap_or_default())?;
        }
        let names = if is_public { NameCheck::Host } else { NameCheck::None };
        Client::new(&algorithms, Verifier::new(trusted, true).with_names(names), identity.as_ref())
    }

    /// Whether `--cacert` is the system's bundle, or `--cacertdir` its directory.
    fn names_system_cas(&self) -> bool {
        let is_same = |given: &str, system: &Path| {
            let paths = fs::canonicalize(given).ok().zip(fs::canonicalize(system).ok());
            paths.is_some_and(|(given, system)| given == system)
        };
        SYSTEM_BUNDLES.into_iter().map(Path::new).any(|bundle| {
            is_same(&self.ca_cert_file, bundle)
                || bundle.parent().is_some_and(|dir| is_same(&self.ca_cert_dir, dir))
        })
    }
}

/// A loaded client configuration. Clones share it.
#[derive(Clone, Debug)]
pub struct Client(Arc<ClientConfig>);

impl Client {
    pub(crate) fn new(
        algorithms: &Algorithms,
        verifier: Verifier,
        identity: Option<&Identity>,
    ) -> Result<Self, String> {
        let builder = ClientConfig::builder_with_provider(algorithms.provider.clone())
            .with_protocol_versions(&algorithms.versions)
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match identity {
            Some(Identity { key, .. }) => {
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key.clone())))
            }
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        // A ticket that arrives after a close would cause a reset, which discards unsent output.
        config.send_ticket_request =
            Some(TicketRequest { new_session_count: 0, resumption_count: 0 });
        Ok(Client(Arc::new(config)))
    }

    /// Starts a handshake. `server_name` is sent as SNI if it is a valid host name.
    pub fn connect(&self, server_name: Option<&str>) -> io::Result<Session> {
        let name = server_name.and_then(|name| ServerName::try_from(name.to_owned()).ok());
        // rustls requires a name, and sends no SNI for an address.
        let name = name.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let connection = ClientConnection::new(self.0.clone(), name);
        Ok(Session::new(connection.map_err(crate::error::from_rustls)?.into()))
    }
}
