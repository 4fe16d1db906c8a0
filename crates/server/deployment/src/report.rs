//! What a server reports about itself: the reply to DEPLOYMENT REPORT.

mod field;
mod groups;
mod states;

pub use groups::{
    Activity, AsWitness, Cluster, Directives, Functions, Lossless, Memory, Replication, Search,
    Shared,
};
pub use states::{Lifecycle, Service};

use field::Field;
use lossless::{Address, DeploymentId};
use std::fmt;
use wire::words::one_line;

/// A field that the previous release sends, and no release before it.
const REQUIRED_FIELD: &str = "settings";

/// Why a report is refused. Its text completes a sentence that names the sender.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReportError {
    /// The text is not a report.
    Invalid,
    /// The sender is older than the [previous release](wire::release::PREVIOUS).
    OlderRelease,
}

impl fmt::Display for ReportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ReportError::Invalid => "has sent an invalid report",
            ReportError::OlderRelease => wire::release::TOO_OLD,
        })
    }
}

macro_rules! report {
    (
        $($(#[$doc:meta])* $name:ident: $type:ty,)*;
        $($(#[$group_doc:meta])* $group:ident: $group_type:ty,)*
    ) => {
        /// A server's state. Its text form has one `name:value` line per field. Readers ignore
        /// unknown lines, and give missing fields their defaults.
        #[derive(Clone, PartialEq, Eq, Debug, Default)]
        pub struct Report {
            $($(#[$doc])* pub $name: $type,)*
            $($(#[$group_doc])* pub $group: $group_type,)*
        }

        impl Report {
            /// Parses the text form.
            ///
            /// # Errors
            /// Why the sender cannot be a peer.
            pub fn parse(text: &str) -> Result<Self, ReportError> {
                let mut report = Report::default();
                let fields = text.lines().filter_map(|line| line.split_once(':'));
                for (name, value) in fields.clone() {
                    match name {
                        $(stringify!($name) => {
                            report.$name = Field::parse(value).ok_or(ReportError::Invalid)?;
                        })*
                        _ => {
                            $(report.$group.read(name, value).ok_or(ReportError::Invalid)?;)*
                        }
                    }
                }
                let is_node_id = report.node.bytes().all(|byte| byte.is_ascii_alphanumeric());
                if !is_node_id || report.node.is_empty() {
                    Err(ReportError::Invalid)
                } else if fields.map(|(name, _)| name).all(|name| name != REQUIRED_FIELD) {
                    Err(ReportError::OlderRelease)
                } else {
                    Ok(report)
                }
            }
        }

        impl fmt::Display for Report {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                $(writeln!(f, "{}:{}", stringify!($name), one_line(&self.$name.show()))?;)*
                $(self.$group.fmt(f)?;)*
                Ok(())
            }
        }
    };
}

report! {
    /// `deployment-name`.
    name: String,
    /// The deployment that it has joined. Each generation has an ID of its own.
    deployment: Option<DeploymentId>,
    /// The IDs of that deployment's earlier generations.
    former_ids: Vec<DeploymentId>,
    /// It has stopped for good: see `authority::mode::Supersession`.
    is_superseded: bool,
    /// Its node ID.
    node: String,
    /// Its run ID.
    run: String,
    /// Its monotonic time in milliseconds, which an order has to repeat.
    clock: u64,
    /// Where the other servers reach it, once it knows that.
    address: Option<Address>,
    /// The name of its host, which orders the addresses of one entry of `deployment-peers`.
    hostname: String,
    ;
    /// The directives that the manager needs.
    directives: Directives,
    /// What the server is doing.
    activity: Activity,
    /// Its data and its role.
    replication: Replication,
    /// Its copy of a lossless shard.
    lossless: Lossless,
    /// Its memory.
    memory: Memory,
    /// What it stores as a witness.
    as_witness: AsWitness,
    /// Its view of the cluster.
    cluster: Cluster,
    /// Its function libraries.
    functions: Functions,
    /// Its search indexes.
    search: Search,
    /// The shared settings and users, and what proves them current.
    shared: Shared,
}

impl Report {
    /// Whether both servers have joined the same generation of one deployment.
    pub fn shares_deployment(&self, other: &Report) -> bool {
        self.deployment.is_some() && self.deployment == other.deployment
    }

    /// Whether it is in a shard or a witness of one. Any other member may have replaced a server
    /// that was lost together with a change of the settings.
    pub(crate) fn is_established(&self) -> bool {
        self.lossless.shard.is_some() || self.as_witness.has_records
    }

    /// How many copies of its shard have to stay while others stop. One of the declared copies may
    /// always stop, because the shard could otherwise never be updated.
    pub(crate) fn copies_to_stay(&self) -> usize {
        usize::from(self.lossless.needed_copies).min(self.directives.shape.replicas).max(1)
    }

    /// Whether it is in no shard, and is known to have no data.
    pub(crate) fn is_empty_spare(&self) -> bool {
        self.lossless.shard.is_none() && !self.replication.has_data && !self.activity.is_starting
    }

    /// Whether this server is in a later generation of `other`'s deployment.
    pub fn supersedes(&self, other: &Report) -> bool {
        other.deployment.is_some_and(|id| self.former_ids.contains(&id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::declaration::Shape;
    use lossless::WitnessRef;

    #[test]
    fn a_report_survives_its_text_form() {
        let report = Report {
            node: "ab12".into(),
            deployment: Some(DeploymentId(7)),
            address: Address::parse("[::1]:7000"),
            directives: Directives {
                zone: "west: 1".into(),
                shape: Shape { is_cluster: true, shards: 3, replicas: 1 },
                ..Default::default()
            },
            cluster: Cluster { slots: (0..10).chain([16383]).collect(), ..Default::default() },
            lossless: Lossless {
                witnesses: WitnessRef::parse("5@w:1").into_iter().collect(),
                is_serving: true,
                ..Default::default()
            },
            ..Report::default()
        };
        assert_eq!(Report::parse(&format!("{report}later:1\n")), Ok(report));
    }

    #[test]
    fn the_states_keep_the_fields_that_the_previous_release_reads() {
        let cases = [
            (Lifecycle::Running, Service::Undecided, ["is_stopping:false", "is_served:false"]),
            (Lifecycle::Stopping, Service::Served, ["is_stopping:true", "is_served:true"]),
            (Lifecycle::Retained, Service::Lost, ["is_retained:true", "is_lost:true"]),
        ];
        for (lifecycle, service, lines) in cases {
            let mut report = Report { node: "a".into(), ..Report::default() };
            report.activity.lifecycle = lifecycle;
            report.lossless.service = service;
            let text = report.to_string();
            assert!(lines.iter().all(|line| text.lines().any(|own| own == *line)), "{text}");
            assert_eq!(Report::parse(&text), Ok(report));
        }
    }

    #[test]
    fn a_report_without_settings_is_from_an_older_release() {
        assert_eq!(Report::parse("name:shop\nnode:ab12\n"), Err(ReportError::OlderRelease));
    }

    #[test]
    fn text_cannot_add_a_field() {
        let report = Report {
            node: "a".into(),
            directives: Directives { zone: "x\nis_leader:true".into(), ..Default::default() },
            ..Report::default()
        };
        assert!(!report.to_string().lines().any(|line| line == "is_leader:true"));
        for damaged in ["", "node:a b", "node:a\nslots:9 1", "node:a\nslots:0 16384"] {
            assert_eq!(Report::parse(damaged), Err(ReportError::Invalid), "{damaged}");
        }
    }
}
