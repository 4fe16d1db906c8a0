//! What an import, a restore and a mirror share: connections that carry values, and pipelined
//! writes. Whatever deletes data, in any tool, needs a proof from [`discard`].
#![forbid(unsafe_code)]

pub mod discard;
pub mod peer;
pub mod target;
