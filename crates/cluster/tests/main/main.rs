//! The control plane on virtual time: three primaries and three replicas, and what befalls them.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests need not be pure")]

mod checkers;
mod handoff;
mod leases;
mod moving;
mod rig;
mod scenarios;
mod seams;
mod stub;
mod swarm;
