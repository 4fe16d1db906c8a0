//! The TLS configuration of a server process, which can be replaced while it runs.

use crate::ciphers::Algorithms;
use crate::error::{failure, from_rustls};
use crate::files::{Identity, info, read_trusted};
use crate::tickets::ExpiringTickets;
use crate::verifier::{NameCheck, Verifier};
use crate::{Client, Session};
use machine::{ClientAuth, TlsInfo, TlsLoaded, TlsSettings};
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{ServerConfig, ServerConnection};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The current configuration; initially none. Clones share it.
#[derive(Clone, Default)]
pub struct Context {
    configs: Arc<Mutex<Configs>>,
    /// Its listeners are for other servers, and not for clients.
    is_cluster_bus: bool,
}

#[derive(Default)]
struct Configs {
    server: Option<Arc<ServerConfig>>,
    /// Takes the place of `server` on the cluster bus.
    bus: Option<Arc<ServerConfig>>,
    client: Option<Client>,
}

impl Context {
    /// The same context, which also checks `tls-expected-peer-name` on the connections that it
    /// accepts.
    #[must_use]
    pub fn for_cluster_bus(self) -> Self {
        Context { is_cluster_bus: true, ..self }
    }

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
        let accepting = |verifier: Option<Verifier>| {
            let config =
                server.as_ref().map(|own| server_config(settings, &algorithms, own, verifier));
            config.transpose().map(|config| config.map(Arc::new)).map_err(|error| error.to_string())
        };
        let for_clients = accepting(match settings.auth_clients {
            ClientAuth::No => None,
            auth => Some(Verifier::new(trusted.clone(), auth == ClientAuth::Yes)),
        })?;
        let names = Vec::from_iter(settings.peer_names.split_whitespace().map(String::from));
        let peer_names = if names.is_empty() { NameCheck::None } else { NameCheck::OneOf(names) };
        let of_peers = || Verifier::new(trusted.clone(), true).with_names(peer_names.clone());
        let bus = match peer_names {
            NameCheck::None => for_clients.clone(),
            _ => accepting(Some(of_peers()))?,
        };
        let ca = trusted.certificates().map(info).min_by_key(|ca| ca.not_after_s);
        let identity = client.as_ref().or(server.as_ref());
        let connecting = Client::new(&algorithms, of_peers(), identity)?;
        *self.configs() = Configs { server: for_clients, bus, client: Some(connecting) };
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
        let config = if self.is_cluster_bus {
            self.configs().bus.clone()
        } else {
            self.configs().server.clone()
        };
        let config = config.ok_or_else(|| failure("no tls-cert-file is configured"))?;
        Ok(Session::new(ServerConnection::new(config).map_err(from_rustls)?.into()))
    }

    /// Starts the client side of a handshake; see [`Client::connect`].
    pub fn connect(&self, server_name: Option<&str>) -> io::Result<Session> {
        let client = self.configs().client.clone();
        client.ok_or_else(|| failure("TLS is not configured"))?.connect(server_name)
    }

    fn configs(&self) -> MutexGuard<'_, Configs> {
        self.configs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn server_config(
    settings: &TlsSettings,
    algorithms: &Algorithms,
    identity: &Identity,
    verifier: Option<Verifier>,
) -> Result<ServerConfig, rustls::Error> {
    let builder = ServerConfig::builder_with_provider(algorithms.provider.clone())
        .with_protocol_versions(&algorithms.versions)?;
    let builder = match verifier {
        None => builder.with_no_client_auth(),
        Some(verifier) => builder.with_client_cert_verifier(Arc::new(verifier)),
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
