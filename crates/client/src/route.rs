//! What a port stands for.

use crate::Target;
use alloc::string::String;
use alloc::vec::Vec;

/// Where connections to a port are to be passed on: a message to whoever does that.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Route {
    /// What it is called.
    pub name: String,
    /// The port; 0: there is none any more.
    pub port: u16,
    /// The server.
    pub target: Target,
}

/// A node's slot map as its reply to CLUSTER SLOTS: a message to the proxy in the same process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlotMap(pub Vec<u8>);
