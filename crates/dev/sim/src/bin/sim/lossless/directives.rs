//! The directives that make the servers of a run a deployment.

use crate::invariants::COMPARE_OFTEN;
use crate::server::{PORT, ip};
use config::Aof;
use node::SharedSettings;
use sim::{HostId, World};

/// Names and values of directives.
pub(crate) type Lines = Vec<(&'static str, String)>;

/// What a server of a lossless run reads when it starts, in addition to its usual configuration.
#[derive(Clone, Default, Debug)]
pub(crate) struct Directives {
    /// The directives that it has both in and outside a deployment.
    pub(super) permanent: Lines,
    /// The `deployment-*` directives.
    pub(super) declaration: Lines,
    /// The file with the deployment's settings, which only a declared server reads.
    pub(crate) settings_file: Option<Vec<u8>>,
}

impl Directives {
    /// Overrides the defaults of a deployment. The run selects the persistence, and the checks have
    /// to know of every takeover, because a takeover may discard writes.
    pub(crate) fn new(aof: &Aof) -> Self {
        let permanent = vec![
            ("appendonly", String::from(if aof.on { "yes" } else { "no" })),
            ("appendfsync", aof.fsync.clone()),
            ("lossless-auto-takeover", String::from("no")),
            (COMPARE_OFTEN.0, String::from(COMPARE_OFTEN.1)),
        ];
        Directives { permanent, ..Directives::default() }
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = &(&'static str, String)> {
        self.permanent.iter().chain(&self.declaration)
    }

    /// Must be called just before the server restarts.
    pub(crate) fn read_settings_file(&mut self, world: &World, host: HostId) {
        let file = world.file(host, &SharedSettings::file_name(PORT));
        self.settings_file = file.filter(|_| !self.declaration.is_empty()).map(Vec::from);
    }
}

/// Declares these servers as a deployment.
pub(super) fn declaration(
    servers: impl Iterator<Item = usize>,
    shards: usize,
    replicas: usize,
) -> Lines {
    let peers = Vec::from_iter(servers.map(|server| format!("{}:{PORT}", ip(server))));
    vec![
        ("deployment-name", String::from("shop")),
        ("deployment-peers", peers.join(" ")),
        ("deployment-shards", shards.to_string()),
        ("deployment-replicas", replicas.to_string()),
    ]
}

/// The command that sets these directives.
pub(super) fn config_set(lines: &Lines) -> String {
    let pairs = lines.iter().map(|(name, value)| format!(" {name} \"{value}\""));
    format!("CONFIG SET{}", pairs.collect::<String>())
}
