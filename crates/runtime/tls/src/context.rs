//! The TLS configuration of a server process, which can be replaced while it runs.

use crate::chain::TrustStore;
use crate::ciphers::Algorithms;
use crate::error::{failure, from_rustls};
use crate::files::{Identity, info, read_trusted};
use crate::tickets::ExpiringTickets;
use crate::verifier::Verifier;
use crate::{Client, Session};
use machine::{ClientAuth, TlsInfo, TlsLoaded, TlsSettings};
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{ServerConfig, ServerConnection};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The current configuration; initially none. Clones share it.
#[derive(Clone, Default)]
pub struct Context(Arc<Mutex<Configs>>);

#[derive(Default)]
struct Configs {
    server: Option<Arc<ServerConfig>>,
    client: Option<Client>,
}

impl Context {
    /// Reads the files and uses them for later handshakes. An error changes nothing.
    pub fn load(&self, settings: &TlsSettings) -> TlsLoaded {
        let TlsSettings { protocols, ciphers, ciphersuites, .. } = settings;
        let algorithms = Algorithms::parse(protocols, ciphers, ciphersuites)?;
        // AWS-LC collects CPU jitter for the first random bytes of a process. That must not delay a
        // handshake.
        let seeded = algorithms.provider.secure_random.fill(&mut [0]);
        seeded.map_err(|_| "cannot seed the random number generator")?;
        let trusted = read_trusted(&settings.ca_cert_file, &settings.ca_cert_dir)?;
        let server = Identity::load(&settings.server, &trusted)?;
        let client = Identity::load(&settings.client, &trusted)?;
        let verifies_clients = server.is_some() && settings.auth_clients != ClientAuth::No;
        if trusted.is_empty() && (verifies_clients || settings.connects) {
            return Err("Either tls-ca-cert-file or tls-ca-cert-dir must be specified when \
                        tls-cluster, tls-replication or tls-auth-clients are enabled!"
                .into());
        }
        let accepting =
            server.as_ref().map(|own| server_config(settings, &algorithms, own, &trusted));
        let accepting = accepting.transpose().map_err(|error| error.to_string())?;
        let ca = trusted.certificates().map(info).min_by_key(|ca| ca.not_after_s);
        let identity = client.as_ref().or(server.as_ref());
        let connecting = Client::new(&algorithms, Verifier::new(trusted, true), identity)?;
        *self.configs() = Configs { server: accepting.map(Arc::new), client: Some(connecting) };
        let warnings = server.iter().chain(&client).filter_map(|own| own.warning.clone()).collect();
        let [server, client] = [server, client].map(|own| own.map(|own| own.info));
        Ok(TlsInfo { server, client, ca, warnings })
    }

    /// Whether a server certificate is loaded.
    pub fn can_accept(&self) -> bool {
        self.configs().server.is_some()
    }

    /// Starts the server side of a handshake.
    pub fn accept(&self) -> io::Result<Session> {
        let config = self.configs().server.clone();
        let config = config.ok_or_else(|| failure("no tls-cert-file is configured"))?;
        Ok(Session::new(ServerConnection::new(config).map_err(from_rustls)?.into()))
    }

    /// Starts the client side of a handshake; see [`Client::connect`].
    pub fn connect(&self, server_name: Option<&str>) -> io::Result<Session> {
        let client = self.configs().client.clone();
        client.ok_or_else(|| failure("TLS is not configured"))?.connect(server_name)
    }

    fn configs(&self) -> MutexGuard<'_, Configs> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn server_config(
    settings: &TlsSettings,
    algorithms: &Algorithms,
    identity: &Identity,
    trusted: &TrustStore,
) -> Result<ServerConfig, rustls::Error> {
    let builder = ServerConfig::builder_with_provider(algorithms.provider.clone())
        .with_protocol_versions(&algorithms.versions)?;
    let builder = match settings.auth_clients {
        ClientAuth::No => builder.with_no_client_auth(),
        auth => {
            let verifier = Verifier::new(trusted.clone(), auth == ClientAuth::Yes);
            builder.with_client_cert_verifier(Arc::new(verifier))
        }
    };
    let mut config =
        builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity.key.clone())));
    config.ignore_client_order = settings.prefer_server_ciphers;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    if settings.session_caching && settings.session_timeout_s > 0 {
        // Each load has a new ticket key, so that a removed CA's clients cannot resume.
        config.ticketer = Arc::new(ExpiringTickets::new(settings.session_timeout_s)?);
        (config.send_tls13_tickets, config.max_tls13_tickets) = (1, 1);
    }
    Ok(config)
}
