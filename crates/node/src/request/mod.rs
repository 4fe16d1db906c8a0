//! The hot path of client requests, from input bytes to effects.
//!
//! Requests are decoded, prefetched for, admitted, executed and measured. Transactions, scripts,
//! and postponed or blocked requests have their own files.

mod accept;
mod admit;
mod ahead;
mod blocking;
mod caller;
mod execute;
mod held;
mod intake;
mod script;
mod transaction;

pub(crate) use admit::LOADING;
pub(crate) use execute::{Call, Spec, Visit, specs};
