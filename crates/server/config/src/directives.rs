//! The directive table, one module per topic.

mod cluster;
mod deployment;
mod general;
mod memory;
mod network;
mod persistence;
mod process;
mod redis8;
mod replication;
mod security;
mod tls;
mod valkey;

use super::directive::Directive;

/// All directives, grouped under the headings of the reference page.
pub const GROUPS: &[(&str, &[Directive])] = &[
    ("Network and clients", network::ROWS),
    ("Process and logging", process::ROWS),
    ("Databases, statistics and commands", general::ROWS),
    ("Security", security::ROWS),
    ("TLS", tls::ROWS),
    ("Memory and encodings", memory::ROWS),
    ("Persistence", persistence::ROWS),
    ("Replication", replication::ROWS),
    ("Cluster mode", cluster::ROWS),
    ("Deployments", deployment::ROWS),
    ("Redis 8", redis8::ROWS),
    ("Valkey", valkey::ROWS),
];
