//! The hot path of client requests, from input bytes to effects.
//!
//! Requests are decoded, prefetched for, admitted, executed and measured. Transactions, scripts,
//! and postponed or blocked requests have their own files.

mod accept;
mod admit;
mod authorize;
mod blocking;
mod cluster_search;
mod cost;
mod decode;
mod execute;
mod long_read;
mod long_transaction;
mod muting;
mod parsed;
mod postponed;
mod prefetch;
mod redirect;
mod refusal;
mod script;
mod script_guard;
mod script_host;
mod search;
mod slot_scan;
mod transaction;
mod user_limits;

pub(crate) use admit::{CommandRejection, LOADING};
pub(crate) use execute::{Call, CommandDispatch, RequestContext, specs};
pub(crate) use parsed::ParsedInput;
