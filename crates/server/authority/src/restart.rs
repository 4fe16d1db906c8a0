//! The restart policy: which node's data is authoritative after a primary has restarted.
//!
//! One set of decision tables serves standalone servers, Sentinel deployments and clusters. The
//! callers collect the facts and carry out the decisions; this module has no state.
//!
//! | question | table | asked by |
//! |---|---|---|
//! | What do the files on disk mean? | [`classify`] | a node, after loading them |
//! | May this replica supply lost data? | [`is_source`] | a primary, in a replica's handshake |
//! | Wait, copy or serve? | [`next_step`] | a recovering primary |
//! | Does the replica hold lost writes? | [`loss`] | a primary, at PSYNC |
//! | What does such a replica do? | [`late_replica`] | both ends of the link |

mod recovery;
mod replica;
mod startup;

pub use recovery::{RecoveryState, STANDALONE_WAIT_MS, Step, next_step};
pub use replica::{
    LateReplicaAction, Loss, Relation, ReplicaData, Retained, is_last_resort, is_source,
    late_replica, loss,
};
pub use startup::{Files, Shutdown, StartupData, classify};

/// How a node is deployed. A server does not know whether Sentinels monitor it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// Without cluster mode, with or without Sentinels.
    Standalone,
    /// In cluster mode.
    Cluster,
}
