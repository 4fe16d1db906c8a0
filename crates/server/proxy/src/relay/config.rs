//! The relay's configuration.

use crate::pools::Pool;
use connector::{Credentials, Target};
use machine::ListenOn;
use session::acl::Acl;
use session::{Admission, Allowed};

/// Configuration of a [`Relay`](crate::Relay).
pub struct Setup {
    /// The frontends that accept clients.
    pub frontends: Vec<Frontend>,
    /// Maximum number of connections, client and server connections combined.
    pub files: usize,
    /// The version reported to clients.
    pub version: &'static str,
    /// Address of the nutcracker-compatible stats port.
    pub statistics: Option<ListenOn>,
    /// The host name reported on the stats port.
    pub host: String,
}

/// A frontend: a set of listening addresses and the backend that serves them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Frontend {
    /// Addresses to listen on, and whether each is required to exist on this host.
    pub listen: Vec<(ListenOn, bool)>,
    /// Length of the accept queue.
    pub backlog: u32,
    /// Which clients and requests are accepted. Without a password here, a cluster's nodes decide.
    pub admission: Admission,
    /// Rejects the commands that nutcracker rejects.
    pub filters_commands: bool,
    /// The backend.
    pub servers: BackendConfig,
}

impl Frontend {
    /// Creates a frontend of a standalone proxy, which does not know the servers' configuration.
    pub fn new(listen: Vec<(ListenOn, bool)>, backlog: u32, servers: BackendConfig) -> Self {
        let password = match &servers {
            BackendConfig::Pool(pool) => pool.redis_auth.clone().unwrap_or_default(),
            BackendConfig::Cluster(_) => Vec::new(),
        };
        let private_only =
            matches!(&servers, BackendConfig::Pool(pool) if pool.listen.protected_mode);
        let admission = Admission {
            private_only,
            acl: Acl::with_password(&password),
            protected_mode: false,
            // The servers may take every client of a proxy on their host for a local one.
            debug_command: Allowed::Local,
            protected_configs: Allowed::Local,
            ..Admission::default()
        };
        let filters_commands =
            matches!(&servers, BackendConfig::Pool(pool) if pool.listen.filter_commands);
        Frontend { listen, backlog, admission, filters_commands, servers }
    }

    /// Returns the name that identifies the frontend across reloads.
    pub(crate) fn name(&self) -> &str {
        match &self.servers {
            BackendConfig::Pool(pool) => &pool.name,
            BackendConfig::Cluster(_) => "",
        }
    }
}

/// Configuration of a frontend's backend.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BackendConfig {
    /// A twemproxy pool of independent servers.
    Pool(Pool),
    /// A cluster.
    Cluster(Seeds),
}

/// The seed nodes of a cluster, and the credentials for reading its slot map.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Seeds {
    /// Addresses of some of the nodes.
    pub nodes: Vec<Target>,
    /// `None` if no authentication is needed.
    pub credentials: Option<Credentials>,
    /// The only node embeds this proxy, and sends it the slot map.
    pub is_embedded: bool,
    /// The nodes are known to be a deployment. A node tells the proxy that it embeds by itself.
    pub is_deployment: bool,
    /// How the proxy of such a deployment uses its replicas.
    pub replicas: crate::ReplicaPreference,
}
