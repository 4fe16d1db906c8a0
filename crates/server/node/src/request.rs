//! The hot path of client requests, from input bytes to effects.
//!
//! Requests are decoded, prefetched for, admitted, executed and measured. Transactions, scripts,
//! and postponed or blocked requests have their own files.

mod accept;
mod admit;
mod authorize;
mod blocking;
mod cost;
mod decode;
mod deployment;
mod execute;
mod parsed;
mod postponed;
mod prefetch;
mod redirect;
mod resumable;
mod script;
mod script_host;
mod transaction;

pub(crate) use admit::LOADING;
pub(crate) use deployment::credentials;
pub(crate) use execute::{Call, CommandDispatch, RequestContext, specs};
pub(crate) use parsed::ParsedInput;
pub(crate) use resumable::retire;
