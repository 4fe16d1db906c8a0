//! Deployments that form and repair themselves (docs/internals/deployments.md).
//!
//! Every server with the `deployment-*` directives has a [`Manager`]. It collects each peer's
//! [`Report`], and on one server at a time it turns these into the next [`Order`].
//!
//! | Module | Job |
//! |---|---|
//! | `peers`, `link` | resolve `deployment-peers`, and poll each address |
//! | `observation` | what the replies mean: who is present, in which order, and who is not |
//! | `plan` | a pure function from an observation to one step |
//! | `rule` | the names of the rules by which the plan loses no data |
//! | `vote` | who manages while no shard is serving |
//! | `manager` | when to poll, plan and repeat |
//! | `settings` | the directives and users that all servers share, and how they change |
//! | `libraries` | how a change of the function libraries reaches all shards |
//! | `comparison` | how a server learns of a recovery from a peer that rejects its credentials |
//! | `departure` | whether a cluster can do without a node that is stopping |
//! | `service_watch` | whether the deployment can do without a server that has damaged files |
//!
//! Failover does not depend on this crate.
#![forbid(unsafe_code)]

mod comparison;
mod declaration;
mod departure;
mod libraries;
mod link;
mod manager;
mod observation;
mod order;
mod peers;
mod plan;
pub mod report;
mod rule;
mod service_watch;
mod settings;
mod vote;

pub use comparison::Verdict;
pub use declaration::{Declaration, Shape, check_name, parse_peers};
pub use departure::{Need, Reliance};
pub use libraries::{LibraryDistribution, LibraryScope, LibraryUpdate};
pub use link::transfer_time;
pub use manager::{Announcement, Manager, Situation, State, Status};
pub use observation::ClusterNode;
pub use order::{ORDER_LIFETIME, Order};
pub use peers::IndexCommands;
pub use planner::Slots;
pub use report::Report;
pub use service_watch::ServiceWatch;
pub use settings::quorum::Quorum;
pub use settings::{Entry, Key, Login, Progress, Proposal, Settings, Stamp, Version, escape};
