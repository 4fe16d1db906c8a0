//! TLS and ACL users for the nodes of a cluster and for its load.

use std::sync::Arc;
use testkit::{Certificates, ServerOptions};

const PASSWORD: &str = "secret";

/// The certificates of a cluster that uses TLS on every link, and has `default` disabled.
///
/// The test's own connections are authenticated by their certificate, as the user `node`. Nodes and
/// the load present one that names no user, so they must send AUTH.
pub(super) struct Security {
    certificates: Arc<Certificates>,
    client_cert: String,
    client_key: String,
}

impl Security {
    pub(super) fn generate() -> Self {
        let certificates = Certificates::generate();
        let (client_cert, client_key) = certificates.issue("client", "client");
        Security { certificates, client_cert, client_key }
    }

    /// Adds TLS and the users to the options of a node.
    pub(super) fn apply(&self, options: ServerOptions) -> ServerOptions {
        let Security { certificates, client_cert, client_key } = self;
        options.tls_with(certificates.clone()).config(&format!(
            "tls-client-cert-file {client_cert}\n\
             tls-client-key-file {client_key}\n\
             tls-auth-clients-user CN\n\
             user default off\n\
             user node on ~* &* +@all\n\
             user app on >{PASSWORD} ~* +@all -@dangerous +info\n\
             user replica on >{PASSWORD} +psync +replconf +ping\n\
             masteruser replica\n\
             masterauth {PASSWORD}"
        ))
    }

    /// The connection options of the load.
    pub(super) fn load_args(&self) -> Vec<String> {
        let ca = self.certificates.ca();
        let files = ["--cacert", &ca, "--cert", &self.client_cert, "--key", &self.client_key];
        let others = ["--tls", "--user", "app", "--pass", PASSWORD];
        files.into_iter().chain(others).map(String::from).collect()
    }
}
